package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

var errDisk = errors.New("the disk is broken")

// three is a cluster of three whose version 1 broker 0 leads.
func three(t testing.TB, tune ...func(*CoreConfig)) *cluster {
	c := newCluster(t, 3, tune...)
	c.connectAll()
	c.open(c.generation(1, 0))
	return c
}

func TestP1MajorityAcknowledges(t *testing.T) {
	for name, stall := range map[string][]int{
		"all answer": {}, "one follower is stuck": {1}, "the other is stuck": {2}, "the disk of the leader is stuck": {0},
	} {
		t.Run(name, func(t *testing.T) {
			c := three(t)
			for _, o := range stall {
				c.brokers[o].stalled = true
			}
			o := c.append(0, 1, 0, 1)
			o.open(t)
			c.run()
			o.ok(t)
			if o.bases[0] != 0 {
				t.Errorf("base %d", o.bases[0])
			}
			c.append(0, 1, 0)
			c.run()
			if hw := c.brokers[0].log(testLog(0)).hw; hw != 2 {
				t.Errorf("high watermark %d", hw)
			}
		})
	}
}

func TestP1NoMajorityNoAcknowledgement(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	o := c.append(0, 1, 0)
	c.run()
	o.open(t)
	if hw := c.brokers[0].log(testLog(0)).hw; hw != 0 {
		t.Errorf("high watermark %d", hw)
	}
	c.brokers[2].stalled = false
	c.run()
	o.ok(t)
}

func TestP1OneAndTwoReplicas(t *testing.T) {
	c := newCluster(t, 1)
	c.open(c.generation(1, 0))
	o := c.append(0, 1, 0)
	o.open(t) // not before it is durable
	c.run()
	o.ok(t)

	c = newCluster(t, 2)
	c.connectAll()
	c.open(c.generation(1, 0))
	c.brokers[1].stalled = true
	o = c.append(0, 1, 0)
	c.run()
	o.open(t) // a majority of two is both
	c.brokers[1].stalled = false
	c.run()
	o.ok(t)
}

// F4, P5: after a failed own write the offset is never given to another chunk; the chunk counts if the others have it.
func TestP1F4AnOffsetIsGivenOnce(t *testing.T) {
	c := three(t)
	c.brokers[0].fails[testLog(0)] = errDisk
	o := c.append(0, 1, 0)
	c.brokers[0].busy() // fails before anybody has answered
	o.open(t)
	if _, ok := note[CannotWrite](c.brokers[0]); !ok {
		t.Fatal("the leader goes on")
	}
	c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
	c.run()
	o.ok(t)
	if n := len(c.brokers[1].log(testLog(0)).chunks); n != 1 {
		t.Errorf("follower has %d chunks", n)
	}
	// A majority of the others has it, and the leader's own stretch ends before.
	d := c.decide(1, 1, 1, 0, 1)
	if d.Ends[0].End != 1 {
		t.Errorf("decided end %d", d.Ends[0].End)
	}
}

// P1, F9: the leader never has more than one window above the high watermark.
func TestP1WindowBoundsWhatIsPending(t *testing.T) {
	c := three(t, func(cfg *CoreConfig) { cfg.Window = 3 * int64(len(testBatch("1;", 1))) })
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	for range 3 {
		c.append(0, 1, 0).open(t)
	}
	c.append(0, 1, 0).is(t, topology.ErrUnavailable)
	c.run()
	c.brokers[1].stalled = false
	c.run()
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
}

func TestP1HighWatermarkReachesIdleFollowers(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	if hw := c.brokers[1].log(testLog(0)).hw; hw != 0 {
		t.Fatalf("high watermark %d before a heartbeat", hw)
	}
	c.tick(200 * time.Millisecond)
	for _, b := range c.brokers {
		if hw := b.log(testLog(0)).hw; hw != 1 {
			t.Errorf("broker %d: high watermark %d", b.ordinal, hw)
		}
	}
}

