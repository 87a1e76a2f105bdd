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
