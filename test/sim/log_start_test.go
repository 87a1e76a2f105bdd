//go:build integration

package sim

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/replication"
)

// storeStart does what Runner.StoreStart does, and calls duringWrite before the write finishes.
func (b *broker) storeStart(req replication.StartRequest, duringWrite func()) (confirmed bool) {
	if b.replica.core.CheckStart(req) != nil {
		return false
	}
	duringWrite()
	b.s.expect(b.store.SetStart(req.Log, req.Start) == nil, "failed to store the start")
	b.replica.step(replication.StartMoved{Log: req.Log, Start: req.Start})
	return b.replica.core.CheckStart(req) == nil
}

// P9: the decision carries a start that a follower has confirmed, whenever the leader dies.
func TestP9ConfirmedStartIsDecided(t *testing.T) {
	t.Parallel()
	outcomes := map[bool]int{}
	script(t, 10, Config{}, func(s *Sim) {
		s.ready()
		at := s.natural(0)
		for range 4 {
			s.write(at, 10*time.Second)
		}
		s.wait(time.Second)
		log, _ := s.logAt(at)
		leader, follower := s.brokers[0], s.brokers[1+s.rng.IntN(2)]
		req := replication.StartRequest{Gen: s.latest(at).ID(), Log: log, Start: 3}
		confirmed := follower.storeStart(req, func() {
			leader.crash(true)
			if s.chance(0.5) {
				s.wait(s.between(0, 3*time.Second))
			}
		})
		outcomes[confirmed]++
		s.write(at, 20*time.Second)
		s.wait(time.Second)
		for _, b := range s.brokers[1:] {
			start := b.store.Info(log).Start
			s.expect(!confirmed || start == req.Start, "b%d starts at %d", b.ordinal, start)
		}
	})
	if outcomes[true]+outcomes[false] > 1 && len(outcomes) < 2 {
		t.Errorf("the seeds cover only one outcome: %v", outcomes)
	}
}