// P2, F13: a follower that does not know the generation takes nothing; once it has opened it, it is in step at once.
func TestP2F13UnknownGeneration(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	g := c.generation(1, 0)
	c.brokers[0].step(Opened{Gen: g})
	c.brokers[1].step(Opened{Gen: g})
	c.run()
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
	if n := c.brokers[2].logs[testLog(0)]; n != nil {
		t.Error("a follower appended to a generation that it does not know")
	}
	if b, ok := note[Behind](c.brokers[0]); !ok || b.Peer != 2 {
		t.Error("nobody is told that broker 2 needs the decision")
	}
	c.brokers[2].step(Opened{Gen: g})
	c.run()
	if n := c.brokers[2].log(testLog(0)).end(); n != 1 {
		t.Errorf("it has %d records", n)
	}
}

// O15: frames of another run are refused.
func TestP2O15OnlyTheNamedRun(t *testing.T) {
	c := three(t)
	m := &AppendChunks{Gen: topology.GenerationID{Start: token.Min, Version: 1}, Run: uuid.UUID{1}, Seq: 1}
	if _, why := c.brokers[1].core.followed(m.Gen, m.Run); why != ReasonRun {
		t.Errorf("%v", why)
	}
	c.brokers[0].start(2)
	c.brokers[0].step(Opened{Gen: c.brokers[1].core.order[0].g})
	c.run()
	c.append(0, 1, 0).is(t, topology.ErrNotLeader)
}

// O12: a replica with another disk neither takes nor counts.
func TestP2O12OtherDisk(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	g := c.generation(1, 0)
	c.brokers[1].disk = uuid.UUID{0xee}
	c.brokers[1].start(2)
	c.connect(c.brokers[0], c.brokers[1])
	c.open(g)
	c.brokers[2].stalled = true
	o := c.append(0, 1, 0)
	c.run()
	o.open(t)
}

// F24: 'expected offset' is a durable end, and acknowledges only to the run that leads.
func TestP2F24ExpectedAcknowledges(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	c.brokers[1].stalled = true
	o := c.append(0, 1, 0)
	for len(c.queue) > 0 {
		c.deliver(0)
	}
	c.brokers[0].busy()
	// The connection breaks before the follower has answered; it stores the chunk meanwhile.
	c.disconnect(c.brokers[0], c.brokers[1])
	c.brokers[1].stalled = false
	c.run()
	o.open(t)
	c.connect(c.brokers[0], c.brokers[1])
	c.run()
	o.ok(t)
}

// A chunk that is sent again while the first copy is on its way to the disk is acknowledged when that is durable.
func TestP2SentAgainWhileInFlight(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	o := c.append(0, 1, 0)
	c.run()
	c.disconnect(c.brokers[0], c.brokers[1])
	c.connect(c.brokers[0], c.brokers[1])
	c.run() // Ends tells 0, and the leader sends the chunk again
	o.open(t)
	c.brokers[1].stalled = false
	c.run()
	o.ok(t)
	if n := len(c.brokers[1].log(testLog(0)).chunks); n != 1 {
		t.Errorf("%d chunks", n)
	}
}

func TestP3CatchUpFromDiskAndMemory(t *testing.T) {
	c := three(t)
	c.disconnect(c.brokers[0], c.brokers[2])
	for range 50 {
		c.append(0, 1, 0, 1)
		c.run()
	}
	c.connect(c.brokers[0], c.brokers[2])
	c.append(0, 1, 0) // not on the own disk yet when the follower asks
	c.run()
	if n := c.brokers[2].log(testLog(0)).end(); n != 51 {
		t.Errorf("partition 0 ends at %d", n)
	}
	if n := c.brokers[2].log(testLog(1)).end(); n != 50 {
		t.Errorf("partition 1 ends at %d", n)
	}
	if c.brokers[0].reads == 0 {
		t.Error("nothing was read from disk")
	}
	reads := c.brokers[0].reads
	c.brokers[1].stalled = true
	o := c.append(0, 1, 0, 1)
	c.run()
	o.ok(t) // it counts, and is in step
	if c.brokers[0].reads != reads {
		t.Error("it is still served from disk")
	}
}

