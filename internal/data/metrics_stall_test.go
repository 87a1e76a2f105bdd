package data_test

import (
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

func TestMetricsDoNotWaitForTheDisk(t *testing.T) {
	registry := prometheus.NewRegistry()
	r := newRig(t, func(cfg *data.Config) { cfg.Registerer = registry })
	defer r.close()
	var running sync.WaitGroup
	defer running.Wait()

	// The hook runs under the lock of the file system, so every other disk call waits too.
	held, release := make(chan struct{}), make(chan struct{})
	defer close(release)
	signalHeld := sync.OnceFunc(func() { close(held) })
	r.fs.Fail(func(memfs.Op) error {
		signalHeld()
		<-release
		return nil
	})
	running.Go(func() { r.store.Commit([]*data.Append{{Log: logID(0), Version: 1, Batch: r.batch("a", 1)}}) })
	<-held
	running.Go(func() { r.store.DiskUsage() }) // holds the lock of the reserve

	scraped := make(chan struct{})
	running.Go(func() {
		defer close(scraped)
		if _, err := registry.Gather(); err != nil {
			t.Error(err)
		}
		if usage := r.store.LastDiskUsage(); usage.Free == 0 {
			t.Errorf("usage = %+v, want the last measurement", usage)
		}
	})
	select {
	case <-scraped:
	case <-time.After(time.Minute):
		t.Error("the scrape waits for the disk")
	}
}
