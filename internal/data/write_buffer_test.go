package data_test

import (
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

const crowdedLogs = 4

// crowdedRig returns a store with one record in each of more logs than it can keep open.
func crowdedRig(t *testing.T, flush data.FlushPolicy) *rig {
	r := newRig(t, func(c *data.Config) {
		c.Flush, c.MaxOpenFiles, c.IndexInterval, c.SegmentBytes = flush, 1, 4<<10, 16<<10
	})
	r.putEach(0, 1)
	r.put(logID(crowdedLogs), "takes the only open file", 1)
	return r
}

// putEach appends the records with offsets [from, to) to each log in turn.
func (r *rig) putEach(from, to int) {
	for offset := from; offset < to; offset++ {
		for log := range crowdedLogs {
			r.put(logID(log), fmt.Sprint(log, "/", offset), 1)
		}
	}
}

// wantEach checks that each log holds exactly the first n records of putEach.
func (r *rig) wantEach(n int) {
	r.t.Helper()
	for log := range crowdedLogs {
		values, damaged := readAll(r.t, r.store, logID(log))
		if len(values) != n || len(damaged) > 0 {
			r.t.Fatalf("log %d has %d records, want %d; damaged: %v", log, len(values), n, damaged)
		}
		for offset, value := range values {
			if want := fmt.Sprintf("%d/%d.0", log, offset); value != want {
				r.t.Fatalf("read %q, want %q", value, want)
			}
		}
	}
}

func isSegmentWrite(op memfs.Op) bool {
	return op.Kind == memfs.OpWrite && strings.HasSuffix(op.Name, ".log")
}

func TestSmallAppendsShareOneSegmentWrite(t *testing.T) {
	r := crowdedRig(t, data.FlushAlways)
	writes := 0
	r.fs.Fail(func(op memfs.Op) error {
		if isSegmentWrite(op) {
			writes++
		}
		return nil
	})
	r.putEach(1, 20)
	r.wantEach(20)
	must(t, r.store.Checkpoint())
	if writes != crowdedLogs {
		t.Errorf("%d segment writes, want %d", writes, crowdedLogs)
	}
	r.fs.Crash()
	r.open()
	r.wantEach(20)
}

func TestAppendsToClosedFilesSurviveKill(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		t.Run(flush.String(), func(t *testing.T) {
			r := crowdedRig(t, flush)
			r.putEach(1, 20)
			r.fs.Kill()
			r.open()
			r.wantEach(20)
		})
	}
}

func TestWriteBufferSurvivesFailedWrite(t *testing.T) {
	r := crowdedRig(t, data.FlushAlways)
	r.putEach(1, 20)
	r.fs.Fail(func(op memfs.Op) error {
		if isSegmentWrite(op) {
			return syscall.EIO
		}
		return nil
	})
	if r.store.Checkpoint() == nil {
		t.Fatal("the checkpoint succeeded without writing")
	}
	r.wantEach(20)
	r.fs.Fail(nil)
	if !r.store.Repair() {
		t.Fatal("repair failed")
	}
	r.putEach(20, 30)
	must(t, r.store.Checkpoint())
	r.fs.Crash()
	r.open()
	r.wantEach(30)
}

func TestWriteBufferWithConcurrentCheckpointsAndReads(t *testing.T) {
	r := crowdedRig(t, data.FlushAlways)
	const records = 400
	for offset := 1; offset < records; offset++ {
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := r.store.Checkpoint(); err != nil {
				t.Error(err)
			}
		})
		wg.Go(func() {
			res, _, err := r.store.Read(logID(offset%crowdedLogs), topology.Offset(offset-1), 1000, nil)
			if err != nil || len(res.Batches) == 0 || len(res.Damaged) > 0 {
				t.Errorf("read at %d: %+v, %v", offset-1, res, err)
			}
		})
		r.putEach(offset, offset+1)
		wg.Wait()
	}
	r.fs.Crash()
	r.open()
	r.wantEach(records)
}