// A follower past the window costs nothing further, and comes back.
func TestP3WindowOfAFollower(t *testing.T) {
	size := int64(len(testBatch("1;", 1)))
	c := three(t, func(cfg *CoreConfig) { cfg.Window = 4 * size })
	c.brokers[2].stalled = true
	for range 40 {
		o := c.append(0, 1, 0)
		c.run()
		o.ok(t)
	}
	f := c.brokers[0].core.order[0].followers[1]
	if f.ordinal != 2 || f.conn.flying > 4*size {
		t.Errorf("%d bytes are in flight to it", f.conn.flying)
	}
	if n := c.brokers[0].core.order[0].held; n != 0 {
		t.Errorf("%d bytes are held for it", n)
	}
	c.brokers[2].stalled = false
	c.tick(time.Second)
	if n := c.brokers[2].log(testLog(0)).end(); n != 40 {
		t.Errorf("it ends at %d", n)
	}
}

// P3: it counts only when contiguous.
func TestP3OnlyContiguousCounts(t *testing.T) {
	c := three(t)
	c.brokers[1].fails[testLog(0)] = errDisk
	c.brokers[2].stalled = true
	a := c.append(0, 1, 0)
	c.run()
	b := c.append(0, 1, 0)
	c.run()
	a.open(t)
	b.open(t)
	if n := len(c.brokers[1].log(testLog(0)).chunks); n != 0 {
		t.Fatalf("%d chunks behind a gap", n)
	}
	c.tick(2 * time.Second)
	a.ok(t)
	b.ok(t)
}

// P4 and what was in flight: below the decided end is acknowledged, the rest never will be.
func TestP4DecisionResolvesWhatWasInFlight(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	// Chunk 2 reaches broker 1 only, chunk 3 nobody.
	c.disconnect(c.brokers[0], c.brokers[2])
	c.brokers[0].stalled = true
	two := c.append(0, 1, 0)
	for len(c.queue) > 0 {
		c.deliver(0)
	}
	c.brokers[1].busy()
	c.queue = nil // the answer is lost
	c.disconnect(c.brokers[0], c.brokers[1])
	three := c.append(0, 1, 0)
	c.brokers[0].stalled = false
	c.run()
	two.open(t)
	d := c.decide(1, 1, 1, 1, 2)
	if d.Ends[0].End != 2 {
		t.Fatalf("decided end %d", d.Ends[0].End)
	}
	c.applyAll(d)
	two.ok(t)
	three.is(t, topology.ErrGenerationClosed)
	if n := c.brokers[0].log(testLog(0)).end(); n != 2 {
		t.Errorf("the old leader holds up to %d", n)
	}
	c.connectAll()
	c.run()
	o := c.append(1, 2, 0)
	c.run()
	o.ok(t)
	if o.bases[0] != 2 {
		t.Errorf("base %d", o.bases[0])
	}
	c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
}

// A log that cannot be cut takes no appends until it can; the others go on.
func TestP4CutThatFails(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	c.append(0, 1, 0)
	for c.brokers[0].busy() {
	}
	c.disconnect(c.brokers[0], c.brokers[1])
	c.disconnect(c.brokers[0], c.brokers[2])
	for _, b := range c.brokers[1:] {
		b.start(1) // what was on its way to their disks is lost
		b.stalled = false
		b.step(Opened{Gen: c.brokers[0].core.order[0].g})
	}
	for _, b := range c.brokers[1:] {
		for b.busy() {
		}
	}
	d := c.decide(1, 1, 1, 1, 2)
	c.brokers[0].cutFails[testLog(0)] = true
	c.applyAll(d)
	c.connectAll()
	c.run()
	o := c.append(1, 2, 0, 1)
	c.run()
	o.ok(t)
	c.tick(time.Second)
	if tail := c.brokers[0].log(testLog(0)).chunks; len(tail) != 1 || tail[0].version != 1 {
		t.Fatalf("appended above a tail that was not cut: %v", tail)
	}
	delete(c.brokers[0].cutFails, testLog(0))
	c.tick(2 * time.Second)
	if tail := c.brokers[0].log(testLog(0)).chunks; len(tail) != 1 || tail[0].version != 2 {
		t.Errorf("%v", tail)
	}
}

