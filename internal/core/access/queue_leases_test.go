package access

import (
	"context"
	"errors"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fullQueue leases 1,000 bytes from every partition that has no error.
type fullQueue struct{ whileWaiting func() }

func (q fullQueue) Lease(_ context.Context, _ core.Caller, r *core.LeaseRequest) (func(), error) {
	for i := range r.Partitions {
		if p := &r.Partitions[i]; p.Err == nil {
			p.Batches = [][]byte{make([]byte, 1000)}
		}
	}
	if q.whileWaiting != nil {
		q.whileWaiting()
	}
	return func() {}, nil
}

func (fullQueue) SettleOffsets(context.Context, core.Caller, string, core.LeaseHolder, []core.PartitionSettlement) {
}

func TestQueueLeasesAuthorizeEachTopic(t *testing.T) {
	g := newTestGuard(allow("read", "group", "q"), allow("read", "topic", "t"), allow("describe", "topic", "other"))
	g.cfg.TopicName = func(id uuid.UUID) string { return map[uuid.UUID]string{{1}: "t", {2}: "other"}[id] }
	lease := func(next fullQueue) ([]core.PartitionLease, error) {
		r := core.LeaseRequest{Queue: "q", Partitions: []core.PartitionLease{{TopicID: uuid.UUID{1}}, {TopicID: uuid.UUID{2}}, {TopicID: uuid.UUID{3}}}}
		_, err := queueLeases{g.Guard, next}.Lease(t.Context(), alice, &r)
		return r.Partitions, err
	}
	leased, err := lease(fullQueue{})
	for i, want := range []error{nil, topology.ErrForbidden, topology.ErrUnknownTopic} {
		if p := leased[i]; err != nil || !errors.Is(p.Err, want) || (p.Batches != nil) != (want == nil) {
			t.Errorf("lease of topic %d: got %v, %v and %d batches, want %v", i, err, p.Err, len(p.Batches), want)
		}
		settled := []core.PartitionSettlement{{TopicID: leased[i].TopicID}, {TopicID: uuid.UUID{1}}}
		queueLeases{g.Guard, fullQueue{}}.SettleOffsets(t.Context(), alice, "q", core.LeaseHolder{}, settled[:1])
		queueLeases{g.Guard, fullQueue{}}.SettleOffsets(t.Context(), alice, "another", core.LeaseHolder{}, settled[1:])
		if !errors.Is(settled[0].Err, want) || !errors.Is(settled[1].Err, topology.ErrForbidden) {
			t.Errorf("settlement of topic %d: got %+v, want %v and a denial", i, settled, want)
		}
	}

	g.setQuota(core.Quota{FetchBytesPerSecond: 1})
	leased, _ = lease(fullQueue{})
	if _, err := lease(fullQueue{}); leased[0].Batches == nil || !errors.As(err, new(*core.Throttled)) {
		t.Errorf("got %v beyond the quota", err)
	}
	g.setQuota(core.Quota{})
	if leased, _ = lease(fullQueue{func() { g.policy.Store(&core.Policy{}) }}); leased[0].Batches != nil || !errors.Is(leased[0].Err, topology.ErrForbidden) {
		t.Errorf("got %v and %d batches after a revocation", leased[0].Err, len(leased[0].Batches))
	}
}
