package lifecycle

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// storeWith returns a store whose log has committed records at the given offsets.
func storeWith(t *testing.T, log topology.LogID, offsets ...topology.Offset) *data.Store {
	fs := memfs.New(1, 1<<30)
	store, err := data.Open(data.Config{Dir: "/data", FS: fs, KV: memfs.NewKV(fs), JournalBytes: 64 << 10, ReserveBytes: 64 << 10, SegmentBytes: 100})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	for _, offset := range offsets {
		var b recordbatch.Builder
		b.Reset(1)
		b.Append(&recordbatch.Record{})
		a := &data.Append{Log: log, Version: 1, Batch: b.Seal(nil), Placed: true, Base: offset}
		if store.Commit([]*data.Append{a}); a.Err != nil {
			t.Fatal(a.Err)
		}
		store.SetHighWatermark(log, offset+1)
	}
	return store
}

// Brokers 0 to 2 are the replicas, and broker 3 used to be one.
func TestP6SurplusCopyNeedsThreeConfirmations(t *testing.T) {
	topic := topology.Topic{ID: uuid.New(), Partitions: 1}
	log := topic.Log(0)
	for _, state := range []string{"whole", "gap", "behind", "down", "replica moved on", "range moved again", "replica again"} {
		var brokers [4]SurplusCopies
		var versions [4]topology.Version
		var sets [4]*call.Set
		peers := transport(func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
			if to == 2 {
				switch state {
				case "gap":
					brokers[2].Store = storeWith(t, log, 1)
				case "behind":
					brokers[2].Store = storeWith(t, log, 0)
				case "down":
					return nil, topology.ErrUnavailable
				case "replica moved on":
					versions[2]++
				case "range moved again":
					versions[3]++
				}
			}
			return sets[to].Calls()[name](ctx, 3, body)
		})
		for o := range topology.Ordinal(4) {
			brokers[o] = SurplusCopies{Self: o, Store: storeWith(t, log, 0, 1), Open: func(token.Token) (topology.Generation, bool) {
				return topology.Generation{Version: versions[o], Replicas: []topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}}, true
			}}
			sets[o] = call.NewSet(o, peers)
			brokers[o].Register(sets[o])
		}
		for o := range brokers {
			brokers[o].Complete = func(log topology.LogID, part data.OffsetRange) bool {
				overlaps := func(gap data.OffsetRange) bool { return gap.From < part.To && part.From < gap.To }
				return !slices.ContainsFunc(brokers[o].Store.Gaps(log, part.To), overlaps)
			}
			brokers[o].UnlessReplica = func(_ context.Context, _ token.Token, fn func() bool) bool {
				return state != "replica again" && fn()
			}
			brokers[o].Drop(t.Context(), []topology.Topic{topic})
			wantEnd := topology.Offset(2)
			switch {
			case o == 3 && state == "whole":
				wantEnd = 0
			case o == 3 && state == "gap": // the last segment has been copied
				wantEnd = 1
			}
			if info := brokers[o].Store.Info(log); info.End != wantEnd || (info.Bytes == 0) != (wantEnd == 0) {
				t.Errorf("%s: broker %d keeps %d bytes below offset %d, want offset %d", state, o, info.Bytes, info.End, wantEnd)
			}
		}
	}
}
