package replication

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/wire"
)

// P8, F20: an Ack keeps the lease renewable, counted from when the batches were sent.
func TestP8AckGrantsFromTheSendTime(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	c.now = c.now.Add(100 * time.Millisecond)
	sent := c.now
	c.append(0, 1, 0) // leaves now
	c.now = c.now.Add(900 * time.Millisecond)
	c.run() // and is acknowledged late
	lease := c.brokers[0].core.gens.sorted[0].lease
	if !lease.Renewable(sent.Add(999*time.Millisecond)) || lease.Renewable(sent.Add(time.Second)) {
		t.Error("the lease is not renewable until a second after the batches were sent")
	}
}

// P8: a promise reports how long leases may run, during which no other broker may serve groups.
func TestP8PromiseReportsLeases(t *testing.T) {
	left := func(c *cluster, b *broker) time.Duration {
		t.Helper()
		b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		if len(b.sealed) != 1 || b.sealed[0].Err != nil {
			t.Fatalf("%+v", b.sealed)
		}
		return b.sealed[0].LeaseLeft
	}
	const lease, drift = time.Second, 100 * time.Millisecond

	// A heartbeat without a term is granted the whole lease. TestP8LeaseLeft has the case with a term.
	c := newCluster(t, 3)
	c.connectAll()
	for _, b := range c.brokers {
		b.step(Opened{Gen: c.generation(1, 0)})
	}
	for slices.ContainsFunc(c.brokers, (*broker).busy) || len(c.queue) > 0 {
		if len(c.queue) == 0 {
			continue
		}
		if m, ok := c.queue[0].msg.(*wire.Heartbeat); ok {
			m.Term = 0
		}
		c.deliver(0)
	}
	c.now = c.now.Add(300 * time.Millisecond)
	if got, want := left(c, c.brokers[1]), lease+drift-300*time.Millisecond; got != want {
		t.Errorf("%v after a grant: %v are left, want %v", 300*time.Millisecond, got, want)
	}

	// The generation had to wait for leases of those before it, which others have granted. The
	// proposer allows for drift again, so the promise must not, or the wait grows with each generation.
	c = newCluster(t, 3)
	for _, b := range c.brokers {
		b.step(Opened{Gen: c.generation(1, 0), PollsFrom: c.now.Add(5 * (lease + drift))})
	}
	c.run()
	for _, b := range c.brokers[:2] { // its leader, which has stopped itself, and a follower
		if got := left(c, b); got != 5*time.Second {
			t.Errorf("broker %d: %v are left of leases before, want 5s", b.ordinal, got)
		}
	}

	// Before a restart it may have granted one until its last moment.
	c = newCluster(t, 3)
	b := c.brokers[1]
	b.start(2, func(cfg *CoreConfig) { cfg.Started = c.now })
	b.step(Opened{Gen: c.generation(1, 0)})
	c.run()
	c.now = c.now.Add(200 * time.Millisecond)
	if got, want := left(c, b), lease+drift-200*time.Millisecond; got != want {
		t.Errorf("after a restart %v are left, want %v", got, want)
	}
}

func TestP8OnlyGrantedTermsCount(t *testing.T) {
	c := three(t)
	lease := c.brokers[0].core.gens.sorted[0].lease
	c.tick(2 * time.Second)
	const granted = 250 * time.Millisecond // less than requested
	c.brokers[1].core.cfg.Lease, c.brokers[2].core.cfg.Lease = granted, granted
	c.now = c.now.Add(100 * time.Millisecond)
	c.brokers[0].step(Tick{})
	end := c.now.Add(granted)
	c.now = c.now.Add(200 * time.Millisecond)
	c.append(0, 1, 0)
	c.run()
	if !lease.Valid(end.Add(-1)) || lease.Valid(end) {
		t.Error("the lease does not end one granted term after the heartbeat was sent")
	}
	if !lease.Renewable(end) || lease.Renewable(c.now.Add(time.Second)) {
		t.Error("the lease is not renewable for exactly the configured time")
	}
}

