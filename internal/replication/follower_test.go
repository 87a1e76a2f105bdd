package replication

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// P2, F13: a follower rejects batches of an unknown generation, and is in sync as soon as it has
// opened it.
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

// O15: frames of another incarnation are rejected.
func TestP2O15OnlyTheNamedRun(t *testing.T) {
	c := three(t)
	m := &wire.Append{Gen: topology.GenerationID{Start: token.Min, Version: 1}, Incarnation: uuid.UUID{1}, Seq: 1}
	if _, why := c.brokers[1].core.follower.accepts(m.Gen, m.Incarnation); why != wire.ReasonIncarnation {
		t.Errorf("%v", why)
	}
	c.brokers[0].start(2)
	c.brokers[0].step(Opened{Gen: c.brokers[1].core.gens.sorted[0].desc})
	c.run()
	c.append(0, 1, 0).is(t, topology.ErrNotLeader)
}

// O12: a replica with another disk neither stores batches nor counts towards the majority.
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

// F24: the expected offset is a durable end, and acknowledges only to the leading incarnation.
func TestP2F24ExpectedAcknowledges(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	c.brokers[1].stalled = true
	o := c.append(0, 1, 0)
	for len(c.queue) > 0 {
		c.deliver(0)
	}
	c.brokers[0].busy()
	// The connection breaks before the follower has responded; it stores the batch meanwhile.
	c.disconnect(c.brokers[0], c.brokers[1])
	c.brokers[1].stalled = false
	c.run()
	o.open(t)
	c.connect(c.brokers[0], c.brokers[1])
	c.run()
	o.ok(t)
}

// A duplicate of a batch that is still being written is acknowledged once that write is durable.
func TestP2DuplicateWhileInFlight(t *testing.T) {
	c := three(t)
	c.brokers[1].stalled, c.brokers[2].stalled = true, true
	o := c.append(0, 1, 0)
	c.run()
	c.disconnect(c.brokers[0], c.brokers[1])
	c.connect(c.brokers[0], c.brokers[1])
	c.run() // Ends reports 0, and the leader resends the batch
	o.open(t)
	c.brokers[1].stalled = false
	c.run()
	o.ok(t)
	if n := len(c.brokers[1].log(testLog(0)).batches); n != 1 {
		t.Errorf("%d chunks", n)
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
	if o.bases[0] != 100 || c.brokers[1].log(testLog(0)).batches[0].base != 100 {
		t.Errorf("base %d", o.bases[0])
	}
}

// T3: a message creates no log of an unknown topic, and is accepted once the topic is known.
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

// O12: the leader counts a follower only if it reports the disk that the decision names.
func TestO12LeaderChecksTheDisk(t *testing.T) {
	c := three(t)
	c.brokers[2].stalled = true
	b := c.brokers[0]
	conn := b.core.gens.sorted[0].lead.followers[0].conn.id
	c.disconnect(b, c.brokers[1])
	b.peers[conn+100] = peerEnd{}
	b.step(Connected{Peer: 1, Conn: conn + 100, Dialed: true})
	o := c.append(0, 1, 0)
	c.brokers[0].busy()
	b.step(&Received{Conn: conn + 100, Msg: &wire.Ends{
		Gen: b.core.gens.sorted[0].id, Disk: uuid.UUID{0xee}, Logs: []wire.SpanEnd{{Log: testLog(0), End: 1}},
	}})
	o.open(t)
	b.step(&Received{Conn: conn + 100, Msg: &wire.Ends{
		Gen: b.core.gens.sorted[0].id, Disk: c.brokers[1].disk, Logs: []wire.SpanEnd{{Log: testLog(0), End: 1}},
	}})
	o.ok(t)
}

// O12: a broker whose disk the decision does not name neither votes nor acknowledges.
func TestO12OtherDiskIsNoReplica(t *testing.T) {
	c := newCluster(t, 3)
	g := c.generation(1, 0)
	b := c.brokers[1]
	b.disk[15]++
	b.start(2)
	b.step(Opened{Gen: g})
	for b.busy() {
	}
	if look := b.core.Generations(c.now); len(look) != 1 || look[0].Follower {
		t.Errorf("%+v", look)
	}
	if _, why := b.core.follower.accepts(g.ID(), g.Run); why != wire.ReasonNotReplica {
		t.Errorf("it answers a leader with %q", why)
	}
}

// A failed write also fails the frames behind it. One of them may end after the leader has already
// sent the batches again.
func TestP2FollowerResumesAfterAFailedWrite(t *testing.T) {
	c := three(t)
	follower := c.brokers[1]
	c.brokers[2].stalled = true
	deliverAll := func() {
		for len(c.queue) > 0 {
			c.deliver(0)
		}
	}
	c.append(0, 1, 0)
	c.append(0, 1, 0, 1)
	deliverAll()
	follower.fails[testLog(0)] = errDisk
	follower.store()

	follower.stalled = true // while it writes partition 1 of the second frame
	c.tick(failurePause + 300*time.Millisecond)
	follower.stalled = false
	c.run()

	next := c.append(0, 1, 0)
	c.tick(2 * time.Second)
	next.ok(t)
}
