package producing

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// queueBatches queues a batch of producer 1 for every partition, and returns a wait for the results.
func (d *testProducer) queueBatches(t *testing.T, principal string, sequence int32) func() []core.PartitionBatch {
	t.Helper()
	r := &core.BatchesRequest{Buffer: memory.NewBuffer()}
	defer r.Buffer.Release()
	for p := range topology.Partition(fixture.TopicA.Partitions) {
		var b recordbatch.Builder
		b.Reset(1)
		b.Append(&recordbatch.Record{Value: []byte("v")})
		r.Batches = append(r.Batches, core.PartitionBatch{Topic: fixture.TopicA.Name, Partition: p, Bytes: b.Seal(nil)})
		recordbatch.SetProducer(r.Batches[p].Bytes, 1, 0, sequence)
	}
	pending, err := d.producer.AppendBatches(t.Context(), core.Caller{Principal: principal}, r)
	if err != nil {
		t.Fatal(err)
	}
	return func() []core.PartitionBatch {
		pending.Wait(t.Context())
		return r.Batches
	}
}

func TestAppendBatchesQueuesInOrder(t *testing.T) {
	d, gate := newTestProducer(t, CoalescerConfig{}, nil), fixture.NewGate(t)
	d.store.Before = gate.Before
	waits := []func() []core.PartitionBatch{d.queueBatches(t, "", 0)}
	if n := len(<-gate.Entered); n != fixture.TopicA.Partitions {
		t.Fatalf("the group commit has %d batches, want the whole request", n)
	}
	gap := d.queueBatches(t, "", 9) // must not fail the batches behind it
	waits = append(waits, d.queueBatches(t, "", 1), d.queueBatches(t, "", 2), d.queueBatches(t, "User:other", 0))
	close(gate.Open)
	for i, wait := range waits {
		for _, b := range wait() {
			if b.Err != nil || b.Offset != topology.Offset(i) {
				t.Errorf("request %d, partition %d: offset %d, %v", i, b.Partition, b.Offset, b.Err)
			}
		}
	}
	if err := gap()[0].Err; !errors.Is(err, core.ErrSequenceGap) {
		t.Errorf("after a gap: %v", err)
	}
	if n := len(gate.Entered); n != 1 {
		t.Errorf("the queued requests took %d group commits, want 1", n)
	}
	fixture.Until(t, "all memory is released", func() bool { return d.budget.Used() == 0 && d.workspace.Used() == 0 })
}

func TestBatchesBehindARejectedOneGetItsError(t *testing.T) {
	for _, cause := range []error{topology.ErrUnavailable, topology.ErrGenerationClosed, topology.ErrDiskFull, topology.ErrBusy} {
		d := newTestProducer(t, CoalescerConfig{}, nil)
		produce := func(sequence int32, fail, want error) {
			t.Helper()
			d.store.Fail = func(*data.Append) error { return fail }
			for _, b := range d.queueBatches(t, "", sequence)() {
				if !errors.Is(b.Err, want) || errors.Is(b.Err, core.ErrSequenceGap) || want == nil && b.Offset != topology.Offset(sequence) {
					t.Fatalf("%v: sequence %d: got offset %d, %v; want %v", cause, sequence, b.Offset, b.Err, want)
				}
			}
		}
		for first := int32(0); first < 6; first += 3 {
			for range 3 {
				produce(first, cause, cause)
				produce(first+1, nil, cause)
				produce(first+2, nil, cause)
			}
			for i := range int32(3) {
				produce(first+i, nil, nil)
			}
		}
	}
}

func TestP12UnconfirmedLeaderReportsNoSequenceGap(t *testing.T) {
	d := newTestProducer(t, CoalescerConfig{}, func(c *ProducerConfig) {
		c.Confirm = func(context.Context, token.Token, time.Time) error { return topology.ErrNotLeader }
	})
	if err := d.queueBatches(t, "", 0)()[0].Err; err != nil {
		t.Fatal(err)
	}
	if err := d.queueBatches(t, "", 100)()[0].Err; !errors.Is(err, topology.ErrNotLeader) || errors.Is(err, core.ErrSequenceGap) {
		t.Errorf("got %v, want ErrNotLeader", err)
	}
}

// reelectedRouter reports a later generation once elections is set.
type reelectedRouter struct {
	fixture.Router
	elections atomic.Int32
}

func (r *reelectedRouter) Route(start token.Token) (topology.Route, bool) {
	route, ok := r.Router.Route(start)
	route.Generation.Version += topology.Version(r.elections.Load())
	return route, ok
}

func TestP12ReelectedLeaderReportsNoSequenceGap(t *testing.T) {
	router := &reelectedRouter{}
	d := newTestProducer(t, CoalescerConfig{Router: router}, func(c *ProducerConfig) {
		c.Confirm = func(context.Context, token.Token, time.Time) error { router.elections.Store(2); return nil }
	})
	if err := d.queueBatches(t, "", 0)()[0].Err; err != nil {
		t.Fatal(err)
	}
	if err := d.queueBatches(t, "", 100)()[0].Err; !errors.Is(err, topology.ErrNotLeader) || errors.Is(err, core.ErrSequenceGap) {
		t.Errorf("got %v, want ErrNotLeader", err)
	}
}
