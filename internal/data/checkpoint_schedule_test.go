package data_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// The syncs of a checkpoint delay commits, so a busy store takes few. It catches up once it is idle.
func TestBusyStoreTakesFewCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, func(c *data.Config) { c.JournalBytes, c.SegmentBytes = 1<<20, 1<<20 })
		var syncs atomic.Int64
		r.fs.Fail(func(op memfs.Op) error {
			if op.Kind == memfs.OpSync && strings.HasSuffix(op.Name, ".log") {
				syncs.Add(1)
			}
			return nil
		})
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go r.store.Run(ctx)
		for range 50 * 40 {
			r.put(logID(0), "a", 1)
			time.Sleep(20 * time.Millisecond)
		}
		if n := syncs.Load(); n != 1 {
			t.Errorf("%d checkpoints in 40 busy seconds, want 1", n)
		}
		time.Sleep(6 * time.Second)
		if n := syncs.Load(); n != 2 {
			t.Errorf("%d checkpoints after 6 idle seconds, want 2", n)
		}
	})
}
