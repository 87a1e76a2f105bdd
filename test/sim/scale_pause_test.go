//go:build integration

package sim

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
)

// O7: slow disks must not turn the many changes of a resize into competing attempts.
func TestO7ScalingOnSlowDisks(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	script(t, 2, Config{Most: 5, Partitions: []int{12}, Window: 16 << 20, SegmentBytes: 1 << 20}, func(s *Sim) {
		s.ready()
		s.wait(4 * time.Second)
		for _, b := range s.brokers {
			b.slowDisk = 150 * time.Millisecond
		}
		s.resizeUnderLoad(5, 3*time.Second, 2*time.Minute)
		s.wait(2 * time.Second)
		s.resizeUnderLoad(3, 3*time.Second, 2*time.Minute)
	})
}

// O7: when every sync is slow, a scale-down pauses each range for a number of syncs, and not for a duel.
// The waits between its changes do not make it much longer than the changes themselves.
func TestO7SlowSyncSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, delay := range []time.Duration{150 * time.Millisecond, 300 * time.Millisecond} {
		cfg := quietCluster(5, func(s *Sim) {
			for _, b := range s.brokers {
				b.syncDelay = delay
			}
			s.wait(2 * time.Second)
			s.resizeUnderLoad(3, 33*delay, 530*delay)
		})
		cfg.Most = 6 // any size above the first enables the checks of scaling
		cfg.Partitions = []int{12}
		runSeeds(t, 1, cfg)
	}
}

// resizeUnderLoad changes N and writes to each partition until the placement is reached. It fails if
// a write takes longer than bound, or the whole resize longer than total.
func (s *Sim) resizeUnderLoad(n int, bound, total time.Duration) {
	partitions := s.topics[0].partitions
	writers, began := make([]*writer, partitions), make([]time.Duration, partitions)
	s.resize(n)
	for deadline := s.now + total; s.notRing() != ""; s.wait(50 * time.Millisecond) {
		s.expect(s.now < deadline, "the ring of %d brokers is not there: %s", n, s.notRing())
		for p, w := range writers {
			if w == nil || w.acks > 0 && s.now-began[p] >= 500*time.Millisecond {
				writers[p], began[p] = s.begin(token.At(partitions, p)), s.now
			} else if w.acks == 0 {
				s.expect(s.now-began[p] <= bound, "scaling to %d: a write to %s takes over %s:%s", n, s.logName(w.log), seconds(bound), s.leadership(w.tok))
			}
		}
	}
}
