package replication

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// P8, F20: the answer to chunks grants the lease too, from when they were sent.
func TestP8ChunksGrantFromTheSending(t *testing.T) {
	c := three(t)
	c.tick(200 * time.Millisecond)
	c.now = c.now.Add(100 * time.Millisecond)
	sent := c.now
	c.append(0, 1, 0) // leaves now
	c.now = c.now.Add(900 * time.Millisecond)
	c.run() // and is answered late
	lease := c.brokers[0].core.order[0].lease
	if !lease.Valid(sent.Add(999*time.Millisecond)) || lease.Valid(sent.Add(time.Second)) {
		t.Error("the lease does not end a second after the chunks were sent")
	}
}

// P8: what a promise tells of leases, in which nobody else may serve groups.
func TestP8PromiseTellsOfLeases(t *testing.T) {
	left := func(c *cluster, b *broker) time.Duration {
		t.Helper()
		b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		if len(b.sealed) != 1 || b.sealed[0].Err != nil {
			t.Fatalf("%+v", b.sealed)
		}
		return b.sealed[0].LeaseLeft
	}
	const lease, drift = time.Second, 100 * time.Millisecond

	c := three(t)
	c.append(0, 1, 0)
	c.run()
	c.now = c.now.Add(300 * time.Millisecond)
	if got, want := left(c, c.brokers[1]), lease+drift-300*time.Millisecond; got != want {
		t.Errorf("%v after a grant: %v are left, want %v", 300*time.Millisecond, got, want)
	}

	// The generation had to wait for leases of those before it, which others have granted.
	c = newCluster(t, 3)
	for _, b := range c.brokers {
		b.step(Opened{Gen: c.generation(1, 0), PollsFrom: c.now.Add(5 * time.Second)})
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

// useTerms raises the feature level of broker 0 and returns its lease.
func useTerms(c *cluster) *Lease {
	leader := c.brokers[0].core
	leader.cfg.Level = func() topology.FeatureLevel { return topology.Level3 }
	return leader.order[0].lease
}

func TestP8OnlyGrantedTermsCount(t *testing.T) {
	c := three(t)
	lease := useTerms(c)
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

// The long grants from before an upgrade outlast the first terms.
func TestP8PromiseCoversEveryGrant(t *testing.T) {
	for since := time.Duration(0); since < 2*time.Second; since += 100 * time.Millisecond {
		c := three(t)
		lease := useTerms(c)
		c.tick(since)
		c.append(0, 1, 0)
		c.run()
		b := c.brokers[1]
		b.step(SealAsked{Gen: c.generation(1, 0), Ballot: topology.Ballot{Round: 1}})
		left := b.sealed[0].LeaseLeft
		if !lease.Valid(c.now) || lease.Valid(c.now.Add(left)) || since > time.Second && left > 330*time.Millisecond {
			t.Errorf("%v after the upgrade: the promise reports %v, and the lease has %v left",
				since, left, time.Unix(0, lease.until.Load()).Sub(c.now))
		}
	}
}

func TestP8TermAdaptsToLatency(t *testing.T) {
	c := three(t)
	lease := useTerms(c)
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
