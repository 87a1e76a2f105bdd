//go:build integration

package sim

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// P8: a successor waits only for the granted term. The checker verifies after each step that the
// old leader's lease has ended by then, even if that leader is alive and unaware of the takeover.
func TestP8SuccessorWaitsForOneTerm(t *testing.T) {
	t.Parallel()
	faults := map[string]func(*Sim, *broker){
		"killed": func(_ *Sim, b *broker) { b.crash(false) },
		"paused": func(_ *Sim, b *broker) { b.pause(3 * time.Second) },
		"presumed dead": func(s *Sim, b *broker) {
			s.net.filter = func(_, to topology.Ordinal, msg any) bool { return to != b.ordinal || dataFrame(msg) }
			b.leave(3 * time.Second)
		},
	}
	for name, inject := range faults {
		t.Run(name, func(t *testing.T) {
			script(t, 3, Config{}, func(s *Sim) {
				s.ready()
				s.wait(2 * time.Second)
				at, next := s.natural(0), s.brokers[1]
				s.write(at, time.Second)
				inject(s, s.brokers[0])
				s.until("1 leads", 3*time.Second, func() bool { return next.leads(at) })
				s.until("1 has the lease", 400*time.Millisecond, func() bool {
					for _, led := range next.replica.core.Generations(next.now()) {
						if led.Gen.Start == at && led.Lease {
							return true
						}
					}
					return false
				})
				s.wait(time.Second)
				s.net.filter = nil
				s.wait(8 * time.Second)
			})
		})
	}
}
