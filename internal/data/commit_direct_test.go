package data_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// syncHookFS calls beforeSync before each sync of a file, with the bytes written since the last one.
type syncHookFS struct {
	vfs.FS
	beforeSync func(name string, unsynced int64)
}

type syncHookFile struct {
	vfs.File
	fs       *syncHookFS
	name     string
	unsynced atomic.Int64
}

func (h *syncHookFS) Open(name string, flag int) (vfs.File, error) {
	f, err := h.FS.Open(name, flag)
	if err != nil {
		return nil, err
	}
	return &syncHookFile{File: f, fs: h, name: name}, nil
}

func (f *syncHookFile) WriteV(bufs [][]byte, off int64) error {
	for _, b := range bufs {
		f.unsynced.Add(int64(len(b)))
	}
	return f.File.WriteV(bufs, off)
}

func (f *syncHookFile) WriteSync(bufs [][]byte, off int64) error {
	if err := f.WriteV(bufs, off); err != nil {
		return err
	}
	return f.Sync()
}

func (f *syncHookFile) Sync() error {
	if f.fs.beforeSync != nil {
		f.fs.beforeSync(f.name, f.unsynced.Swap(0))
	}
	return f.File.Sync()
}

// commitInCheckpoint runs a checkpoint of logs 0 and 1, and a large commit to log 0 between their syncs.
// If lose is set, the sync of log 0 fails.
func commitInCheckpoint(t *testing.T, lose bool) (r *rig, commitErr, checkpointErr error) {
	fs := &syncHookFS{}
	r = newRig(t, func(cfg *data.Config) {
		fs.FS, cfg.FS, cfg.SegmentBytes = cfg.FS, fs, 1<<20
		data.DirectFrom(cfg, 500)
	})
	r.put(logID(0), "journaled", 1)
	r.put(logID(1), "journaled", 1)
	r.fs.Fail(func(op memfs.Op) error {
		if lose && op.Kind == memfs.OpSync {
			lose = false
			return syscall.EIO
		}
		return nil
	})
	a := &data.Append{Log: logID(0), Version: 1, Batch: r.batch("direct", 100), Err: errors.New("not committed")}
	fs.beforeSync = func(name string, _ int64) {
		if strings.HasSuffix(name, "/1/00000000000000000000.log") {
			fs.beforeSync = nil
			r.commit(a)
		}
	}
	checkpointErr = r.store.Checkpoint()
	return r, a.Err, checkpointErr
}

func TestLargeCommitIsWrittenOnceDuringACheckpoint(t *testing.T) {
	r, commitErr, checkpointErr := commitInCheckpoint(t, false)
	must(t, errors.Join(commitErr, checkpointErr))
	r.fs.Crash()
	r.open()
	if rep := r.store.Report(); rep.JournalRecords != 1 || rep.JournalBytes != 0 {
		t.Errorf("want one journal record without batches: %+v", rep)
	}
	if values, damaged := readAll(t, r.store, logID(0)); len(values) != 101 || len(damaged) > 0 {
		t.Errorf("%d records, damaged %v", len(values), damaged)
	}
}

// A second sync succeeds although the first one lost pages (F21), and so proves nothing.
func TestDirectCommitFailsAfterAFailedCheckpointSync(t *testing.T) {
	r, commitErr, checkpointErr := commitInCheckpoint(t, true)
	if !errors.Is(commitErr, topology.ErrUnavailable) || checkpointErr == nil {
		t.Errorf("commit: %v; checkpoint: %v", commitErr, checkpointErr)
	}
	if !r.store.Repair() {
		t.Fatal("not repaired")
	}
	r.put(logID(0), "direct", 100)
	must(t, r.store.Checkpoint())
	r.fs.Crash()
	r.open()
	if values, damaged := readAll(t, r.store, logID(0)); len(values) != 101 || len(damaged) > 0 {
		t.Errorf("%d records, damaged %v", len(values), damaged)
	}
}

// A commit that is too large for the journal does not wait for a fill of its log, as under repair. The
// power fails at each of their steps in turn.
func TestOversizedCommitDuringAFill(t *testing.T) {
	const gap, large = 10, 4000 // records
	for step, finished := 1, false; !finished; step++ {
		fs := &syncHookFS{}
		r := newRig(t, func(cfg *data.Config) { fs.FS, cfg.FS, cfg.SegmentBytes = cfg.FS, fs, 1<<20 })
		log := logID(0)
		r.store.Commit([]*data.Append{{Log: log, Version: 1, Batch: r.batch("live", 1), Placed: true, Base: gap}})
		missed := r.batch("missed", gap)
		recordbatch.SetPosition(missed, 0, 1)
		oversized := &data.Append{Log: log, Version: 1, Batch: r.batch("large", large), Err: errors.New("not committed")}
		fs.beforeSync = func(name string, _ int64) {
			if strings.HasSuffix(name, "/00000000000000000000.log") {
				fs.beforeSync = nil
				r.store.Commit([]*data.Append{oversized})
			}
		}
		r.fs.CrashAt(step)
		fillErr := r.store.Fill(log, [][]byte{missed})
		if finished = !r.fs.Crashed(); finished {
			must(t, errors.Join(fillErr, oversized.Err))
		}
		fs.beforeSync = nil
		r.fs.Crash()
		r.open()
		values, damaged := readAll(t, r.store, log)
		isLost := values[gap] == "" || fillErr == nil && values[0] == "" || oversized.Err == nil && values[gap+large] == ""
		if isLost || len(damaged) > 0 {
			t.Fatalf("step %d: %d records, damaged %v; fill: %v; commit: %v", step, len(values), damaged, fillErr, oversized.Err)
		}
		if rep := r.store.Report(); rep.JournalBytes > large {
			t.Fatalf("the commit was journaled: %+v", rep)
		}
	}
}

// BenchmarkCommitOnSlowDisk models cloud volumes, whose syncs overlap but share the bandwidth.
func BenchmarkCommitOnSlowDisk(b *testing.B) {
	for _, disk := range []struct {
		name  string
		delay time.Duration
		rate  int64 // bytes per second
	}{{"4ms", 4 * time.Millisecond, 4 << 30}, {"1ms,125MiB", time.Millisecond, 125 << 20}} {
		for _, size := range []int{16 << 10, 256 << 10} {
			b.Run(fmt.Sprintf("%s/12x%dKiB", disk.name, size>>10), func(b *testing.B) {
				var mu sync.Mutex
				var busyUntil time.Time
				fs := &syncHookFS{FS: vfs.OS{}, beforeSync: func(_ string, unsynced int64) {
					mu.Lock()
					done := time.Now().Add(max(0, time.Until(busyUntil)) + time.Duration(unsynced*int64(time.Second)/disk.rate))
					busyUntil = done
					mu.Unlock()
					time.Sleep(time.Until(done) + disk.delay)
				}}
				s, err := data.Open(data.Config{Dir: b.TempDir(), FS: fs, KV: memfs.NewKV(memfs.New(1, 1<<30)), ReserveBytes: 1 << 20})
				must(b, err)
				ctx, stop := context.WithCancel(b.Context())
				done := make(chan error)
				go func() { done <- s.Run(ctx) }()
				round := benchRound(&rig{now: time.Now()}, 12, size)
				b.SetBytes(int64(len(round) * len(round[0].Batch)))
				for b.Loop() {
					s.Commit(round)
					must(b, round[0].Err)
				}
				stop()
				must(b, errors.Join(<-done, s.Close()))
			})
		}
	}
}