// P5: with flush=interval a seal flushes, and is not answered before.
func TestP5SealFlushes(t *testing.T) {
	c := three(t, func(cfg *CoreConfig) { cfg.FlushOnSeal = true })
	c.append(0, 1, 0)
	c.run()
	b := c.brokers[1]
	b.stalled = true
	b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	if len(b.sealed) > 0 {
		t.Fatal("sealed before it is flushed")
	}
	b.stalled = false
	c.run()
	if len(b.sealed) != 1 || b.flushes != 1 {
		t.Errorf("%d answers, %d flushes", len(b.sealed), b.flushes)
	}
	b.flushErr = errDisk
	c.brokers[2].flushErr = errDisk
	c.brokers[2].step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if s := c.brokers[2].sealed; len(s) != 1 || !errors.Is(s[0].Err, errDisk) {
		t.Errorf("%+v", s)
	}
}

// O1, F8: a seal covers what is in flight, of the leader too, and afterwards nothing is acknowledged.
func TestO1F8SealWaitsForWhatIsInFlight(t *testing.T) {
	for _, o := range []int{0, 1} {
		c := three(t)
		for _, b := range c.brokers {
			b.stalled = true
		}
		out := c.append(0, 1, 0)
		for len(c.queue) > 0 {
			c.deliver(0)
		}
		b := c.brokers[o]
		b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		if len(b.sealed) > 0 {
			t.Fatal("sealed with an append in flight")
		}
		b.stalled = false
		for b.busy() {
		}
		if len(b.sealed) != 1 || b.sealed[0].States[0].End != 1 {
			t.Fatalf("broker %d: %+v", o, b.sealed)
		}
		if len(c.queue) > 0 {
			t.Errorf("broker %d answers after its seal: %+v", o, c.queue)
		}
		if o == 0 { // acknowledgements after the own seal resolve nothing
			for _, b := range c.brokers {
				b.stalled = false
			}
			c.run()
			out.open(t)
			if !b.sealed[0].WasLeader {
				t.Error("the leader does not say that it has led")
			}
			c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
		} else if _, why := b.core.followed(topology.GenerationID{Start: token.Min, Version: 1}, c.brokers[0].run); why != ReasonClosed {
			t.Errorf("%v", why)
		}
	}
}

// O4: a seal is answered again, for an equal ballot and for a higher one.
func TestO4SealIsAnsweredAgain(t *testing.T) {
	c := three(t)
	b := c.brokers[1]
	for _, round := range []uint64{1, 1, 2} {
		b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: round}})
	}
	if len(b.sealed) != 3 || b.sealed[2].Ballot.Round != 2 {
		t.Errorf("%+v", b.sealed)
	}
	// Only the proposer with the promised ballot copies.
	b.step(FetchAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(b.fetched) != 1 || b.fetched[0].Err == nil {
		t.Errorf("%+v", b.fetched)
	}
}

// F5: a promise names logs that nobody wrote in the generation, with where their stretches begin.
func TestO1F5UnwrittenLogsKeepTheirEnds(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0, 1)
	c.run()
	d := c.decide(1, 1, 1, 1, 2)
	c.applyAll(d)
	d = c.decide(2, 2, 2, 1, 2) // nothing was written in version 2
	if len(d.Ends) != 2 || d.Ends[0].End != 1 || d.Ends[1].End != 1 {
		t.Fatalf("%+v", d.Ends)
	}
	c.applyAll(d)
	o := c.append(2, 3, 0)
	c.run()
	o.ok(t)
	if o.bases[0] != 1 {
		t.Errorf("offset %d was given twice", o.bases[0])
	}
}

// P2: a new leader and followers need no history.
func TestP2NoHistoryBeforeTheFirstWrite(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	end := topology.LogEnd{Log: testLog(0), Layout: testPartitions, End: 100}
	c.open(c.generation(5, 0), end)
	if hw := c.brokers[0].log(testLog(0)).hw; hw != 100 {
		t.Errorf("high watermark %d of a new leader", hw)
	}
	o := c.append(0, 5, 0)
	c.run()
	o.ok(t)
	if o.bases[0] != 100 || c.brokers[1].log(testLog(0)).chunks[0].base != 100 {
		t.Errorf("base %d", o.bases[0])
	}
}

