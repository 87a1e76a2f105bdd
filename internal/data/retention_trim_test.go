package data_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// trimRig holds 100 equal batches of one record, a minute apart, in one active segment.
type trimRig struct {
	*rig
	policy    data.Policy
	batchSize int64
}

var trimValue = strings.Repeat("x", 600)

func newTrimRig(t *testing.T, edit func(*data.Config)) *trimRig { return newTrimRigAt(t, 100, edit) }

// newTrimRigAt returns a rig with a log of 100 batches and the given high watermark.
func newTrimRigAt(t *testing.T, hw topology.Offset, edit func(*data.Config)) *trimRig {
	r := &trimRig{}
	r.rig = newRig(t, func(cfg *data.Config) {
		cfg.SegmentBytes = 1 << 20
		cfg.Policy = func(uuid.UUID) (data.Policy, bool) { return r.policy, true }
		if edit != nil {
			edit(cfg)
		}
	})
	for offset := range topology.Offset(100) {
		r.now = r.now.Add(time.Minute)
		if offset < hw {
			r.put(logID(0), trimValue, 1)
		} else {
			r.putUncommitted(logID(0), trimValue, 1)
		}
	}
	r.batchSize = r.store.Bytes() / 100
	return r
}

func (r *trimRig) path(ext string) string {
	return fmt.Sprintf("/data/logs/%s/0/%020d%s", logID(0).Topic, 0, ext)
}

// retain runs retention and requires exactly the records [start, end) to be readable and to use space.
func (r *trimRig) retain(start, end topology.Offset) {
	r.t.Helper()
	r.store.Retain()
	info, size := r.store.Info(logID(0)), int64(end-start)*r.batchSize
	if info.Start != start || info.End != end || info.Bytes != size || r.store.Bytes() != size {
		r.t.Fatalf("log is %+v in a store of %d bytes, want [%d,%d) in %d bytes", info, r.store.Bytes(), start, end, size)
	}
	values, damaged := readAll(r.t, r.store, logID(0))
	if damaged = append(damaged, r.store.Damaged(logID(0))...); len(values) != int(end-start) || len(damaged) > 0 {
		r.t.Fatalf("read %d records, want %d; damaged: %v", len(values), end-start, damaged)
	}
	if at, err := r.store.OffsetForTime(logID(0), time.UnixMilli(0)); at != start || err != nil {
		r.t.Fatalf("earliest offset by time is %d (%v), want %d", at, err, start)
	}
}

func TestTrimBySize(t *testing.T) {
	r := newTrimRig(t, nil)
	r.policy.RetentionBytes = 90 * r.batchSize
	r.retain(0, 100) // within a quarter of the limit
	r.policy.RetentionBytes = 10 * r.batchSize
	r.fs.SetForeign(1 << 30)
	r.retain(90, 100)
	r.fs.SetForeign(0)

	r.close()
	if err := r.fs.Remove(r.path(".index")); err != nil {
		t.Fatal(err)
	}
	r.open()
	r.retain(90, 100)
	r.policy.RetentionBytes = 1
	r.retain(99, 100)
	r.put(logID(0), trimValue, 1)
	r.retain(100, 101)
}

func TestTrimByAge(t *testing.T) {
	r := newTrimRig(t, nil)
	r.policy.RetentionAge = 20 * time.Minute
	r.retain(79, 100)
	r.now = r.now.Add(4 * time.Minute)
	r.retain(79, 100)
	r.now = r.now.Add(2 * time.Minute)
	r.retain(85, 100)
	if err := r.store.DropTopic(logID(0).Topic); err != nil || r.store.Bytes() != 0 {
		t.Errorf("%d bytes remain after dropping the topic (%v)", r.store.Bytes(), err)
	}
}

func TestTrimOnFollower(t *testing.T) {
	r := newTrimRig(t, func(cfg *data.Config) { cfg.Retains = func(topology.LogID) bool { return false } })
	r.policy.RetentionBytes = 1
	r.retain(0, 100)
	if err := r.store.SetStart(logID(0), 70); err != nil {
		t.Fatal(err)
	}
	r.retain(70, 100)
}

// Snapshots of internal logs and DeleteRecords move the start of logs that have no retention limit.
func TestSpaceBelowTheStartIsFreedWithoutLimits(t *testing.T) {
	r := newTrimRig(t, nil)
	if err := r.store.SetStart(logID(0), 70); err != nil {
		t.Fatal(err)
	}
	r.retain(70, 100)
}

func TestTrimStopsAtWatermarkAndHook(t *testing.T) {
	r := newTrimRigAt(t, 40, func(cfg *data.Config) {
		cfg.BeforeRetain = func(topology.LogID, topology.Offset) topology.Offset { return 60 }
	})
	r.policy.RetentionBytes = 1
	r.retain(39, 100) // the uncommitted batches do not count toward the limit
	r.store.SetHighWatermark(logID(0), 100)
	r.retain(60, 100)
}

func TestTrimPowerCutAtEachStep(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		for step, interrupted := 1, true; interrupted; step++ {
			r := newTrimRig(t, func(cfg *data.Config) { cfg.Flush = flush })
			if flush == data.FlushInterval {
				if err := r.fs.SyncAll("/data"); err != nil {
					t.Fatal(err)
				}
			}
			r.policy.RetentionBytes = 10 * r.batchSize
			r.fs.CrashAt(step)
			r.store.Retain()
			if interrupted = r.fs.Crashed(); interrupted {
				r.fs.Crash()
			} else {
				r.fs.Kill() // keeps the whole hole
			}
			r.open()
			r.retain(90, 100)
		}
	}
}

func TestTrimWithoutHolePunching(t *testing.T) {
	r := newTrimRig(t, nil)
	attempts := 0
	r.fs.Fail(func(op memfs.Op) error {
		if op.Kind != memfs.OpDiscard {
			return nil
		}
		attempts++
		return syscall.EOPNOTSUPP
	})
	r.policy.RetentionBytes = 10 * r.batchSize
	r.store.Retain()
	r.store.Retain()
	if info := r.store.Info(logID(0)); info.Start != 90 || info.Bytes != 100*r.batchSize || attempts != 1 {
		t.Errorf("log is %+v after %d attempts", info, attempts)
	}
}

// The retained records are found behind the hole even without the database and with a torn tail.
func TestTrimThenLoseDatabase(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		r := newTrimRig(t, func(cfg *data.Config) { cfg.Flush = flush })
		r.policy.RetentionBytes = 10 * r.batchSize
		r.retain(90, 100)
		r.close()
		f, err := r.fs.Open(r.path(".log"), os.O_RDWR)
		if err == nil {
			err = errors.Join(f.WriteV([][]byte{[]byte("torn")}, 100*r.batchSize), f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
		r.cfg.KV = memfs.NewKV(r.fs)
		r.open()
		r.retain(90, 100)
	}
}
