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

func (nopAppender) AppendBatches(context.Context, core.Caller, *core.BatchesRequest) (core.PendingBatches, error) {
	return nil, nil
}

func (nopAppender) AppendWrites(_ context.Context, _ core.Caller, r core.WritesRequest) []core.WriteResult {
	return make([]core.WriteResult, len(r.Writes))
}

func (nopAppender) ActiveProducers(context.Context, core.Caller, string, topology.Partition) ([]core.ActiveProducer, error) {
	return nil, nil
}

func TestAppendBatchesDeniesByTopicAndThrottles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard(core.ACL{Principal: "*", Operation: "write", Resource: "topic", Name: "t"})
		g.setQuota(core.Quota{ProduceBytesPerSecond: 1000})
		for _, want := range []struct {
			continued        bool
			waited, throttle time.Duration
		}{{false, 0, 3 * time.Second}, {false, 3 * time.Second, 4 * time.Second}, {true, 0, maxRetryAfter}} {
			r := &core.BatchesRequest{Continued: want.continued, Batches: []core.PartitionBatch{{Topic: "u"}, {Topic: "u"}, {Topic: "t", Bytes: make([]byte, 4000)}, {}}}
			start := time.Now()
			_, err := appender{g.Guard, nopAppender{}}.AppendBatches(t.Context(), alice, r)
			if err != nil || time.Since(start) != want.waited || r.Throttle != want.throttle {
				t.Errorf("got %v after %v with throttle %v, want %+v", err, time.Since(start), r.Throttle, want)
			}
			for _, b := range r.Batches {
				if errors.Is(b.Err, topology.ErrForbidden) == (b.Topic == "t") {
					t.Errorf("topic %q: %v", b.Topic, b.Err)
				}
			}
		}
	})
}

func TestAppendWritesDeniesAllOrAdmitsAPrefix(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard(core.ACL{Principal: "*", Operation: "write", Resource: "topic", Name: "t"})
		g.setQuota(core.Quota{ProduceBytesPerSecond: 1000})
		send := func(topic string) []core.WriteResult {
			writes := []*core.AppendRequest{{Topic: topic, BodyBytes: 4000}, {Topic: topic, BodyBytes: 1}}
			return appender{g.Guard, nopAppender{}}.AppendWrites(t.Context(), alice, core.WritesRequest{Writes: writes})
		}
		denied := send("u")
		if !errors.Is(denied[0].Err, topology.ErrForbidden) || !errors.Is(denied[1].Err, topology.ErrForbidden) {
			t.Errorf("without permission: %v", denied)
		}
		results := send("t")
		_, throttled := errors.AsType[*core.Throttled](results[1].Err)
		if results[0].Err != nil || !throttled {
			t.Errorf("above the quota: %v", results)
		}
	})
}
