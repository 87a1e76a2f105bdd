package replication

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// P5: with flush=interval, a seal flushes before it responds.
func TestP5SealFlushes(t *testing.T) {
	c := three(t, func(cfg *CoreConfig) { cfg.FlushOnSeal = true })
	c.append(0, 1, 0)
	c.run()
	b := c.brokers[1]
	b.stalled = true
	b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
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
	c.brokers[2].step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if s := c.brokers[2].sealed; len(s) != 1 || !errors.Is(s[0].Err, errDisk) {
		t.Errorf("%+v", s)
	}
}

// O1, F8: a seal covers the writes in flight, including the leader's, and nothing is acknowledged
// afterwards.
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
		b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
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
		if o == 0 { // acknowledgements after the leader's seal resolve nothing
			for _, b := range c.brokers {
				b.stalled = false
			}
			c.run()
			out.open(t)
			if !b.sealed[0].WasLeader {
				t.Error("the leader does not say that it has led")
			}
			c.append(0, 1, 0).is(t, topology.ErrGenerationClosed)
		} else if _, why := b.core.follower.accepts(topology.GenerationID{Start: token.Min, Version: 1}, c.brokers[0].run); why != wire.ReasonClosed {
			t.Errorf("%v", why)
		}
	}
}

// O4: a repeated seal gets a response, for an equal ballot and for a higher one.
func TestO4RepeatedSeal(t *testing.T) {
	c := three(t)
	b := c.brokers[1]
	for _, round := range []uint64{1, 1, 2} {
		b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: round}})
	}
	if len(b.sealed) != 3 || b.sealed[2].Ballot.Round != 2 {
		t.Errorf("%+v", b.sealed)
	}
	// Only the proposer with the promised ballot copies.
	b.step(FetchRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(b.fetched) != 1 || b.fetched[0].Err == nil {
		t.Errorf("%+v", b.fetched)
	}
}

// F5: a promise names the logs that the generation never wrote, with the beginnings of their spans.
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

// O1: after a restart, a promise reports the replica's end and its earlier high watermark.
func TestO1PromiseAfterARestart(t *testing.T) {
	c := three(t)
	c.append(0, 1, 0)
	c.run()
	c.tick(200 * time.Millisecond)
	c.append(0, 1, 0)
	c.run()
	b := c.brokers[1]
	b.start(2)
	b.step(Opened{Gen: c.brokers[0].core.gens.sorted[0].desc})
	b.step(SealRequested{Gen: c.brokers[0].core.gens.sorted[0].desc, Ballot: topology.Ballot{Round: 1}})
	c.run()
	if len(b.sealed) != 1 || b.sealed[0].States[0].End != 2 || b.sealed[0].States[0].HighWatermark != 1 {
		t.Errorf("%+v", b.sealed)
	}
}

// O1, F25: a replica that restarts after its promise opens sealed. It reports its ends on no
// connection, old or new, and accepts no frame.
func TestO1F25SealedBeforeItIsOpen(t *testing.T) {
	for name, sealed := range map[string]bool{"promised": true, "not promised": false} {
		t.Run(name, func(t *testing.T) {
			c := three(t)
			leader, b := c.brokers[0], c.brokers[1]
			c.brokers[2].stalled, leader.stalled = true, true
			o := c.append(0, 1, 0)
			for len(c.queue) > 0 {
				c.deliver(0)
			}
			for b.busy() { // durable and acknowledged
			}
			c.disconnect(leader, b) // its acknowledgement is lost
			leader.stalled = false
			c.run()
			o.open(t)
			g := leader.core.gens.sorted[0].desc
			b.start(1)
			c.connect(b, leader)
			c.connect(leader, b)
			if sealed {
				b.step(SealRequested{Gen: g, Ballot: topology.Ballot{Round: 1}})
			}
			b.step(Opened{Gen: g})
			if sealed {
				b.step(SealRequested{Gen: g, Ballot: topology.Ballot{Round: 1}})
			}
			c.run()
			c.disconnect(leader, b)
			c.connect(leader, b)
			c.run()
			if !sealed {
				o.ok(t) // so this test would see it
				return
			}
			o.open(t)
			if n := len(b.sealed); n != 2 || b.sealed[0].Err == nil || b.sealed[1].Err != nil {
				t.Errorf("%+v", b.sealed)
			}
			if end := b.log(testLog(0)).end(); end != 1 {
				t.Errorf("it ends at %d", end)
			}
		})
	}
}

// O7: a seal does not wait for another range's decision, even if that waits for a hung disk.
func TestSealWaitsForNoOtherRange(t *testing.T) {
	c := newCluster(t, 3)
	b := c.brokers[1]
	halves := token.Ranges(2)
	gen := func(i int) topology.Generation {
		g := c.generation(1, 0)
		g.Range = halves[i]
		return g
	}
	for i := range halves {
		for _, o := range c.brokers[:2] {
			o.step(Opened{Gen: gen(i)})
			for o.busy() {
			}
		}
	}
	c.connectAll()
	c.run()
	b.stalled = true
	o := &GroupCommit{ID: 1, Gen: gen(0).ID(), Batches: []*data.Append{{Log: testLog(0), Batch: testBatch("x", 1)}}}
	c.brokers[0].rounds[1] = &outcome{}
	c.brokers[0].step(o)
	c.run()
	if b.core.gens.byID[gen(0).ID()].storing == 0 {
		t.Fatal("nothing is on its way to the disk")
	}
	next := gen(0)
	next.Version = 2
	b.step(Applied{Decision: topology.Decision{Closes: []topology.GenerationID{gen(0).ID()}, Next: []topology.Generation{next}}})
	b.step(SealRequested{Gen: gen(1), Ballot: topology.Ballot{Round: 1}})
	if len(b.sealed) != 1 || b.sealed[0].Gen != gen(1).ID() || b.sealed[0].Err != nil {
		t.Fatalf("%+v", b.sealed)
	}
}