// An Ack grants no term, and must not shorten the grant of the heartbeat before it.
func TestP8PromiseCoversEveryGrant(t *testing.T) {
	c := three(t)
	lease := c.brokers[0].core.gens.sorted[0].lease
	c.tick(time.Second)
	c.append(0, 1, 0)
	c.run()
	b := c.brokers[1]
	b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	left := b.sealed[0].LeaseLeft
	if !lease.Valid(c.now) || lease.Valid(c.now.Add(left)) {
		t.Errorf("the promise reports %v, and the lease has %v left", left, time.Unix(0, lease.until.Load()).Sub(c.now))
	}
}

func TestP8TermAdaptsToLatency(t *testing.T) {
	c := three(t)
	lease := c.brokers[0].core.gens.sorted[0].lease
	c.tick(2 * time.Second)
	for round := range 10 { // responses arrive only twice a second
		for range 5 {
			c.now = c.now.Add(100 * time.Millisecond)
			c.brokers[0].step(Tick{})
		}
		if valid := lease.Valid(c.now); valid != (round > 0) {
			t.Fatalf("round %d: valid = %v; only the first delay should interrupt the lease", round, valid)
		}
		c.run()
	}
	c.tick(5 * time.Second)
	if !lease.Valid(c.now) || lease.Valid(c.now.Add(300*time.Millisecond)) {
		t.Error("the term did not return to three heartbeats")
	}
}

// P8, F20: the lease counts from when the acknowledged message was sent.
func TestP8F20LeaseCountsFromTheSending(t *testing.T) {
	const length = 300 * time.Millisecond // of a term
	c := three(t)
	c.tick(200 * time.Millisecond)
	lease := c.brokers[0].core.gens.sorted[0].lease
	if !lease.Valid(c.now) {
		t.Fatal("no lease with a majority")
	}
	c.now = c.now.Add(100 * time.Millisecond)
	c.brokers[0].step(Tick{}) // heartbeats leave
	sent := c.now
	c.now = c.now.Add(900 * time.Millisecond)
	c.run() // they are acknowledged late
	if end := sent.Add(length); !lease.Valid(end.Add(-time.Millisecond)) || lease.Valid(end) {
		t.Errorf("the lease does not end %v after the heartbeat was sent", length)
	}
	if lease.Valid(c.now.Add(200 * time.Millisecond)) {
		t.Error("the lease counts from the answer")
	}
	if end := sent.Add(time.Second); !lease.Renewable(end.Add(-time.Millisecond)) || lease.Renewable(end) {
		t.Error("the lease is not renewable until a second after the heartbeat was sent")
	}
	// Without a majority it ends, and ownership is notified once per lease.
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
	lease := c.brokers[0].core.gens.sorted[0].lease
	if lease.Valid(c.now) {
		t.Error("the lease of the leader before may still run")
	}
	c.tick(200 * time.Millisecond)
	if !lease.Valid(c.now) {
		t.Error("no lease")
	}
}

// P8: a promise reports how long the latest grant may run, and a sealed replica grants no more.
func TestP8LeaseLeft(t *testing.T) {
	const length = 300 * time.Millisecond // of a term
	c := three(t)
	c.tick(300 * time.Millisecond)
	b := c.brokers[1]
	c.now = c.now.Add(50 * time.Millisecond)
	b.step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	want := length + length/10 - 50*time.Millisecond // with a tenth for drift
	if left := b.sealed[0].LeaseLeft; left != want {
		t.Errorf("%v left, want %v", left, want)
	}
	c.brokers[2].step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	lease := c.brokers[0].core.gens.sorted[0].lease
	c.tick(1100 * time.Millisecond)
	if lease.Valid(c.now) {
		t.Error("sealed replicas grant the lease")
	}
}

