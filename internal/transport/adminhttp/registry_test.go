package adminhttp

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/base/metric"
)

// blockedCollector collects a gauge once its channel is closed.
type blockedCollector struct {
	prometheus.Collector
	disk <-chan struct{}
}

func (c blockedCollector) Collect(out chan<- prometheus.Metric) {
	<-c.disk
	c.Collector.Collect(out)
}

func TestScrapeOmitsCollectorsBlockedByStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalled atomic.Bool
		var calls atomic.Int32
		disk := make(chan struct{})
		registry := NewRegistry(stalled.Load)
		registry.MustRegister(blockedCollector{metric.With(nil).Gauge("collected", "help"), disk})
		metric.With(registry).CounterFunc("free_total", "help", func() float64 { return 1 })
		metric.With(registry).GaugeFunc("blocked", "help", func() float64 {
			calls.Add(1)
			<-disk
			return 1
		})
		scrape := func(want int) {
			t.Helper()
			if got, err := testutil.GatherAndCount(registry); got != want || err != nil {
				t.Errorf("got %d series and error %v, want %d", got, err, want)
			}
		}

		stalled.Store(true)
		scrape(1)
		scrape(1)
		if n := calls.Load(); n != 1 {
			t.Errorf("the blocked gauge was called %d times, want 1", n)
		}

		// With a working disk, a slow collector is awaited.
		stalled.Store(false)
		time.AfterFunc(time.Minute, func() { close(disk) })
		scrape(3)
	})
}
