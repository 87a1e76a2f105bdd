//go:build faults

package delivery

import (
	"flag"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

var kills = flag.Int("kills", 2, "number of times a broker is killed")

// Brokers are killed in turn. Half of them restart at once, and half after sequences have completed
// without them, which requires a failover.
func TestContractAcrossBrokerKills(t *testing.T) {
	c := startCluster(t)
	var (
		running sync.WaitGroup
		started atomic.Int64
		stop    atomic.Bool
	)
	defer running.Wait()
	defer stop.Store(true)
	running.Go(func() {
		runSequences(t, c, func(uint64) bool {
			started.Add(1)
			return !stop.Load()
		})
	})
	awaitProgress := func() {
		target := started.Load() + 2*concurrency
		harness.Eventually(t, 2*patience, "sequences complete", func() bool { return started.Load() >= target })
	}
	for i := range *kills {
		awaitProgress()
		victim := i % c.Size()
		c.Kill(victim)
		if i%2 == 1 {
			awaitProgress()
		}
		c.Start(t, victim)
		c.WaitServing(t, 2*patience)
	}
}
