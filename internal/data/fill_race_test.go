package data_test

import (
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Rounds, fills, high watermarks, checkpoints and readers at the same time: in the end all is there, and readers never saw
// anything else than batches and gaps in order.
func TestConcurrentFill(t *testing.T) {
	r := newRig(t, func(cfg *data.Config) { cfg.SegmentBytes = 2000 })
	log := logID(1)
	const rounds = 150
	placed := make(chan topology.Offset, rounds)
	stop := make(chan struct{})
	var work, watch sync.WaitGroup
	work.Go(func() { // each leaves a gap of 10
		defer close(placed)
		for i := range topology.Offset(rounds) {
			a := &data.Append{Log: log, Version: 1, Placed: true, Base: 20*i + 10, Batch: r.batch("placed", 10)}
			r.store.Commit([]*data.Append{a})
			if a.Err != nil {
				t.Error(a.Err)
			}
			r.store.SetHighWatermark(log, 20*i)
			placed <- a.Base
		}
	})
	for range 2 {
		work.Go(func() {
			for base := range placed {
				if err := r.store.Fill(log, [][]byte{r.at(base-10, 1, "filled", 4), r.at(base-6, 1, "filled", 6)}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	watch.Go(func() {
		for at := topology.Offset(0); ; {
			select {
			case <-stop:
				return
			default:
			}
			res, _, err := r.store.Read(log, at, 3000, nil)
			if err != nil || len(res.Damaged) > 0 {
				t.Errorf("read at %d: %+v, %v", at, res, err)
				return
			}
			next := at
			for _, m := range res.Missing {
				if m.From != next {
					t.Errorf("read at %d: %+v", at, res)
				}
				next = m.To
			}
			for _, c := range res.Batches {
				if c.Header.BaseOffset > next {
					t.Errorf("read at %d: chunk at %d, want %d", at, c.Header.BaseOffset, next)
				}
				next = c.Header.Next()
			}
			if at = res.Next; at >= 20*(rounds-1) {
				at = 0
			}
			r.store.Gaps(log, at)
			r.store.Info(log)
			r.store.Spans(log)
		}
	})
	watch.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				if err := r.store.Checkpoint(); err != nil {
					t.Error(err)
				}
			}
		}
	})
	work.Wait()
	close(stop)
	watch.Wait()
	r.restarts(func(when string) {
		t.Helper()
		if gaps := r.store.Gaps(log, 0); gaps != nil {
			t.Errorf("%s: gaps %v", when, gaps)
		}
		if values, damaged := readAll(t, r.store, log); len(values) != 20*rounds || len(damaged) > 0 {
			t.Errorf("%s: %d records, damaged %v", when, len(values), damaged)
		}
	})
}
