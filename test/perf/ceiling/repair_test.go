//go:build cluster

package ceiling

import (
	"flag"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

var restartLoad = flag.Float64("restart-load", 200, "MB/s that producers write while a broker restarts")

// With the default settings, repair takes time in proportion to the absence, and producers keep their rate.
func TestRepairKeepsUp(t *testing.T) {
	const (
		absence = 2 * time.Second
		rampUp  = 2500 * time.Millisecond // the broker starts, and measures its write rate
		missing = "skein_repair_missing_records"
	)
	nodetest.Bubble(t, func(t *testing.T) {
		rate := *restartLoad * 1e6
		paced := load{partitions: 12, producers: 8, batchRecords: 512}
		requestBytes := paced.partitions / brokers * paced.batchRecords * recordBytes
		paced.interval = transferTime(2*paced.producers*requestBytes, rate)
		c := startCluster(t, localDisk, paced.partitions)
		paced.start(t, c.Cluster, 0, 1)
		time.Sleep(paced.interval + warmUp) // the producers choose their partitions before any move
		c.Stop(2)
		time.Sleep(absence)

		began, storedBefore := time.Now(), c.disks[0].stored.Load()
		c.Start(2)
		returned := c.Broker(2)
		nodetest.Await(t, "repair to begin", func() bool { return returned.Metric(missing) > 0 })
		for returned.Metric(missing) != 0 && time.Since(began) < 2*absence+rampUp {
			time.Sleep(100 * time.Millisecond)
		}
		took := time.Since(began)
		live := float64(c.disks[0].stored.Load()-storedBefore) / took.Seconds()
		t.Logf("modelled: %.0f MB repaired in %.1f s, beside %.0f MB/s of writes",
			returned.Metric("skein_repair_bytes_total")/1e6, took.Seconds(), live/1e6)
		if left := returned.Metric(missing); left != 0 {
			t.Errorf("%.0f records are still missing", left)
		}
		if live < 0.95*rate {
			t.Errorf("producers wrote less than their %.0f MB/s", rate/1e6)
		}
	})
}