// P8, F20: the lease counts from when what was answered was sent.
func TestP8F20LeaseCountsFromTheSending(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	lease := c.brokers[0].core.order[0].lease
	if !lease.Valid(c.now) {
		t.Fatal("no lease with a majority")
	}
	c.now = c.now.Add(100 * time.Millisecond)
	c.brokers[0].step(Tick{}) // heartbeats leave
	sent := c.now
	c.now = c.now.Add(900 * time.Millisecond)
	c.run() // they are answered late
	if !lease.Valid(sent.Add(999*time.Millisecond)) || lease.Valid(sent.Add(time.Second)) {
		t.Error("the lease does not end a second after the heartbeat was sent")
	}
	if lease.Valid(c.now.Add(200 * time.Millisecond)) {
		t.Error("the lease counts from the answer")
	}
	// Without a majority it ends, and the owner is told once in a lease.
	c.brokers[1].peers, c.brokers[2].peers = nil, nil
	c.tick(2 * time.Second)
	if lease.Valid(c.now) {
		t.Error("the lease runs without a majority")
	}
	if _, ok := note[LostMajority](c.brokers[0]); !ok {
		t.Error("nobody is told")
	}
}

func TestP8NotBeforePollsFrom(t *testing.T) {
	c := newCluster(t, 3)
	c.connectAll()
	from := c.now.Add(500 * time.Millisecond)
	for _, b := range c.brokers {
		b.step(Opened{Gen: c.generation(1, 0), PollsFrom: from})
	}
	c.run()
	c.tick(400 * time.Millisecond)
	lease := c.brokers[0].core.order[0].lease
	if lease.Valid(c.now) {
		t.Error("the lease of the leader before may still run")
	}
	c.tick(200 * time.Millisecond)
	if !lease.Valid(c.now) {
		t.Error("no lease")
	}
}

// P8: a promise tells how long the lease that was granted last may run; a sealed replica grants none.
func TestP8LeaseLeft(t *testing.T) {
	c := three(t)
	c.tick(300 * time.Millisecond)
	b := c.brokers[1]
	c.now = c.now.Add(50 * time.Millisecond)
	b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	if left := b.sealed[0].LeaseLeft; left < 950*time.Millisecond || left > 1050*time.Millisecond { // with 10 % for drift
		t.Errorf("%v left", left)
	}
	c.brokers[2].step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	lease := c.brokers[0].core.order[0].lease
	c.tick(1100 * time.Millisecond)
	if lease.Valid(c.now) {
		t.Error("sealed replicas grant the lease")
	}
}

// P8: the lease of one replica alone needs nobody; sealing ends it.
func TestP8AloneAndSealed(t *testing.T) {
	c := newCluster(t, 1)
	c.open(c.generation(1, 0))
	lease := c.brokers[0].core.order[0].lease
	c.tick(5 * time.Second)
	if !lease.Valid(c.now) {
		t.Error("no lease")
	}
	c.brokers[0].step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	if lease.Valid(c.now) {
		t.Error("a sealed leader has the lease")
	}
}

// O8: a leader that is not heard is told, and when it is heard again.
func TestO8SilentLeader(t *testing.T) {
	c := three(t)
	c.tick(500 * time.Millisecond)
	c.disconnect(c.brokers[0], c.brokers[1])
	c.tick(1200 * time.Millisecond)
	if s := c.brokers[1].silent; len(s) != 1 || !s[0].Silent {
		t.Fatalf("%+v", s)
	}
	if len(c.brokers[2].silent) > 0 {
		t.Error("broker 2 hears it")
	}
	c.connect(c.brokers[0], c.brokers[1])
	c.run()
	if s := c.brokers[1].silent; len(s) != 2 || s[1].Silent {
		t.Errorf("%+v", s)
	}
}

// P9: the start goes to the followers, and one that is behind it goes on above.
func TestP9StartMoves(t *testing.T) {
	c := three(t)
	for range 10 {
		c.append(0, 1, 0)
		c.run()
	}
	c.disconnect(c.brokers[0], c.brokers[2])
	for range 10 {
		c.append(0, 1, 0)
		c.run()
	}
	l := c.brokers[0].log(testLog(0))
	l.start, l.chunks = 15, l.chunks[15:]
	c.brokers[0].step(StartMoved{Log: testLog(0), Start: 15})
	c.tick(200 * time.Millisecond)
	if s := c.brokers[1].log(testLog(0)).start; s != 15 {
		t.Errorf("start %d at a follower", s)
	}
	c.connect(c.brokers[0], c.brokers[2])
	c.tick(time.Second)
	f := c.brokers[2].log(testLog(0))
	if f.end() != 20 || f.start != 15 || f.chunks[0].base != 15 {
		t.Errorf("[%d, %d), first chunk at %d", f.start, f.end(), f.chunks[0].base)
	}
}

