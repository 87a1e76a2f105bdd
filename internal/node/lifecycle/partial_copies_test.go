package lifecycle

import (
	"context"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Broker 3 used to be a replica of a log with four records. Broker 2 is one now, and is still copying.
func TestP6SurplusCopyKeepsWhatAReplicaLacks(t *testing.T) {
	type offsets = []topology.Offset
	all := offsets{0, 1, 2, 3}
	topic := topology.Topic{ID: uuid.New(), Partitions: 1}
	log := topic.Log(0)
	for name, tc := range map[string]struct {
		replica, former offsets
		wantEnd         topology.Offset // of the former replica
	}{
		"replica lacks the start":  {offsets{1, 2, 3}, all, 1},
		"replica lacks the middle": {offsets{0, 2, 3}, all, 2},
		"replica lacks the end":    {offsets{0, 1, 2}, all, 4},
		"replica lacks everything": {nil, all, 4},
		"both lack the start":      {offsets{2, 3}, offsets{1, 2, 3}, 2},
		"both lack the middle":     {offsets{0, 3}, offsets{0, 1, 3}, 3},
		"both lack the end":        {offsets{0}, offsets{0, 1}, 2},
	} {
		var brokers [4]SurplusCopies
		var sets [4]*call.Set
		peers := transport(func(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
			return sets[to].Calls()[name](ctx, 3, body)
		})
		for i, stored := range []offsets{all, all, tc.replica, tc.former} {
			b := &brokers[i]
			b.Self = topology.Ordinal(i)
			b.Store = storeWith(t, log, stored...)
			b.Store.SetHighWatermark(log, 4)
			b.Open = func(token.Token) (topology.Generation, bool) {
				return topology.Generation{Replicas: []topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}}, true
			}
			b.Complete = func(log topology.LogID, part data.OffsetRange) bool {
				overlaps := func(gap data.OffsetRange) bool { return gap.From < part.To && part.From < gap.To }
				return !slices.ContainsFunc(b.Store.Gaps(log, part.To), overlaps)
			}
			b.UnlessReplica = func(_ context.Context, _ token.Token, fn func() bool) bool { return fn() }
			sets[i] = call.NewSet(b.Self, peers)
			b.Register(sets[i])
		}
		brokers[3].Drop(t.Context(), []topology.Topic{topic})
		if info := brokers[3].Store.Info(log); info.Start != 0 || info.End != tc.wantEnd {
			t.Errorf("%s: the former replica has [%d, %d), want [0, %d)", name, info.Start, info.End, tc.wantEnd)
		}
	}
}
