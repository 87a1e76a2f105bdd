package producing

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// strictReplicas requires three copies of every record.
type strictReplicas struct{ responsive, copies atomic.Int32 }

func (r *strictReplicas) Required(uuid.UUID, topology.GenerationID) int { return 3 }

func (r *strictReplicas) Responsive(topology.GenerationID) (int, bool) {
	return int(r.responsive.Load()), true
}

func (r *strictReplicas) AwaitCopies(_ context.Context, _ topology.GenerationID, _ topology.LogID, _ topology.Offset, _ topology.Version, need int, _ time.Time) bool {
	return int(r.copies.Load()) >= need
}

// P15: neither a write nor its retry is acknowledged with too few copies, and it is stored once.
func TestP15AcknowledgementNeedsTheRequiredCopies(t *testing.T) {
	writers := map[string]func(*testing.T, *testProducer) (topology.Offset, error){
		"sequence": func(t *testing.T, d *testProducer) (topology.Offset, error) {
			b := d.queueBatches(t, "", 0)()[0]
			return b.Offset, b.Err
		},
		"idempotency key": func(t *testing.T, d *testProducer) (topology.Offset, error) {
			res, err := d.producer.Append(t.Context(), core.Caller{}, &core.AppendRequest{
				Topic: fixture.TopicA.Name, Records: core.Records{{Key: []byte("a")}}, IdempotencyKey: "k", WantReceipts: true,
			})
			if err != nil {
				return 0, err
			}
			defer res.Receipts.Release()
			return res.Receipts.At(0).Offset, nil
		},
	}
	for name, write := range writers {
		t.Run(name, func(t *testing.T) {
			replicas := &strictReplicas{}
			d := newTestProducer(t, CoalescerConfig{Replicas: replicas, ProduceTimeout: 50 * time.Millisecond}, nil)
			for i, step := range []struct {
				responsive, copies int32
				want               error
			}{
				{2, 2, topology.ErrNotEnoughReplicas},
				{3, 2, topology.ErrNotEnoughCopies},
				{3, 2, topology.ErrNotEnoughCopies},
				{2, 2, topology.ErrNotEnoughReplicas},
				{3, 3, nil},
			} {
				replicas.responsive.Store(step.responsive)
				replicas.copies.Store(step.copies)
				if offset, err := write(t, d); !errors.Is(err, step.want) || err == nil && offset != 0 {
					t.Fatalf("attempt %d: offset %d, %v; want %v", i, offset, err, step.want)
				}
			}
		})
	}
}

// librdkafka treats a sequence gap as fatal, so the batches behind a rejected one must share its error.
func TestBatchesBehindTooFewReplicasAreRetriable(t *testing.T) {
	replicas := &strictReplicas{}
	d := newTestProducer(t, CoalescerConfig{Replicas: replicas}, nil)
	replicas.copies.Store(3)
	for i, step := range []struct {
		responsive, sequence int32
		want                 error
	}{{3, 0, nil}, {2, 1, topology.ErrNotEnoughReplicas}, {3, 2, topology.ErrNotEnoughReplicas}, {3, 1, nil}, {3, 2, nil}} {
		replicas.responsive.Store(step.responsive)
		if err := d.queueBatches(t, "", step.sequence)()[0].Err; !errors.Is(err, step.want) {
			t.Fatalf("request %d: %v, want %v", i, err, step.want)
		}
	}
}
