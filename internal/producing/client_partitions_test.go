package producing

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestBatchPartitions(t *testing.T) {
	d := batchProducer(t)
	query := fmt.Sprintf("?topicId=%s&batchPartitions=", fixture.TopicA.ID)
	batch := func(epoch int16, sequence int32) []byte {
		return fixture.SealBatch(fixture.BatchTime, 9, epoch, sequence, "x")
	}
	receiptsOf(t, d.batches("?partition=1", batch(0, 0)))
	receiptsOf(t, d.batches("?partition=4", batch(3, 0)))

	before := len(d.store.Commits)
	got := receiptsOf(t, d.batches(query+"1,1,4", slices.Concat(batch(0, 0), batch(0, 1), batch(3, 1))))
	want := []batchReceipt{{"a", 1, 0, 1, 7, true}, {"a", 1, 1, 1, 7, false}, {"a", 4, 1, 1, 7, false}}
	if commits := len(d.store.Commits) - before; !slices.Equal(got, want) || commits != 1 {
		t.Errorf("got %v in %d group commits, want %v in one", got, commits, want)
	}

	w := d.batches(query+"1,4", slices.Concat(batch(0, 5), batch(3, 2)))
	if got := receiptsOf(t, w); got[0].Records != 0 || got[1].Offset != 2 || !strings.Contains(w.Body.String(), `sequence 5","outcomeUnknown":false`) {
		t.Errorf("a gap in one partition: %s", w.Body)
	}

	if w := d.batches(query+"1,4", slices.Concat(batch(0, 1), batch(3, 2))); w.Header().Get("Skein-Duplicate") != "true" {
		t.Errorf("a repeated request lacks Skein-Duplicate: %v", w.Header())
	}

	two := slices.Concat(batch(0, 2), batch(3, 3))
	for _, c := range []struct {
		query string
		body  []byte
		want  string
	}{
		{query + "4,1", two, "ascending"},
		{query + "1,4,5", two, "3 entries for 2 batches"},
		{query + "1", slices.Concat(batch(0, 2), batch(0, 3)), "1 entries for 2 batches"},
		{query + "1,1", two, "must match"},
		{query + "1,999", two, "partition 999"},
		{query + "1,-4", two, "partition numbers"},
		{query + strings.Repeat("1,", 256) + "1", two, "up to 256"},
		{query + "1,4&partition=1", two, "cannot be combined"},
		{"?batchPartitions=1,4", two, "requires topicId"},
		{query + "1", []byte(fixture.Batch(0, "x")), "requires a producer id"},
	} {
		if w := d.batches(c.query, c.body); w.Code != 400 || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %s, want 400 with %q", c.query, w.Code, w.Body, c.want)
		}
	}
	if w := d.do(fixture.Call{Query: query + "1", Body: "x"}); w.Code != 400 {
		t.Errorf("without record batches: %d %s", w.Code, w.Body)
	}
	fixture.Until(t, "the budget is released", func() bool { return d.budget.Used() == 0 })
}

// One request spans a local range, a remote range and a range without a leader.
func TestBatchPartitionsAcrossRanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		const sealed = 2
		w.seal(sealed)
		topic, began := fixture.TopicA, time.Now()
		req := batchPerPartition(topic)
		var res core.AppendResult
		for range 2 { // the second request is a retry
			var err error
			if res, err = w.nodes[0].producer.AppendEncoded(t.Context(), core.Caller{}, &req); err != nil {
				t.Fatal(err)
			}
			defer res.Receipts.Release()
			synctest.Wait()
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("the sealed range delayed the requests by %s", took)
		}
		for i, p := range req.BatchPartitions {
			r, n, stored := res.Receipts.At(i), w.find(topic.PartitionToken(p)), w.values(topic.Log(p))
			ok := r.Err == nil && r.Leader == w.gens[n].Generation.Leader && slices.Equal(stored, []string{fmt.Sprint(p)})
			if n == sealed {
				ok = errors.Is(r.Err, topology.ErrUnavailable) && !isUnknown(r.Err) && len(stored) == 0
			}
			if !ok {
				t.Errorf("partition %d in range %d: receipt %+v, stored %q", p, n, r, stored)
			}
		}
	})
}

func TestBatchPartitionsWithHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		topic := fixture.TopicA
		leader := func(p topology.Partition) topology.Ordinal {
			return w.gens[w.find(topic.PartitionToken(p))].Generation.Leader
		}
		hung := leader(0)
		w.forwardFault = func(_, to topology.Ordinal) forwardFault {
			if to == hung {
				return forwardHangs
			}
			return forwardFine
		}
		req := batchPerPartition(topic)
		for attempt := range 2 { // the second is a retry
			res, err := w.nodes[(hung+1)%3].producer.AppendEncoded(t.Context(), core.Caller{}, &req)
			if err != nil {
				t.Fatal(err)
			}
			for i, p := range req.BatchPartitions {
				if err := res.Receipts.At(i).Err; leader(p) == hung && !isUnknown(err) || leader(p) != hung && attempt > 0 && err != nil {
					t.Errorf("partition %d of broker %d, while %d hangs: %v", p, leader(p), hung, err)
				}
			}
			res.Receipts.Release()
		}
	})
}

func batchPerPartition(topic topology.Topic) core.EncodedRequest {
	req := core.EncodedRequest{Topic: topic.Name, TopicID: topic.ID, WantReceipts: true}
	for p := range topology.Partition(topic.Partitions) {
		req.BatchPartitions = append(req.BatchPartitions, p)
		req.Batches = append(req.Batches, fixture.SealBatch(time.Now().UnixMilli(), 9, 0, 0, fmt.Sprint(p))...)
	}
	return req
}
