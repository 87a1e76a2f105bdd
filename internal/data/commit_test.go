package data_test

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// TestManySmallBatchesFitIntoASmallJournal: a follower that catches up is given thousands of small batches of one log at once.
// They share an entry of the journal, so they are not rejected on a small disk, where they would be rejected for ever.
func TestManySmallBatchesFitIntoASmallJournal(t *testing.T) {
	fs := memfs.New(1, 64<<20)
	now := func() time.Time { return time.UnixMilli(1_700_000_000_000) }
	cfg := data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 64 << 10, ReserveBytes: 64 << 10, Now: now}
	s, err := data.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	log := topology.LogID{Topic: topology.TopicsTopic.ID}
	var b recordbatch.Builder
	b.SetCompression(false)
	const n = 3000
	round := make([]*data.Append, n)
	for i := range round {
		b.Reset(1_700_000_000_000)
		b.Append(&recordbatch.Record{Timestamp: 1, Value: []byte("x")})
		round[i] = &data.Append{Log: log, Version: 1, Batch: b.Seal(nil)}
	}
	s.Commit(round)
	for i, a := range round {
		if a.Err != nil {
			t.Fatalf("chunk %d: %v", i, a.Err)
		}
	}
	fs.Crash()
	s, err = data.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if end := s.Info(log).End; end != n {
		t.Errorf("the log ends at %d after a power cut, want %d", end, n)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
