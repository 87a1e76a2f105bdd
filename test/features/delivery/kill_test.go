//go:build faults

package delivery

import (
	"flag"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/test/harness"
)

var kills = flag.Int("kills", 2, "number of times a broker is killed")

const concurrency = 64 // sequences in progress

func TestMain(m *testing.M) { harness.Main(m) }

// Brokers are killed in turn. Half of them restart at once, and half after sequences have completed
// without them, which requires a failover.
func TestContractAcrossBrokerKills(t *testing.T) {
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_LAG_REFRESH": "0", "SKEIN_FLUSH": "interval"}})
	api := nodetest.ConnectAPI(t, c.URLs)
	polar := api.OnPolarStreamsPort()
	fillTopic(api)
	var (
		running sync.WaitGroup
		started atomic.Uint64
		stop    atomic.Bool
	)
	defer running.Wait()
	defer stop.Store(true)
	for range concurrency {
		running.Go(func() {
			for !stop.Load() {
				seed := started.Add(1) - 1
				t.Run(sequenceName(seed), func(t *testing.T) { runSequence(t, api, polar, seed) })
			}
		})
	}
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
