package data_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// A segment that grows by fills has an index on disk, and its ranges have exact sizes.
func TestFilledSegmentIsIndexed(t *testing.T) {
	dir := t.TempDir()
	s, err := data.Open(data.Config{
		Dir: dir, KV: memfs.NewKV(memfs.New(1, 1<<30)), JournalBytes: 64 << 10, ReserveBytes: 64 << 10, IndexInterval: 1000,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	id := topology.LogID{Topic: uuid.UUID{1}}
	var batchBytes int64
	for _, offset := range []topology.Offset{9, 0, 1, 2, 3, 4, 5} {
		var b recordbatch.Builder
		b.Reset(1)
		b.SetCompression(false)
		b.Append(&recordbatch.Record{Value: make([]byte, 2000)})
		batch := b.Seal(nil)
		batchBytes = int64(len(batch))
		recordbatch.SetPosition(batch, offset, 1)
		if err := s.FillFrom(id, [][]byte{batch}, topology.Compaction{}, false); err != nil {
			t.Fatal(err)
		}
	}

	files, _ := filepath.Glob(filepath.Join(dir, "logs", "*", "*", "*0.index"))
	if len(files) != 1 {
		t.Fatalf("index files of the first segment: %v", files)
	}
	const headerBytes, entryBytes = 16, 28
	index, err := os.ReadFile(files[0])
	if err != nil || len(index) < headerBytes+5*entryBytes {
		t.Errorf("the index has %d bytes: %v", len(index), err)
	}

	for r, batches := range map[data.OffsetRange]int64{{To: 99}: 7, {From: 2, To: 4}: 2, {From: 5, To: 8}: 1, {From: 6, To: 9}: 0} {
		got, err := s.SizeOf(id, r)
		if err != nil || got != batches*batchBytes {
			t.Errorf("%v has %d bytes, want %d batches of %d: %v", r, got, batches, batchBytes, err)
		}
	}
}
