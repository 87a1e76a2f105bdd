package data_test

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// useCores lets commits start that many copiers until the test ends, which must not be parallel.
func useCores(t *testing.T, n int) {
	previous := runtime.GOMAXPROCS(n)
	t.Cleanup(func() { runtime.GOMAXPROCS(previous) })
}

// slowCopyFS makes each write to a segment take a second.
type slowCopyFS struct{ vfs.FS }

type slowCopyFile struct{ vfs.File }

func (s slowCopyFS) Open(name string, flag int) (vfs.File, error) {
	f, err := s.FS.Open(name, flag)
	if err != nil || !strings.HasSuffix(name, ".log") {
		return f, err
	}
	return slowCopyFile{f}, nil
}

func (f slowCopyFile) WriteV(bufs [][]byte, off int64) error {
	time.Sleep(time.Second)
	return f.File.WriteV(bufs, off)
}

func TestLargeCommitWritesItsPartsInParallel(t *testing.T) {
	const logs = 8
	useCores(t, logs)
	for name, test := range map[string]struct {
		flush   data.FlushPolicy
		records int
		want    time.Duration
	}{
		"small":          {data.FlushAlways, 1, logs * time.Second},
		"journaled":      {data.FlushAlways, 30, 4 * time.Second},
		"direct":         {data.FlushAlways, 100, time.Second},
		"without a sync": {data.FlushInterval, 200, time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, func(cfg *data.Config) {
				cfg.FS = slowCopyFS{cfg.FS}
				cfg.Flush = test.flush
				data.DirectFrom(cfg, 4000)
			})
			var appends []*data.Append
			for i := range logs {
				appends = append(appends, &data.Append{Log: logID(i), Version: 1, Batch: r.batch("part", test.records)})
			}
			began := time.Now()
			r.commit(appends...)
			for _, a := range appends {
				must(t, a.Err)
			}
			if took := time.Since(began); took != test.want {
				t.Errorf("%s: parts of %d bytes took %v, want %v", name, len(appends[0].Batch), took, test.want)
			}
		})
	}
}

func TestLargeCommitRejectsOnlyItsCorruptBatch(t *testing.T) {
	useCores(t, 4)
	r := newRig(t, func(cfg *data.Config) { data.DirectFrom(cfg, 100) })
	var appends []*data.Append
	for i := range 12 {
		appends = append(appends, &data.Append{Log: logID(i % 3), Version: 1, Batch: r.batch("batch", 5)})
	}
	corrupt := appends[7]
	corrupt.Batch[len(corrupt.Batch)-1]++
	r.commit(appends...)
	for i, a := range appends {
		if a == corrupt && !errors.Is(a.Err, recordbatch.ErrCorrupt) || a != corrupt && a.Err != nil {
			t.Errorf("batch %d: %v", i, a.Err)
		}
	}
	if values, _ := readAll(t, r.store, corrupt.Log); len(values) != 15 {
		t.Errorf("the log of the corrupt batch has %d records, want 15", len(values))
	}
}

// partFault fails steps of the disk in one log, or in the journal.
type partFault struct {
	kind    memfs.Kind
	err     error
	skip    int  // steps of that kind that succeed first
	lasts   bool // truncations fail too, so the written bytes stay
	journal bool
}

func (f partFault) String() string {
	return fmt.Sprintf("%s %d fails with %v (lasts: %t, journal: %t)", f.kind, f.skip+1, f.err, f.lasts, f.journal)
}

// commitWithFault commits a few batches to every log, and checks the outcome of each part.
func (s *sim) commitWithFault(fault partFault) {
	bad := s.someLog()
	path := fmt.Sprintf("/logs/%s/%d/", bad.Topic, bad.Partition)
	if fault.journal {
		path = "/journal/"
	}
	s.note("-- in %s, %s", path, fault)
	struck := false // guarded by the lock of s.fs
	s.fs.Fail(func(op memfs.Op) error {
		if !strings.Contains(op.Name+"/", path) {
			return nil
		}
		if struck && fault.lasts && op.Kind == memfs.OpTruncate {
			return syscall.EIO
		}
		if op.Kind != fault.kind || struck {
			return nil
		}
		struck = fault.skip == 0
		fault.skip--
		if !struck {
			return nil
		}
		return fault.err
	})

	var logs []topology.LogID
	for _, topic := range s.topics {
		for p := range topology.Partition(2) {
			for range 1 + s.rng.IntN(4) {
				logs = append(logs, topology.LogID{Topic: topic, Partition: p})
			}
		}
	}
	s.faults = 1 // the outcomes are checked below
	appends := s.commitTo(logs)
	s.faults = 0
	s.fs.Fail(nil)

	for _, a := range appends {
		isUnknown := errors.Is(a.Err, topology.ErrOutcomeUnknown)
		var isRight bool
		switch {
		case s.fs.Crashed():
			isRight = true // verify finds out
		case struck && fault.journal:
			isRight = isUnknown
		case struck && a.Log == bad:
			isRight = a.Err != nil && !isUnknown
		default:
			isRight = a.Err == nil
		}
		if !isRight {
			s.fatalf("%s has the wrong outcome: %v", a.Log, a.Err)
		}
	}
}

// TestFaultInAParallelCommit fails a write or sync of one part while workers write the others, and
// then cuts the power, sometimes within the commit. Only that part is rejected, and it never appears.
// The others survive (P5, F21). The order of the workers' steps is not seeded.
func TestFaultInAParallelCommit(t *testing.T) {
	integration.Simulation(t)
	useCores(t, 4)
	faults := []partFault{
		{kind: memfs.OpWrite, err: syscall.EIO},
		{kind: memfs.OpWrite, err: syscall.EIO, skip: 1},
		{kind: memfs.OpWrite, err: syscall.EIO, skip: 1, lasts: true},
		{kind: memfs.OpWrite, err: syscall.ENOSPC},
		{kind: memfs.OpWrite, err: syscall.ENOSPC, skip: 1, lasts: true},
		{kind: memfs.OpSync, err: syscall.EIO},
		{kind: memfs.OpSyncDir, err: syscall.EIO},
		{kind: memfs.OpSync, err: syscall.EIO, journal: true},
	}
	runSeeds(t, 60, func(t *testing.T, seed uint64) {
		s := newSim(t, seed, data.FlushAlways)
		data.ParallelCommits(&s.cfg)
		data.DirectFrom(&s.cfg, []int64{400, 6000}[seed%2]) // the second journals most commits
		s.open()
		for _, fault := range faults {
			s.settle()
			s.commit()
			s.checkpoint() // or one could meet the fault instead of the commit
			if s.rng.IntN(4) == 0 {
				s.fs.CrashAt(1 + s.rng.IntN(30))
			}
			s.commitWithFault(fault)
			if !s.fs.Crashed() && s.rng.IntN(2) == 0 {
				s.fs.CrashAt(1 << 30)
				if !s.store.Repair() {
					s.fatalf("not repaired though nothing fails any more")
				}
				s.commit()
			}
			s.restart()
			s.open()
			s.settle()
			s.verify()
		}
	})
}

// settle reopens the store until no crash is due.
func (s *sim) settle() {
	for s.fs.Crashed() {
		s.restart()
		s.open()
	}
	s.fs.CrashAt(1 << 30)
}
