package producing

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// writeValues sends each value as an independent write, with itself as the idempotency key.
func (n *testBroker) writeValues(p topology.Partition, ordered bool, values ...string) []core.WriteResult {
	r := core.WritesRequest{Ordered: ordered}
	for _, value := range values {
		r.Writes = append(r.Writes, &core.AppendRequest{
			Topic: "a", Partition: p, HasPartition: true, IdempotencyKey: value,
			Records: core.Records{{Value: []byte(value), Timestamp: core.NoTimestamp}},
		})
	}
	return n.producer.AppendWrites(n.w.t.Context(), core.Caller{}, r)
}

func TestP18WritesTravelTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		frames, commits := 0, 0
		w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
			frames++
			return forwardFine
		}
		w.appendFault = func(topology.Ordinal) appendFault {
			commits++
			return appendFine
		}
		p := w.led(1)
		values := numbered("v", 100)
		for attempt := range 2 {
			for i, got := range w.nodes[attempt].writeValues(p, false, values...) {
				if got.Err != nil || int(got.Receipt.Offset) != i || got.Duplicate != (attempt == 1) {
					t.Fatalf("attempt %d, write %d: %+v", attempt, i, got)
				}
			}
		}
		if frames != 1 || commits != 1 {
			t.Errorf("%d frames and %d group commits, want one of each", frames, commits)
		}

		w.nodes[0].writeValues(p, true, "twice", "twice", "last")
		if got := w.values(fixture.TopicA.Log(p))[100:]; !slices.Equal(got, []string{"twice", "last"}) {
			t.Errorf("a request with one key twice stored %v", got)
		}
	})
}

func TestP18OrderSurvivesFaults(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { writeInOrderUnderFaults(t, seed) })
		})
	}
}

func writeInOrderUnderFaults(t *testing.T, seed uint64) {
	w := newTestCluster(t, 3, seed)
	defer w.end()
	closes := w.overlapIf(seed%2 == 1)
	w.appendFault = func(topology.Ordinal) appendFault {
		if w.rng.IntN(15) == 0 {
			return closes
		}
		return appendFine
	}
	faults := []forwardFault{forwardUnsent, forwardLost, forwardUnanswered, forwardHangs, forwardLate}
	w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
		if w.rng.IntN(3) == 0 {
			return faults[w.rng.IntN(len(faults))]
		}
		return forwardFine
	}

	const partitions = 6
	values := numbered("v", 40)
	var clients sync.WaitGroup
	for p := range topology.Partition(partitions) {
		clients.Go(func() {
			pending := values
			for attempt := 0; len(pending) > 0 && attempt < 200; attempt++ {
				sent := pending[:min(len(pending), 8)]
				var failed []string
				for i, result := range w.nodes[attempt%3].writeValues(p, true, sent...) {
					if result.Err != nil {
						failed = append(failed, sent[i])
					}
				}
				pending = slices.Concat(failed, pending[len(sent):])
			}
		})
	}
	clients.Wait()
	time.Sleep(time.Minute) // for delayed frames
	for p := range topology.Partition(partitions) {
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, values) {
			t.Errorf("partition %d has %v", p, got)
		}
	}
}
