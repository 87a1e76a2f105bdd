package groupstate

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// soleLeader leads every range in generation 1, and has no peers.
type soleLeader struct{ clusterview.Peers }

func (soleLeader) Lead(token.Token) (topology.Version, error) { return 1, nil }

func (soleLeader) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }

func (soleLeader) Live() []topology.Ordinal { return nil }

// Leaders broadcast their settings periodically. A snapshot from before a change must not undo it.
func TestStaleSettings(t *testing.T) {
	logs, kv := consumingtest.NewLogs(), consumingtest.NewKV()
	store := offsets.New(offsets.Config{
		Topics: &consumingtest.Topics{}, Logs: logs, Appender: logs, KV: kv, Leadership: soleLeader{}, Generations: soleLeader{},
		IsSoleReplica: func() bool { return true },
		ReadLog:       fetch.NewReader(fetch.Config{Logs: logs}).ReadLog, AppendTimeout: time.Minute, SnapshotAfter: 100, OnWrite: func(error) {},
	})
	view := &clusterview.View{Config: clusterview.Config{Leadership: soleLeader{}, Peers: soleLeader{}}}
	settings := New(Config{Cluster: view, Calls: call.NewSet(0, nil), Store: store, KV: kv, MaxOffsets: 100, Now: time.Now}).Settings
	late := settings.snapshots(settingsPartitions())
	if _, err := settings.Patch(t.Context(), "g", []byte(`{"maxDeliveries":3}`)); err != nil {
		t.Fatal(err)
	}
	settings.merge(late)
	if set, known := settings.Get("g"); len(late) == 0 || !known || set.MaxDeliveries != 3 {
		t.Errorf("after %d stale snapshots: %+v, %v", len(late), set, known)
	}
}
