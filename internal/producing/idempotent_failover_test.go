package producing

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// Two clients send the same requests at once, each with a record for every partition, while frames are
// lost and leaders change.
func TestKeyOverSeveralLeadersUnderFaults(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { writeEverywhereUnderFaults(t, seed) })
		})
	}
}

func writeEverywhereUnderFaults(t *testing.T, seed uint64) {
	w := newTestCluster(t, 3, seed)
	defer w.end()
	closes := w.overlapIf(seed%2 == 1)
	w.appendFault = func(topology.Ordinal) appendFault {
		if w.rng.IntN(10) == 0 {
			return closes
		}
		return appendFine
	}
	faults := []forwardFault{forwardUnsent, forwardLost, forwardUnanswered, forwardLate}
	w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
		if w.rng.IntN(5) == 0 {
			return faults[w.rng.IntN(len(faults))]
		}
		return forwardFine
	}
	var keys [][]byte // by partition
	for p := range topology.Partition(fixture.TopicA.Partitions) {
		keys = append(keys, []byte(fixture.KeyOf(t, fixture.TopicA, p)))
	}

	values := numbered("v", 8)
	write := func(client, index int) {
		in := core.AppendRequest{Topic: "a", IdempotencyKey: values[index], WantReceipts: true}
		var records core.Records
		for _, key := range keys {
			records = append(records, recordbatch.Record{Key: key, Value: []byte(values[index]), Timestamp: core.NoTimestamp})
		}
		in.Records = records
		for attempt := range 50 {
			res, err := w.nodes[(client+attempt)%3].producer.Append(t.Context(), core.Caller{}, &in)
			if err != nil {
				continue
			}
			defer res.Receipts.Release()
			for p := range keys {
				if at := res.Receipts.At(p); int(at.Partition) != p || int(at.Offset) != index {
					t.Errorf("request %d, partition %d: receipt %+v", index, p, at)
				}
			}
			return
		}
		t.Errorf("request %d was never acknowledged", index)
	}
	var clients sync.WaitGroup
	for client := range 2 {
		clients.Go(func() {
			for index := range values {
				write(client, index)
			}
		})
	}
	clients.Wait()
	time.Sleep(time.Minute) // for delayed frames
	for p := range topology.Partition(len(keys)) {
		if got := w.values(fixture.TopicA.Log(p)); !slices.Equal(got, values) {
			t.Errorf("partition %d has %v", p, got)
		}
	}
}

// The group commit of an abandoned request still resolves its claim, so the request must not be reused.
func TestKeyOfAnAbandonedRequestIsRemembered(t *testing.T) {
	kinds := map[string]func(context.Context, *Producer, *core.AppendRequest) error{
		"single": func(ctx context.Context, p *Producer, in *core.AppendRequest) error {
			_, err := p.Append(ctx, core.Caller{}, in)
			return err
		},
		"joint": func(ctx context.Context, p *Producer, in *core.AppendRequest) error {
			return p.AppendWrites(ctx, core.Caller{}, core.WritesRequest{Writes: []*core.AppendRequest{in}})[0].Err
		},
	}
	for name, write := range kinds {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t, 1, 1)
				defer w.end()
				producer := w.nodes[0].producer
				values := numbered("v", 5)
				if err := write(t.Context(), producer, requestFor(0, values[0], values[0])); err != nil {
					t.Fatal(err)
				}
				for _, value := range values[1:] {
					ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond) // a commit takes longer
					if err := write(ctx, producer, requestFor(0, value, value)); !isUnknown(err) {
						t.Errorf("abandoned write of %s: %v", value, err)
					}
					cancel()
				}
				for _, value := range values {
					if err := write(t.Context(), producer, requestFor(0, value, value)); err != nil {
						t.Errorf("retry of %s: %v", value, err)
					}
				}
				if got := w.values(fixture.TopicA.Log(0)); !slices.Equal(got, values) {
					t.Errorf("stored %v", got)
				}
			})
		})
	}
}