// P8: a single replica has the lease without any grant, until it is sealed.
func TestP8SingleReplicaLease(t *testing.T) {
	c := newCluster(t, 1)
	c.open(c.generation(1, 0))
	lease := c.brokers[0].core.gens.sorted[0].lease
	c.tick(5 * time.Second)
	if !lease.Valid(c.now) {
		t.Error("no lease")
	}
	c.brokers[0].step(SealRequested{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
	if lease.Valid(c.now) {
		t.Error("a sealed leader has the lease")
	}
}

// P12: a valid lease is no confirmation once the followers are sealed.
func TestP12OnlyLaterResponsesConfirm(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	leader := c.brokers[0]
	g := leader.core.gens.sorted[0]
	confirmed := func() bool {
		c.now = c.now.Add(time.Millisecond)
		if g.lease.confirmedSince(c.now, leader.core.cfg.Lease) {
			t.Error("an earlier response confirmed the leader")
		}
		leader.step(Probe{Gen: g.id, Since: c.now})
		c.run()
		return g.lease.confirmedSince(c.now, leader.core.cfg.Lease)
	}
	if !confirmed() {
		t.Error("a healthy leader is not confirmed without a tick")
	}
	for _, b := range c.brokers[1:] {
		b.step(SealRequested{Gen: g.desc, Ballot: topology.Ballot{Round: 1}})
	}
	if confirmed() || !g.lease.Valid(c.now) {
		t.Error("want a valid lease but no confirmation after the followers were sealed")
	}
}

// P12: a leader that loses and regains its range during Confirm may have missed writes.
func TestP12LaterGenerationDoesNotConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{cfg: Config{Now: time.Now}, core: NewCore(CoreConfig{Lease: time.Second})}
		lead := func(version topology.Version, contact time.Time) {
			v := view{id: topology.GenerationID{Start: token.Min, Version: version}, tokens: token.Range{Start: token.Min, End: token.Min}, lease: &Lease{}}
			v.lease.contact.Store(contact.Add(time.Second).UnixNano())
			r.led.Store(&[]view{v})
		}
		since := time.Now()
		lead(1, since.Add(-time.Millisecond))
		result := make(chan error)
		go func() { result <- r.Confirm(t.Context(), token.Min, since) }()
		synctest.Wait()
		lead(3, since)
		if err := <-result; !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("Confirm across generations = %v, want ErrUnavailable", err)
		}
		if err := r.Confirm(t.Context(), token.Min, since); err != nil {
			t.Errorf("Confirm in the new generation = %v", err)
		}
	})
}

// P8: a leader without a majority rejects writes, whose outcome would stay unknown. Earlier writes
// stay pending, and commit when the majority returns.
func TestP8WithoutAMajorityNothingIsTaken(t *testing.T) {
	c := three(t)
	c.tick(500 * time.Millisecond)
	c.disconnect(c.brokers[0], c.brokers[1])
	c.disconnect(c.brokers[0], c.brokers[2])
	early := c.append(0, 1, 0)
	c.tick(500 * time.Millisecond)
	c.append(0, 1, 1).open(t)
	c.tick(time.Second)
	c.append(0, 1, 0).is(t, topology.ErrUnavailable)
	c.tick(10 * time.Second)
	c.append(0, 1, 0).is(t, topology.ErrUnavailable)
	early.open(t)
	c.connectAll()
	c.tick(500 * time.Millisecond)
	early.ok(t)
	o := c.append(0, 1, 0)
	c.run()
	o.ok(t)
	if o.bases[0] != 1 {
		t.Errorf("what was refused has taken an offset: %d", o.bases[0])
	}
}

// A new leader has one lease period to hear from its followers.
func TestP8ANewLeaderTakesWritesAtOnce(t *testing.T) {
	c := newCluster(t, 3)
	c.open(c.generation(1, 0))
	c.append(0, 1, 0).open(t)
	c.tick(2 * time.Second)
	c.append(0, 1, 0).is(t, topology.ErrUnavailable)
}
