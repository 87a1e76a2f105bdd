//go:build integration

package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/token"
)

// O24: a broker that is behind for a harmless reason gets its range back while the load lasts.
func TestO24FailbackUnderLoadSeeds(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	for _, tc := range []struct {
		name      string
		brokers   int
		syncDelay time.Duration // of all disks
		losesDisk bool          // which repair does not refill in time
		within    time.Duration
	}{
		{name: "restart", brokers: 1, within: time.Second},
		{name: "restart", brokers: 2, within: 5 * time.Second},
		{name: "restart", brokers: 3, within: 5 * time.Second},
		{name: "empty disk", brokers: 3, losesDisk: true, within: 5 * time.Second},
		{name: "slow disks", brokers: 3, syncDelay: 700 * time.Millisecond, within: 30 * time.Second},
	} {
		t.Run(fmt.Sprintf("%s/brokers=%d", tc.name, tc.brokers), func(t *testing.T) {
			cfg := quietCluster(tc.brokers, func(s *Sim) {
				s.startLoad()
				for _, b := range s.brokers {
					b.syncDelay = tc.syncDelay
				}
				s.wait(3 * time.Second)
				b := s.leaderOf(token.Min)
				b.crash(false)
				if tc.losesDisk {
					s.repairHeld = true
					b.loseDisk()
				}
				s.wait(tc.within)
				b.start()
				s.until("the failback", tc.within, func() bool { return b.leads(token.Min) })
				s.repairHeld = false
			})
			cfg.Think = 100 * time.Millisecond
			runSeeds(t, 1, cfg)
		})
	}
}
