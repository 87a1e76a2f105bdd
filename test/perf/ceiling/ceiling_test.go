//go:build cluster

package ceiling

import (
	"flag"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

var (
	memoryGiB = flag.Int64("memory-gib", 8, "the memory limit from which the brokers derive their defaults")
	measured  = flag.Duration("measure", 300*time.Millisecond, "virtual time over which a rate is measured")
)

const (
	brokers = 3
	warmUp  = 150 * time.Millisecond
)

var (
	localDisk = diskSpec{rate: 2000e6, sync: 100 * time.Microsecond}
	cloudDisk = diskSpec{rate: 1000e6, sync: time.Millisecond}

	narrowLoad = load{partitions: 12, producers: 48, batchRecords: 64}
	wideLoad   = load{partitions: 192, producers: 16, batchRecords: 16} // Java's default batch size
	widestLoad = load{partitions: 768, producers: 4, batchRecords: 16}
)

func TestCeiling(t *testing.T) {
	for _, test := range []struct {
		name   string
		disk   diskSpec
		load   load
		target float64 // bytes per second
	}{
		{"narrow", localDisk, narrowLoad, 1600e6},
		{"wide", localDisk, wideLoad, 850e6},
		{"cloud", cloudDisk, narrowLoad, 850e6},
		{"journaled", localDisk, widestLoad, 700e6},
	} {
		t.Run(test.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := startCluster(t, test.disk, test.load.partitions)
				test.load.start(t, c.Cluster, 0, 1, 2)
				time.Sleep(warmUp)
				rate := slices.Min(c.storeRates(*measured))
				first := c.disks[0]
				t.Logf("modelled: %.0f MB/s stored by the slowest broker, each byte written %.1f times",
					rate/1e6, float64(first.written.Load())/float64(first.stored.Load()))
				if rate < test.target {
					t.Errorf("want at least %.0f MB/s", test.target/1e6)
				}
			})
		})
	}
}

// cluster is brokers on modelled machines.
type cluster struct {
	*nodetest.Cluster
	disks []*disk // one for each start of a broker
}

func startCluster(t *testing.T, spec diskSpec, partitions int) *cluster {
	processors := runtime.GOMAXPROCS(cores)
	memory := debug.SetMemoryLimit(*memoryGiB << 30)
	t.Cleanup(func() {
		runtime.GOMAXPROCS(processors)
		debug.SetMemoryLimit(memory)
	})

	c := &cluster{}
	setup := nodetest.Setup{Configure: func(cfg *node.Config) {
		d := newDisk(spec)
		c.disks = append(c.disks, d)
		cfg.FS = d
		limitLinks(cfg)
	}}
	c.Cluster = nodetest.StartClusterWithSetup(t, brokers, setup, "--flush=always")
	for i := range brokers {
		c.Slow(i, linkDelay)
	}
	c.Broker(0).Create(topic, partitions)
	time.Sleep(time.Second) // for the other brokers to learn the topic
	return c
}

// storeRates returns the bytes per second that each disk stores during the next period. It compares
// the means of the period's halves, because the stored bytes grow in steps.
func (c *cluster) storeRates(period time.Duration) []float64 {
	const samples = 200 // of each half
	rates := make([]float64, len(c.disks))
	half := period / 2
	for _, sign := range []float64{-1, 1} {
		for range samples {
			time.Sleep(half / samples)
			for i, d := range c.disks {
				rates[i] += sign * float64(d.stored.Load()) / samples / half.Seconds()
			}
		}
	}
	return rates
}
