package producing

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// keepKeyOrder turns the setting on for topic "a" in the view of every broker.
func (w *testCluster) keepKeyOrder() topology.Topic {
	topic := fixture.TopicA
	topic.Config.KeepKeyOrder = new(true)
	w.setLatest(topic)
	for _, n := range w.nodes {
		_, _ = n.producer.cfg.Topics.Current(w.t.Context(), topic.Name)
	}
	return topic
}

// setLatest changes the topic without telling any broker.
func (w *testCluster) setLatest(t topology.Topic) {
	for _, n := range w.nodes {
		n.producer.cfg.Topics.(*fixture.Topics).SetLatest(t)
	}
}

// growBehindBoundary adds partitions. Only the informed brokers learn of it without asking.
func (w *testCluster) growBehindBoundary(t *topology.Topic, partitions int, informed ...int) {
	boundary := topology.Boundary{From: t.Partitions, To: partitions}
	for p := range topology.Partition(t.Partitions) {
		boundary.Ends = append(boundary.Ends, topology.Offset(len(w.values(t.Log(p)))))
	}
	t.KeyOrder = &topology.KeyOrder{Attempt: 1, Boundaries: []topology.Boundary{boundary}}
	w.grow(t, partitions, informed...)
}

const manyKeys = 40

// postManyKeys sends a request whose record i has the value i and the key "k" and i.
func (n *testBroker) postManyKeys(idempotencyKey string) (status int, body string) {
	var lines strings.Builder
	for i := range manyKeys {
		fmt.Fprintf(&lines, "{\"key\":\"k%d\",\"value\":%d}\n", i, i)
	}
	r := n.post("", idempotencyKey, lines.String(), "Content-Type: "+typeRecords)
	return r.Code, r.Body.String()
}

// wantPlacedOnce checks that each record of postManyKeys is stored once, in the partition that the count
// of its side of the boundary selects.
func (w *testCluster) wantPlacedOnce(t *topology.Topic) {
	w.t.Helper()
	boundary := t.Boundaries()[0]
	var stored []string
	for p := range topology.Partition(t.Partitions) {
		for offset, value := range w.values(t.Log(p)) {
			placing := *t
			if topology.Offset(offset) < boundary.Start(p) {
				placing = t.WithPartitions(boundary.From)
			}
			if want := placing.PartitionOfKey([]byte("k" + value)); want != p {
				w.t.Errorf("record %s is at %d/%d, but %d partitions put it in %d", value, p, offset, placing.Partitions, want)
			}
			stored = append(stored, value)
		}
	}
	slices.Sort(stored)
	if total := len(stored); total != manyKeys || len(slices.Compact(stored)) != manyKeys {
		w.t.Errorf("%d records are stored, want each of %d once", total, manyKeys)
	}
}

func TestT8StaleLeaderRejectsAnEarlierCount(t *testing.T) {
	for _, idempotencyKey := range []string{"", "request"} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 3, 1)
			defer w.end()
			topic := w.keepKeyOrder()
			w.growBehindBoundary(&topic, 17)
			if status, body := w.nodes[0].postManyKeys(idempotencyKey); status != 200 {
				t.Fatalf("%d %s", status, body)
			}
			w.wantPlacedOnce(&topic)
		})
	}
}

// The leader's predecessor may have reported an end for the growth, which no broker here has heard of.
func TestT8NewLeaderWaitsForTheEndOfAGrowth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		topic := w.keepKeyOrder()
		growing := topic
		growing.KeyOrder = &topology.KeyOrder{Attempt: 1, GrowingTo: 17}
		w.setLatest(growing)
		finished := make(chan int)
		go func() {
			status, _ := w.nodes[0].postManyKeys("")
			finished <- status
		}()
		time.Sleep(3 * time.Second)
		w.growBehindBoundary(&topic, 17)
		if ends := topic.Boundaries()[0].Ends; slices.Max(ends) > 0 {
			t.Errorf("during the growth, the ends moved to %v", ends)
		}
		if status := <-finished; status != 200 {
			t.Errorf("status %d", status)
		}
		w.wantPlacedOnce(&topic)
	})
}

func TestT8RetryPlacesOnlyItsMissingRecordsAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		topic := w.keepKeyOrder()
		loses := true
		w.forwardFault = func(_, to topology.Ordinal) forwardFault {
			if loses && to == 2 {
				return forwardLost
			}
			return forwardFine
		}
		if status, body := w.nodes[0].postManyKeys("request"); status != 504 {
			t.Fatalf("the first attempt: %d %s", status, body)
		}
		loses = false
		w.growBehindBoundary(&topic, 17, 0, 1, 2)

		status, receipts := w.nodes[1].postManyKeys("request")
		if status != 200 {
			t.Fatalf("the retry: %d %s", status, receipts)
		}
		if status, again := w.nodes[2].postManyKeys("request"); status != 200 || again != receipts {
			t.Errorf("another retry: %d %s, want %s", status, again, receipts)
		}
		w.wantPlacedOnce(&topic)
	})
}

// busyCatalog responds to Current only after it has written the topic log, as the real catalog does
// while it changes another topic.
type busyCatalog struct {
	Topics
	co *Coalescer
}

func (c busyCatalog) Current(ctx context.Context, name string) (topology.Topic, error) {
	change := []recordbatch.Record{{Value: []byte("another topic")}}
	_, err := c.co.Append(ctx, topology.TopicsTopic.Log(0), topology.TopicsTopic.PartitionToken(0), change)
	if err != nil {
		return topology.Topic{}, err
	}
	return c.Topics.Current(ctx, name)
}

func TestT8FirstWriteDoesNotBlockTheTopicLog(t *testing.T) {
	for _, idempotencyKey := range []string{"", "request"} {
		synctest.Test(t, func(t *testing.T) {
			w := newTestCluster(t, 1, 1)
			defer w.end()
			topic := w.keepKeyOrder()
			n := w.nodes[0]
			n.producer.fence.topics = busyCatalog{Topics: n.producer.cfg.Topics, co: n.co}

			began := time.Now()
			status, body := n.postManyKeys(idempotencyKey)
			if took := time.Since(began); status != 200 || took > time.Second {
				t.Fatalf("after %s: %d %s", took, status, body)
			}
			w.growBehindBoundary(&topic, 17)
			w.wantPlacedOnce(&topic)
		})
	}
}

// The client has heard of a growth, which this broker can neither see nor look up.
func TestT8PlacementMattersOnlyWithTheSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 1, 1)
		defer w.end()
		post := func() int {
			body := fixture.SealBatch(time.Now().UnixMilli(), 7, 0, 0, "x")
			return w.nodes[0].post("?partition=4", "", string(body), "Content-Type: "+typeBatches, "Placed-With: 17").Code
		}
		if status := post(); status != 200 {
			t.Errorf("without the setting: status %d", status)
		}
		w.keepKeyOrder()
		if status := post(); status != 400 {
			t.Errorf("with the setting: status %d", status)
		}
	})
}
