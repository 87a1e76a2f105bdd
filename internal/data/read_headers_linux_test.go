package data_test

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// headers returns the offset after the result of ReadHeaders, or from if it is empty.
func (r *pinRig) headers(from topology.Offset, maxBytes int, clientVerifies bool) topology.Offset {
	batches := r.store.ReadHeaders(logID(0), data.HeaderRead{
		From: from, MaxBytes: maxBytes, ClientVerifies: clientVerifies,
		Accept: func(h recordbatch.Header) bool { return h.BaseOffset != 30 },
	})
	if len(batches) == 0 {
		return from
	}
	return batches[len(batches)-1].Header.Next()
}

func (r *pinRig) segmentPath() string {
	return fmt.Sprintf("%s/logs/%s/0/%020d.log", r.cfg.Dir, logID(0).Topic, 0)
}

// flip changes a byte of the batch at an offset, and returns a function that restores it.
func (r *pinRig) flip(offset, at int) (restore func()) {
	stored, err := os.ReadFile(r.segmentPath())
	r.require(err)
	changed := bytes.Clone(stored)
	changed[len(stored)/40*offset+at] ^= 1
	r.require(os.WriteFile(r.segmentPath(), changed, 0o600))
	return func() { r.require(os.WriteFile(r.segmentPath(), stored, 0o600)) }
}

func TestReadHeadersChecksWhatTheChecksumOmits(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	if limited, accepted := r.headers(3, 150_000, true), r.headers(3, 8<<20, true); limited != 6 || accepted != 30 {
		t.Errorf("the results end at %d and %d, want 6 and 30", limited, accepted)
	}
	for field, at := range map[string]int{"offset": 7, "length": 8, "version": 15, "magic": 16} {
		restore := r.flip(10, at)
		if got := r.headers(3, 8<<20, true); got != 10 {
			t.Errorf("with a wrong %s at offset 10, the result ends at %d", field, got)
		}
		restore()
	}
	r.flip(10, 100)
	r.read(10)
	if got := r.headers(20, 8<<20, true); got != 20 {
		t.Errorf("a log with known damage yields unverified batches up to %d", got)
	}
}

func TestReadHeadersTrustsOnlyRecentVerification(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	now := time.Now().Add(time.Hour)
	r.close()
	r.cfg.Now = func() time.Time { return now }
	r.open()
	want := func(what string, from, to topology.Offset) {
		t.Helper()
		if got := r.headers(from, 8<<20, false); got != to {
			t.Errorf("%s: the result from %d ends at %d, want %d", what, from, got, to)
		}
	}
	want("unread", 5, 5)
	r.read(5)
	r.read(6)
	r.read(8)
	want("verified", 5, 7)
	want("before the verified batches", 4, 4)
	now = now.Add(time.Minute)
	want("a minute later", 5, 5)
	r.read(5)
	want("verified again", 5, 6)
	r.require(os.Chtimes(r.segmentPath(), now, now.Add(time.Second)))
	want("modified", 5, 5)
}

func TestScrubReportsDamage(t *testing.T) {
	t.Parallel()
	r := newPinRig(t)
	r.flip(10, 100)
	r.flip(39, 7)
	r.put(logID(0), "unflushed", 1)
	var found []data.OffsetRange
	for at := topology.Offset(0); at < 41; {
		res, err := r.store.Scrub(logID(0), at, 300_000)
		if r.require(err); res.Next <= at {
			t.Fatalf("stopped at %d", at)
		}
		at, found = res.Next, append(found, res.Damaged...)
	}
	want := []data.OffsetRange{{From: 10, To: 11}, {From: 39, To: 40}}
	if gaps := r.store.Gaps(logID(0), 41); !slices.Equal(found, want) || !slices.Equal(gaps, want) {
		t.Errorf("found %v, and the log lacks %v", found, gaps)
	}
	r.require(os.Rename(r.segmentPath(), r.segmentPath()+".moved"))
	if _, err := r.store.Scrub(logID(0), 0, 1); err == nil {
		t.Error("a missing file passes while it is open")
	}
}
