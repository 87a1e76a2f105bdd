package lifecycle

import (
	"context"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// A former replica trims its copy to the leader's start (P9). It leaves alone the logs that it still
// replicates, and those whose leader does not respond.
func TestOldCopiesBeginWhereTheirLeadersSay(t *testing.T) {
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), SegmentBytes: 1000})
	if err != nil {
		t.Fatal(err)
	}
	topic := topology.Topic{ID: uuid.New(), Partitions: 6}
	const copied, trimmed, emptied, untold, unwritten = 0, 1, 2, 3, 4
	for p := range topology.Partition(unwritten) {
		for range 10 {
			var b recordbatch.Builder
			b.Reset(1)
			b.Append(&recordbatch.Record{Value: make([]byte, 900)})
			b.SetCompression(false)
			a := &data.Append{Log: topic.Log(p), Version: 1, Batch: b.Seal(nil)}
			if store.Commit([]*data.Append{a}); a.Err != nil {
				t.Fatal(a.Err)
			}
		}
	}
	copies := FormerReplicas{
		Store:  store,
		Topics: func() []topology.Topic { return []topology.Topic{topic} },
		Moved:  func(start token.Token) bool { return topic.PartitionOf(start) != copied },
		Ends: func(context.Context, topology.Topic) map[topology.Partition]committed.Report {
			from := func(start topology.Offset) committed.Report {
				return committed.Report{Bounds: committed.Bounds{Start: start}}
			}
			return map[topology.Partition]committed.Report{copied: from(9), trimmed: from(7), emptied: from(500), unwritten: from(3)}
		},
	}
	for range 2 {
		copies.trim(t.Context())
		for p, want := range map[topology.Partition]data.LogInfo{
			copied: {Start: 0, Segments: 10}, trimmed: {Start: 7, Segments: 3}, emptied: {Start: 500}, untold: {Start: 0, Segments: 10}, unwritten: {},
		} {
			if got := store.Info(topic.Log(p)); got.Start != want.Start || got.Segments != want.Segments {
				t.Errorf("partition %d: %+v, want %+v", p, got, want)
			}
		}
	}
	if err := store.Close(); err != nil {
		t.Error(err)
	}
}
