//go:build cluster

package archivebench

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
)

// BenchmarkReplaceDisk measures the time from a broker's start on an empty disk until it has all local
// records and leads again. The local window is 96 MiB. The history is 128 MiB, and then ten times that.
// Each figure is the median of one replacement of each broker.
func BenchmarkReplaceDisk(b *testing.B) {
	const partitions, window, history = 3, 96 * mib, 128 * mib
	c := startCluster(b, storeEnv(storetest.StartSeaweedFS(b), "replace"), map[string]string{"SKEIN_LOCAL_RETENTION_BYTES": fmt.Sprint(window / partitions)})
	c.Broker(0).CreateTopic(b, "t", partitions, "")
	var medians []float64
	written := 0
	for _, factor := range []int{1, 10} {
		evicted, added := c.metric("skein_archive_evicted_offsets_total"), factor*history-written
		c.produce(c.client(), "t", partitions, added/recordBytes, 0)
		c.await("the records beyond the window are evicted", func() bool {
			return (c.metric("skein_archive_evicted_offsets_total")-evicted)*recordBytes >= float64(added+min(written, window)-window*9/8)
		})
		written += added
		var seconds, sizes []float64
		for i := range c.Size() {
			c.WaitWhole(b, timeout)
			c.Kill(i)
			c.Wipe(b, i)
			c.WaitServing(b, timeout)
			began := time.Now()
			must(b, c.Start(b, i).WaitReady(timeout))
			c.WaitWhole(b, timeout)
			seconds, sizes = append(seconds, time.Since(began).Seconds()), append(sizes, segmentBytes(c.Dirs[i]))
		}
		medians = append(medians, median(seconds))
		b.ReportMetric(median(seconds), fmt.Sprintf("s-%dx", factor))
		b.ReportMetric(median(sizes)/mib, fmt.Sprintf("copied-MiB-%dx", factor))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(medians[1]/medians[0], "ratio")
}

func median(values []float64) float64 { return slices.Sorted(slices.Values(values))[len(values)/2] }

func segmentBytes(dir string) (sum float64) {
	_ = filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error { // files come and go
		if err == nil && filepath.Ext(path) == ".log" {
			sum += float64(info.Size())
		}
		return nil
	})
	return sum
}
