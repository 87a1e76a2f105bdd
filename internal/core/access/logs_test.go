package access

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// fullLogs returns 1000 bytes for every partition that it may read.
type fullLogs struct {
	core.Logs
	duringWait func()
}

func (l fullLogs) FetchBatches(_ context.Context, _ core.Caller, r core.BatchFetch) (func(), error) {
	l.duringWait()
	for i := range r.Partitions {
		if p := &r.Partitions[i]; p.Err == nil {
			p.Batches = [][]byte{make([]byte, 1000)}
		}
	}
	return func() {}, nil
}

func batchFetchOf(topics ...string) (r core.BatchFetch) {
	for _, topic := range topics {
		r.Partitions = append(r.Partitions, core.PartitionFetch{PartitionRef: core.PartitionRef{Topic: topic}})
	}
	return r
}

func TestFetchBatchesAuthorizesEachTopic(t *testing.T) {
	readable := allow("read", "topic", "readable")
	g := newTestGuard(readable, allow("read", "topic", "revoked"), allow("describe", "topic", "visible"))
	next := fullLogs{duringWait: func() { g.policy.Store(&core.Policy{ACLs: []core.ACL{readable}}) }}
	r := batchFetchOf("other", "other", "readable", "readable", "visible", "revoked", "revoked", "readable")
	if _, err := g.Wrap(core.Broker{Logs: next}, nil).Logs.FetchBatches(t.Context(), alice, r); err != nil {
		t.Fatal(err)
	}
	for _, p := range r.Partitions {
		if denied := p.Topic != "readable"; errors.Is(p.Err, topology.ErrForbidden) != denied || (p.Size() == 0) != denied {
			t.Errorf("%s: got %d bytes and error %v", p.Topic, p.Size(), p.Err)
		}
	}
}

func TestFetchBatchesChargesTheQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard(allow("read", "topic", "t"))
		g.setQuota(core.Quota{FetchBytesPerSecond: 1000})
		w := logs{g.Guard, fullLogs{duringWait: func() {}}}
		if _, err := w.FetchBatches(t.Context(), alice, batchFetchOf("t", "t", "t")); err != nil {
			t.Fatal(err)
		}
		_, err := w.FetchBatches(t.Context(), alice, batchFetchOf("t"))
		if throttled, ok := errors.AsType[*core.Throttled](err); !ok || throttled.RetryAfter != 2*time.Second {
			t.Fatalf("got %#v, want a delay of 2s", err)
		}
	})
}

func TestFetchBatchesAuthorizesPartitionsThatASessionAdds(t *testing.T) {
	g := newTestGuard(allow("read", "topic", "readable"))
	r := batchFetchOf("readable", "revoked")
	r.Session = &core.FetchSession{Active: []int{0}}
	w := logs{g.Guard, fullLogs{duringWait: func() { r.Session.Active = []int{0, 1} }}}
	if _, err := w.FetchBatches(t.Context(), alice, r); err != nil {
		t.Fatal(err)
	}
	if p := r.Partitions[1]; !errors.Is(p.Err, topology.ErrForbidden) || p.Size() != 0 {
		t.Errorf("got %d bytes and error %v", p.Size(), p.Err)
	}
}