// T3: a topic that is not known is not made by a message; it is taken once it is.
func TestT3UnknownTopic(t *testing.T) {
	c := three(t)
	c.brokers[1].topics[testTopic] = TopicUnknown
	c.brokers[2].topics[testTopic] = TopicUnknown
	o := c.append(0, 1, 0)
	c.run()
	o.open(t)
	if len(c.brokers[1].logs) > 0 {
		t.Error("a message made a log")
	}
	if _, ok := note[Learn](c.brokers[1]); !ok {
		t.Error("nobody asks for the topic")
	}
	c.brokers[1].topics[testTopic] = TopicKnown
	c.tick(200 * time.Millisecond)
	o.ok(t)
}

// T3: the topic of a log is deleted while its chunks are in flight.
func TestT3TopicIsDeleted(t *testing.T) {
	c := three(t)
	c.brokers[0].fails[testLog(0)] = topology.ErrUnknownTopic
	o := c.append(0, 1, 0, 1)
	c.brokers[0].busy()
	c.run()
	if !errors.Is(o.errs[0], topology.ErrUnknownTopic) || o.errs[1] != nil {
		t.Fatalf("%v", o.errs)
	}
	if _, ok := note[CannotWrite](c.brokers[0]); ok {
		t.Error("a deleted topic stops the generation")
	}
	c.append(0, 1, 0).is(t, topology.ErrUnknownTopic)
	p := c.append(0, 1, 1)
	c.run()
	p.ok(t)
}

// O12: the leader counts a follower only with the disk that the decision names, whatever that follower thinks.
func TestO12LeaderChecksTheDisk(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	b := c.brokers[0]
	conn := b.core.order[0].followers[0].conn.id
	c.disconnect(b, c.brokers[1])
	b.peers[conn+100] = peerEnd{}
	b.step(Connected{Peer: 1, Conn: conn + 100, Dialed: true})
	o := c.append(0, 1, 0)
	c.brokers[0].busy()
	f := b.core.order[0].followers[0]
	b.step(&Received{Conn: conn + 100, Msg: &Ends{
		Gen: b.core.order[0].id, Session: f.session, Disk: uuid.UUID{0xee}, Logs: []LogMark{{Log: testLog(0), End: 1}},
	}})
	o.open(t)
	b.step(&Received{Conn: conn + 100, Msg: &Ends{
		Gen: b.core.order[0].id, Session: f.session, Disk: c.brokers[1].disk, Logs: []LogMark{{Log: testLog(0), End: 1}},
	}})
	o.ok(t)
}

// O1: a promise tells the high watermark that a replica knew before it restarted, and its end.
func TestO1PromiseAfterARestart(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	c.tick(200 * time.Millisecond)
	c.append(0, 1, 0)
	c.run()
	b := c.brokers[1]
	b.start(2)
	b.step(Opened{Gen: c.brokers[0].core.order[0].g})
	b.step(SealAsked{Gen: c.brokers[0].core.order[0].g, Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(b.sealed) != 1 || b.sealed[0].States[0].End != 2 || b.sealed[0].States[0].HighWatermark != 1 {
		t.Errorf("%+v", b.sealed)
	}
}

// P4: a decision that comes without a seal waits for what is on its way to the disk, and then cuts that too.
func TestP4DecisionWithoutASeal(t *testing.T) {
	c := three(t)
	for _, b := range c.brokers {
		b.stalled = true
	}
	c.append(0, 1, 0)
	c.queue = nil // it reaches nobody
	d := topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: 1}}, Next: []topology.Generation{c.generation(2, 1)}}
	b := c.brokers[0]
	b.apply(d)
	if b.cuts > 0 || len(b.later) > 0 {
		t.Fatal("it is cut while a write is under way")
	}
	b.stalled = false
	c.run()
	if n := len(b.log(testLog(0)).chunks); n != 0 {
		t.Errorf("%d chunks are left", n)
	}
}

