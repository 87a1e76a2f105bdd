package producing

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestP18BatchesKeepTheOrderOfEachKey(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { writeBatchesUnderFaults(t, seed) })
		})
	}
}

func writeBatchesUnderFaults(t *testing.T, seed uint64) {
	w := newTestCluster(t, 3, seed)
	defer w.end()
	faults := []forwardFault{forwardUnsent, forwardLost, forwardUnanswered, forwardHangs, forwardLate}
	w.forwardFault = func(_, _ topology.Ordinal) forwardFault {
		if w.rng.IntN(4) == 0 {
			return faults[w.rng.IntN(len(faults))]
		}
		return forwardFine
	}
	w.appendFault = func(topology.Ordinal) appendFault {
		if w.rng.IntN(20) == 0 {
			return appendFull
		}
		return appendFine
	}

	var pending []*core.AppendRequest
	for n := range 60 {
		var records core.Records
		for _, key := range w.rng.Perm(8)[:1+w.rng.IntN(3)] {
			record := recordbatch.Record{Key: fmt.Append(nil, key), Value: fmt.Append(nil, n), Timestamp: core.NoTimestamp}
			records = append(records, record)
		}
		pending = append(pending, &core.AppendRequest{Topic: "a", IdempotencyKey: fmt.Sprint(n), Records: records})
	}
	writes := slices.Clone(pending)

	stored := map[*core.AppendRequest][]core.Receipt{}
	for attempt := 0; len(pending) > 0; attempt++ {
		if attempt == 200 {
			t.Fatalf("%d writes are left", len(pending))
		}
		request := core.WritesRequest{Ordered: true, Writes: pending}
		pending = nil
		for i, result := range w.nodes[attempt%3].producer.AppendWrites(t.Context(), core.Caller{}, request) {
			write := request.Writes[i]
			if result.Err != nil {
				pending = append(pending, write)
				continue
			}
			stored[write] = append([]core.Receipt{result.Receipt}, result.Following...)
		}
	}

	next := map[string]topology.Offset{}
	for _, write := range writes {
		for i, record := range write.Records.(core.Records) {
			at := stored[write][i]
			key := string(record.Key)
			value := w.values(fixture.TopicA.Log(at.Partition))[at.Offset]
			if at.Offset < next[key] || value != string(record.Value) {
				t.Errorf("write %s, key %s: value %s at offset %d, after %d", record.Value, key, value, at.Offset, next[key]-1)
			}
			next[key] = at.Offset + 1
		}
	}
}
