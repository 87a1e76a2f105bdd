package data_test

import (
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// A new leader must find the offsets logs of which it has no records yet.
func TestInternalTopicsIncludeLogsWithOnlyAHighWatermark(t *testing.T) {
	fs := memfs.New(1, 8<<20)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), ReserveBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	log := topology.LogID{Topic: uuid.New()}
	store.SetHighWatermark(log, 1)
	store.SetHighWatermark(log.Positions(), 1)
	if got, want := store.InternalTopics(), []uuid.UUID{log.Positions().Topic}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
