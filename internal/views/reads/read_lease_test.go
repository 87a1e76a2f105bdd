package reads

import (
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication"
)

// leasePair is a leader and its follower 1, on one clock.
type leasePair struct {
	grants   readGrants
	held     heldLease
	now      time.Time
	delay    time.Duration // of each response
	keepsUp  bool
	requests int
}

var (
	leasedGeneration = topology.GenerationID{Version: 3}
	leasedLog        = topology.LogID{Topic: uuid.UUID{1}}
)

func newLeasePair() *leasePair { return &leasePair{now: time.Unix(1000, 0), keepsUp: true} }

func (p *leasePair) check() (topology.Offset, bool) {
	return p.held.check(leasedGeneration, leasedLog, p.now, func() time.Time { return p.now }, func() (lease readLease) {
		if p.requests++; p.keepsUp {
			lease = p.grants.grant(1, []topology.GenerationID{leasedGeneration}, p.now)
		}
		p.now = p.now.Add(p.delay)
		return lease
	})
}

func TestP14LeaseExpiresBeforeADeletionIsAcknowledged(t *testing.T) {
	for _, delay := range []time.Duration{0, readLeaseTerm / 2, 2 * readLeaseTerm} {
		p := newLeasePair()
		p.delay = delay
		if _, ok := p.check(); !ok {
			t.Fatalf("delay %v: no lease", delay)
		}
		if expires := p.grants.addStart(1, replication.StartRequest{Gen: leasedGeneration, Log: leasedLog, Start: 7}, p.now); expires.After(p.now) {
			p.now = expires
		}
		if start, ok := p.check(); !ok || start != 7 {
			t.Errorf("delay %v: after the acknowledgement, the follower serves from %d (%v)", delay, start, ok)
		}
	}
}

func TestReadLeaseIsRenewedOnlyWhenNeeded(t *testing.T) {
	p := newLeasePair()
	step := func(after time.Duration, want bool, requests int) {
		t.Helper()
		p.now = p.now.Add(after)
		if _, ok := p.check(); ok != want || p.requests != requests {
			t.Errorf("got %v after %d requests, want %v after %d", ok, p.requests, want, requests)
		}
	}
	step(0, true, 1)
	p.keepsUp = false
	step(readLeaseTerm-1, true, 1)
	step(1, false, 2)
	p.keepsUp = true
	step(readLeaseRetry-1, false, 2)
	step(1, true, 3)
	p.grants.addDeletion(leasedLog.Topic, p.now)
	step(readLeaseTerm, false, 4)
}

func TestReadGrantsAreBounded(t *testing.T) {
	p := newLeasePair()
	p.check()
	for range 2 * maxRecentDeletions {
		p.grants.addDeletion(uuid.New(), p.now)
	}
	p.grants.retain(func(topology.GenerationID) bool { return false })
	if len(p.grants.followers) != 0 || len(p.grants.deleted) != maxRecentDeletions {
		t.Errorf("%d followers and %d deletions remain", len(p.grants.followers), len(p.grants.deleted))
	}
	if lease := p.grants.grant(1, nil, p.now.Add(recentDeletion)); len(lease.Deleted) != 0 {
		t.Errorf("a lease lists %d old deletions", len(lease.Deleted))
	}
}
