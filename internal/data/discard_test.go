package data_test

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// After a crash at any step of Discard the log lacks only a tail, which can be refilled.
func TestDiscard(t *testing.T) {
	const end = 12
	id := topology.LogID{Topic: uuid.UUID{1}}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, start := range []topology.Offset{0, 2, 3} { // of a segment, of a batch, and within a batch
		for step, done := 1, false; !done; step++ {
			fs := memfs.New(uint64(step), 1<<30)
			cfg := data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 64 << 10, ReserveBytes: 64 << 10, SegmentBytes: 1000}
			s, err := data.Open(cfg)
			check(err)
			write := func(base topology.Offset) {
				var b recordbatch.Builder
				b.Reset(1)
				b.SetCompression(false)
				b.Append(&recordbatch.Record{Value: make([]byte, 300)})
				b.Append(&recordbatch.Record{})
				a := &data.Append{Log: id, Version: 1, Batch: b.Seal(nil), Placed: true, Base: base}
				s.Commit([]*data.Append{a})
				check(a.Err)
			}
			readAll := func() (batches [][]byte) {
				for at := start; at < end; {
					r, _, err := s.ReadTo(id, at, end, 1, nil)
					if err != nil || len(r.Batches) == 0 {
						t.Fatalf("start %d, step %d: read at %d: %+v, %v", start, step, at, r, err)
					}
					batches, at = append(batches, r.Batches[0].Bytes), r.Batches[0].Header.Next()
				}
				return batches
			}
			for i := range topology.Offset(end / 2) {
				write(2 * i)
			}
			s.SetHighWatermark(id, end)
			check(s.SetStart(id, start))
			_, err = s.Discard(id, data.OffsetRange{To: end - 2}) // outdated, and so ignored
			check(err)
			_, err = s.Discard(id, data.OffsetRange{From: end - 1, To: end}) // less than a segment
			check(err)
			batches := readAll()

			fs.CrashAt(step)
			for more := true; more; {
				before := s.Bytes()
				more, err = s.Discard(id, data.OffsetRange{To: end})
				if freed := before - s.Bytes(); freed > cfg.SegmentBytes {
					t.Fatalf("one call deleted %d bytes, more than a segment", freed)
				}
			}
			if done = err == nil && !fs.Crashed(); !done {
				fs.Crash()
				s, err = data.Open(cfg)
				check(err)
			}
			fs.CrashAt(1 << 30)
			if gaps := s.Gaps(id, end); done || len(gaps) > 0 {
				if len(gaps) != 1 || gaps[0].To != end || done && (gaps[0].From != start || s.Bytes() != 0) {
					t.Fatalf("start %d, step %d: gaps %v, %d bytes", start, step, gaps, s.Bytes())
				}
				write(end)
				check(s.Fill(id, batches))
			}
			if !slices.EqualFunc(readAll(), batches, slices.Equal) {
				t.Fatalf("start %d, step %d: the records differ", start, step)
			}
			check(s.Close())
		}
	}
}