// F22, P5: a leader whose disk hangs says so, as others can write. What was given to the others meanwhile counts.
func TestF22HungDisk(t *testing.T) {
	c := three(t)
	b := c.brokers[0]
	b.stalled = true
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
	c.tick(3 * time.Second)
	if n, ok := note[CannotWrite](b); ok {
		t.Fatalf("too early: %v", n)
	}
	c.tick(3 * time.Second)
	if n, ok := note[CannotWrite](b); !ok || n.Gen.Version != 1 {
		t.Fatalf("%v %v", n, b.notes)
	}
	c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
}

// P4: a leader whose own log could not be cut takes nothing for it, and takes it once it is cut.
func TestP4LeaderOfALogThatIsNotCut(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	c.append(0, 1, 0)
	for c.brokers[0].busy() {
	}
	b := c.brokers[0]
	b.cutFails[testLog(0)] = true
	next := c.generation(2, 0)
	b.apply(topology.Decision{Closes: []topology.GenerationID{{Start: token.Min, Version: 1}}, Next: []topology.Generation{next}})
	b.step(Opened{Gen: next})
	later := func() {
		c.now = c.now.Add(300 * time.Millisecond)
		for b.step(Tick{}); b.busy(); {
		}
	}
	for b.busy() {
	}
	later()
	c.append(0, 2, 0).is(t, topology.ErrUnavailable)
	delete(b.cutFails, testLog(0))
	later()
	if o := c.append(0, 2, 0); o.done > 0 {
		t.Errorf("refused after the cut: %v", o.errs)
	}
}

// O12: a broker with another disk than the one named neither votes nor acknowledges, whatever a leader asks it.
func TestO12OtherDiskIsNoReplica(t *testing.T) {
	c := newCluster(t, 3)
	g := c.generation(1, 0)
	b := c.brokers[1]
	b.disk[15]++
	b.start(2)
	b.step(Opened{Gen: g})
	for b.busy() {
	}
	if look := b.core.Look(c.now); len(look) != 1 || look[0].Follower {
		t.Errorf("%+v", look)
	}
	if _, why := b.core.followed(g.ID(), g.Run); why != ReasonNotReplica {
		t.Errorf("it answers a leader with %q", why)
	}
}

// P9: the start of a log only grows: one that comes late, with a heartbeat that was overtaken, moves nothing back.
func TestP9StartOnlyGrows(t *testing.T) {
	c := three(t)
	for range 3 {
		c.append(0, 1, 0)
		c.run()
	}
	b := c.brokers[1]
	l := b.core.order[0].logs[testLog(0)]
	for _, start := range []topology.Offset{2, 1} {
		b.core.begin(c.now)
		b.core.take(l, 3, start)
		if l.start != 2 {
			t.Errorf("told %d, the start is %d", start, l.start)
		}
	}
}

// T3: chunks of a topic that was deleted make no log of it again.
func TestT3DeletedTopicIsNotMade(t *testing.T) {
	c := three(t)
	c.brokers[1].topics[testTopic] = TopicDeleted
	c.append(0, 1, 0)
	c.run()
	if len(c.brokers[1].logs) > 0 {
		t.Error("a message made a log")
	}
	if _, ok := note[Learn](c.brokers[1]); ok {
		t.Error("it asks for a topic that it knows deleted")
	}
}

// P3: a follower that cannot store a log, as its disk is full, is sent the same chunks ever more seldom, and soon once it can.
func TestP3FollowerThatCannotStore(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	b, f := c.brokers[2], c.brokers[0].core.order[0].followers[1]
	l := b.core.order[0].logs[testLog(0)]
	l.stale = true // so it refuses, as where its disk fails
	c.append(0, 1, 0)
	before := f.seq
	c.tick(20 * time.Second)
	if n := f.seq - before; n < 4 || n > 10 {
		t.Errorf("it was sent %d times in 20 s", n)
	}
	l.stale = false
	c.tick(5 * time.Second)
	if n := len(b.log(testLog(0)).chunks); n != 2 {
		t.Errorf("it has %d chunks", n)
	}
}
