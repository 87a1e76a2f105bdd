package data_test

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// rig is a store on a simulated disk, and the means to restart it. It stands in for replication: it is
// the only replica of the logs that commit and put write. Tests set the high watermark of other logs.
type rig struct {
	t     testing.TB
	fs    *memfs.FS
	kv    *memfs.KV
	cfg   data.Config
	now   time.Time
	store *data.Store
	led   sync.Map // keys are the logs that commit has written
}

func newRig(t testing.TB, edit func(*data.Config)) *rig {
	fsys := memfs.New(1, 1<<30)
	r := &rig{t: t, fs: fsys, kv: memfs.NewKV(fsys), now: time.UnixMilli(1_700_000_000_000)}
	r.cfg = data.Config{
		Dir: "/data", FS: fsys, KV: r.kv, Now: func() time.Time { return r.now },
		SegmentBytes: 4 << 10, IndexInterval: 512, JournalBytes: 64 << 10, ReserveBytes: 64 << 10,
	}
	if edit != nil {
		edit(&r.cfg)
	}
	r.open()
	return r
}

func (r *rig) open() {
	r.t.Helper()
	s, err := data.Open(r.cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	r.store = s
	for _, log := range s.Logs() { // a new generation commits all that its only replica has
		if _, ok := r.led.Load(log); ok {
			s.SetHighWatermark(log, s.Info(log).End)
		}
	}
}

// commit runs a group commit as the only replica of its logs, now and after a restart.
func (r *rig) commit(appends ...*data.Append) {
	for _, a := range appends {
		r.led.Store(a.Log, true)
	}
	commitAlone(r.store, appends...)
}

// commitAlone runs a group commit, and raises the high watermarks past the batches that it stored.
func commitAlone(s *data.Store, appends ...*data.Append) {
	s.Commit(appends)
	for _, a := range appends {
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil && a.Err == nil {
			s.SetHighWatermark(a.Log, h.Next())
		}
	}
}

// close stops cleanly.
func (r *rig) close() {
	r.t.Helper()
	if err := r.store.Close(); err != nil {
		r.t.Fatal(err)
	}
}

var errNoSpace = fmt.Errorf("write: %w", syscall.ENOSPC)

func msTime(ms int64) time.Time { return time.UnixMilli(ms) }

func logID(n int) topology.LogID {
	return topology.LogID{Topic: uuid.UUID{15: byte(n / 8)}, Partition: topology.Partition(n % 8)}
}

// batch is a sealed batch of n records, told apart by tag.
func (r *rig) batch(tag string, n int) []byte {
	var b recordbatch.Builder
	b.SetCompression(false)
	b.Reset(r.now.Add(clockOf(tag)).UnixMilli())
	for i := range n {
		b.Append(&recordbatch.Record{Timestamp: 1, Key: []byte("k"), Value: fmt.Appendf(nil, "%s.%d", tag, i)})
	}
	batch := b.Seal(nil)
	recordbatch.SetAppendTime(batch, r.now.UnixMilli(), 0)
	return batch
}

// clockOf is how far the clock of who made a batch is off: that of the leader, or one a day behind or ahead. docs/internals/storage.md: it means
// nothing to a log, which goes by the append time.
func clockOf(tag string) time.Duration {
	sum := 0
	for _, c := range []byte(tag) {
		sum += int(c)
	}
	return time.Duration(sum%3-1) * 24 * time.Hour
}

// put appends one batch and wants it to succeed.
func (r *rig) put(log topology.LogID, tag string, n int) topology.Offset {
	r.t.Helper()
	a := &data.Append{Log: log, Version: 1, Batch: r.batch(tag, n)}
	r.commit(a)
	if a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return a.Base
}

// putUncommitted is put without raising the high watermark, so the batch can be truncated.
func (r *rig) putUncommitted(log topology.LogID, tag string, n int) topology.Offset {
	r.t.Helper()
	a := &data.Append{Log: log, Version: 1, Batch: r.batch(tag, n)}
	r.store.Commit([]*data.Append{a})
	if a.Err != nil {
		r.t.Fatal(a.Err)
	}
	return a.Base
}

// readAll reads a log from its start to its end.
func readAll(t testing.TB, s *data.Store, log topology.LogID) (values map[topology.Offset]string, damaged []data.OffsetRange) {
	t.Helper()
	values, damaged, _ = readHeld(t, s, log)
	return values, damaged
}

// readHeld is the same with the gaps.
func readHeld(t testing.TB, s *data.Store, log topology.LogID) (values map[topology.Offset]string, damaged, missing []data.OffsetRange) {
	t.Helper()
	values = map[topology.Offset]string{}
	info := s.Info(log)
	var buf []byte
	var dec recordbatch.Decoder
	for at := info.Start; at < info.End; {
		res, b, err := s.ReadTo(log, at, info.End, 1000, buf)
		buf = b
		if err != nil {
			t.Fatalf("read %s at %d: %v", log, at, err)
		}
		if res.Next <= at {
			t.Fatalf("read %s at %d of %+v: does not go on", log, at, info)
		}
		for _, c := range res.Batches {
			records, err := dec.Decode(c.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			for _, rec := range records {
				if old, twice := values[rec.Offset]; twice && rec.Offset >= at {
					t.Fatalf("%s: offset %d twice: %s and %s", log, rec.Offset, old, rec.Value)
				}
				values[rec.Offset] = string(rec.Value)
			}
		}
		damaged = append(damaged, res.Damaged...)
		missing = append(missing, res.Missing...)
		at = res.Next
	}
	return values, damaged, missing
}

func TestAppendReadReopen(t *testing.T) {
	for _, flush := range []data.FlushPolicy{data.FlushAlways, data.FlushInterval} {
		t.Run(flush.String(), func(t *testing.T) {
			r := newRig(t, func(cfg *data.Config) { cfg.Flush = flush })
			want := map[topology.LogID]map[topology.Offset]string{}
			for i := range 300 {
				log := logID(i % 3)
				base := r.put(log, fmt.Sprintf("v%d", i), 1+i%4)
				if want[log] == nil {
					want[log] = map[topology.Offset]string{}
				}
				for k := range 1 + i%4 {
					want[log][base+topology.Offset(k)] = fmt.Sprintf("v%d.%d", i, k)
				}
			}
			check := func(when string) {
				t.Helper()
				for log, values := range want {
					got, damaged := readAll(t, r.store, log)
					if len(damaged) > 0 {
						t.Fatalf("%s: damaged %v", when, damaged)
					}
					if fmt.Sprint(got) != fmt.Sprint(values) {
						t.Fatalf("%s: %s:\n got %v\nwant %v", when, log, got, values)
					}
				}
			}
			check("after appending")
			r.close()
			r.open()
			if !r.store.Report().Clean {
				t.Error("not clean after Close")
			}
			check("after a clean stop")
			r.fs.Kill()
			r.open()
			check("after SIGKILL")
			if n := r.store.Info(logID(0)).Segments; n < 2 {
				t.Errorf("%d segments, want several", n)
			}
			if err := r.store.Checkpoint(); err != nil {
				t.Fatal(err)
			}
			r.fs.Crash()
			r.open()
			check("after a power cut")
		})
	}
}

func TestReadErrors(t *testing.T) {
	r := newRig(t, nil)
	r.put(logID(0), "a", 10)
	for _, from := range []topology.Offset{-1, 11} {
		_, _, err := r.store.Read(logID(0), from, 100, nil)
		var out *data.OutOfRange
		if !errors.As(err, &out) || out.Start != 0 || out.End != 10 {
			t.Errorf("read at %d: %v", from, err)
		}
	}
	res, _, err := r.store.Read(logID(0), 10, 100, nil)
	if err != nil || len(res.Batches) > 0 || res.Next != 10 {
		t.Errorf("read at the end: %+v, %v", res, err)
	}
	res, _, err = r.store.Read(logID(0), 7, 1, nil)
	if err != nil || len(res.Batches) != 1 || res.Batches[0].Header.BaseOffset != 0 || res.Next != 10 {
		t.Errorf("read within a chunk: %+v, %v", res, err)
	}
	if _, _, err := r.store.Read(logID(7), 1, 100, nil); err == nil {
		t.Error("no error for an offset of a log never written")
	}
}
