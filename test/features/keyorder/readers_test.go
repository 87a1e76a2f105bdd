//go:build integration

package keyorder

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestT9Readers(t *testing.T) {
	integration.Simulation(t)
	start := func(t *testing.T) *nodetest.Cluster {
		return nodetest.StartCluster(t, 1, "--lag-refresh=1s", "--lag-stop-least=3s")
	}
	nodetest.RunScenarios(t, start, map[string]nodetest.Scenario{
		"a stuck group":           stuckGroup,
		"a stuck queue":           stuckQueue,
		"a trailing marker":       trailingMarker,
		"a nacked record":         nackedRecord,
		"a group at the end":      groupAtTheEnd,
		"a Go consumer":           goConsumer,
		"a seek of one partition": seekOfOnePartition,
		"a stream":                stream,
		"a queue without order":   unorderedQueue,
		"a purge":                 purge,
		"the setting is off":      settingTurnedOff,
	})
}

// split returns a topic with the first record of a key in partition 0, and the second in partition 1.
func split(t testing.TB, c *nodetest.Cluster, topic string) *world {
	w := newWorld(t, c, topic, 1)
	key := w.movingKey()
	w.write(key)
	w.grow(2)
	w.write(key)
	return w
}

func expectValues(t testing.TB, got []record, want ...int) {
	t.Helper()
	var values []int
	for _, r := range got {
		values = append(values, r.Value)
	}
	if !slices.Equal(values, want) {
		t.Fatalf("got %+v, want the values %v", got, want)
	}
}

// expectBlame checks that partition 1 names its wait, and that partition 0 has the given status.
func expectBlame(w *world, reader string, want lag.Status) {
	w.t.Helper()
	waits := topology.Waits{{Partition: 0, End: 1}}
	detail := nodetest.Decode[topology.GroupDetail](w.t, w.insist("GET /v1/groups/"+reader, ""))
	if p := detail.Partitions; len(p[0].WaitsFor) > 0 || !slices.Equal(p[1].WaitsFor, waits) {
		w.t.Errorf("described as %+v", p)
	}
	status := nodetest.Decode[lag.GroupStatus](w.t, w.insist("GET /v1/groups/"+reader+"/lag", ""))
	awaited, waiting := status.Partitions[0], status.Partitions[1]
	if status.Status == lag.OK || awaited.Status != want || waiting.Status != lag.OK || !slices.Equal(waiting.WaitsFor, waits) {
		w.t.Errorf("the lag status is %+v", status)
	}
}

// soonAfter calls finish while next waits, and expects next to return the second record within a second.
func soonAfter(t testing.TB, finish func(), next func() []record) {
	t.Helper()
	const delay = 7 * time.Second
	began := time.Now()
	var finishing sync.WaitGroup
	defer finishing.Wait()
	finishing.Go(func() {
		time.Sleep(delay)
		finish()
	})
	expectValues(t, next(), 2)
	if waited := time.Since(began); waited < delay || waited > delay+time.Second {
		t.Errorf("the record came after %v, and its predecessor was finished after %v", waited, delay)
	}
}

func stuckGroup(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "stuck-group")
	w.join("stuck", "")
	records, first := w.poll("stuck", "wait=1s")
	expectValues(t, records, 1)
	records, _ = w.poll("stuck", "wait=15s&ack=none&ahead="+pollID(first))
	expectValues(t, records)
	expectBlame(w, "stuck", lag.Stall)

	commit := func() { w.insist("POST /v1/consumer/commit?consumerId=stuck&ack="+pollID(first), "") }
	soonAfter(t, commit, func() []record {
		records, _ := w.poll("stuck", "wait=20s&ack=none&ahead="+pollID(first))
		return records
	})
}

func stuckQueue(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "stuck-queue")
	w.createQueue("stuck-queue", `"ordering":"key"`)
	first := w.receive("stuck-queue", "wait=1s&lease=1m&maxRecords=9")
	expectValues(t, first, 1)
	expectValues(t, w.receive("stuck-queue", "wait=15s"))
	expectBlame(w, "stuck-queue", lag.Warn)
	status := nodetest.Decode[topology.QueueStatus](t, w.insist("GET /v1/queues/stuck-queue", ""))
	if status.Backlog != 2 || status.Runnable != 1 {
		t.Errorf("the counts are %+v, want 2 jobs of which 1 can run", status.QueueCounts)
	}

	ack := func() { w.settle("stuck-queue", "ack", first[0]) }
	soonAfter(t, ack, func() []record { return w.receive("stuck-queue", "wait=20s") })
}

// trailingMarker commits record by record, which leaves the offset before two markers and an aborted record.
func trailingMarker(t testing.TB, c *nodetest.Cluster) {
	w := newWorld(t, c, "marker", 1)
	key := w.movingKey()
	producer := c.Kafka(kgo.TransactionalID("marker"), kgo.DefaultProduceTopic("marker"))
	for _, outcome := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort} {
		err := errors.Join(
			producer.BeginTransaction(),
			producer.ProduceSync(t.Context(), kgo.KeyStringRecord(key, "1")).FirstErr(),
			producer.EndTransaction(t.Context(), outcome),
		)
		if err != nil {
			t.Fatal(err)
		}
	}
	w.written[key] = 1
	time.Sleep(time.Second) // until the last marker is written
	w.grow(2)
	w.write(key)
	w.join("marker", "")
	records, first := w.poll("marker", "wait=1s")
	expectValues(t, records, 1)
	next := "wait=1s&ack=none&ahead=" + pollID(first)
	records, _ = w.poll("marker", next)
	expectValues(t, records)

	w.insist("POST /v1/consumer/commit?consumerId=marker", `{"positions":[{"topic":"marker","partition":0,"offset":1}]}`)
	records, _ = w.poll("marker", next)
	expectValues(t, records, 2)
}

func nackedRecord(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "nacked")
	w.insist("PATCH /v1/groups/nacked/config", `{"retryDelay":"1m","retryDelayMax":"1m"}`)
	w.join("nacked", "")
	records, first := w.poll("nacked", "wait=1s")
	expectValues(t, records, 1)
	w.insist("POST /v1/consumer/nack?consumerId=nacked&ack="+pollID(first), "")
	records, _ = w.poll("nacked", "wait=1s&ack="+pollID(first))
	expectValues(t, records, 2)
}

// seekOfOnePartition rewinds partition 0 while a crash has left suspects in partition 1. Their
// isolation must not keep the member from partition 0, for which they now wait.
func seekOfOnePartition(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "crashed")
	w.write(w.movingKey())
	w.insist("PATCH /v1/groups/crashed/config", `{"countTimeouts":true}`)
	w.join("crashed", "")
	records, response := w.poll("crashed", "wait=2s")
	expectValues(t, records, 1)
	records, _ = w.poll("crashed", "wait=2s&ack="+pollID(response))
	expectValues(t, records, 2, 3)

	w.join("crashed", "")
	w.insist("POST /v1/groups/crashed/seek", `{"topic":"crashed","partition":0,"to":"earliest","force":true}`)
	records, response = w.poll("crashed", "wait=2s")
	expectValues(t, records, 1)
	records, _ = w.poll("crashed", "wait=2s&maxRecords=1&ack="+pollID(response))
	expectValues(t, records, 2)
}

func groupAtTheEnd(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "late")
	time.Sleep(2 * time.Second) // a new group tolerates that much clock skew
	w.join("late", "from=latest")
	w.write(w.movingKey())
	records, _ := w.poll("late", "wait=0s")
	expectValues(t, records, 3)
}

// grownTwice returns a topic with a record of each key from before, between and after two growths.
func grownTwice(t testing.TB, c *nodetest.Cluster, topic string) *world {
	w := newWorld(t, c, topic, 2)
	for _, partitions := range []int{5, 10, 0} {
		for key := range 10 {
			w.write(fmt.Sprint("k", key))
		}
		if partitions > 0 {
			w.grow(partitions)
		}
	}
	return w
}

// goConsumer prefetches, and commits only when it is asked for more records.
func goConsumer(t testing.TB, c *nodetest.Cluster) {
	w := grownTwice(t, c, "go")
	consumer, err := c.Client(client.Config{}).Consumer(client.ConsumerConfig{Group: "go", Topics: []string{"go"}, StartAt: client.Earliest})
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close(t.Context())
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()

	o := newOrder(t, "the consumer")
	for delivered, err := range consumer.Records(ctx) {
		if err != nil {
			break
		}
		value, _ := strconv.Atoi(string(delivered.Value))
		r := record{Key: string(delivered.Key), Value: value, Partition: int(delivered.Partition)}
		o.deliver(r)
		o.ack(r)
	}
	if !o.hasAll(w.written) {
		t.Errorf("it got only %v", o.acked)
	}
}

func stream(t testing.TB, c *nodetest.Cluster) {
	w := grownTwice(t, c, "streamed")
	response, err := c.HTTP.Get(c.URL(0) + "/v1/topic/streamed/stream?group=streamed&consumerId=streamed")
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatal(response, err)
	}
	defer response.Body.Close()
	defer time.AfterFunc(time.Minute, func() { response.Body.Close() }).Stop()

	o := newOrder(t, "the stream")
	var r record // of the current event
	for lines := bufio.NewScanner(response.Body); !o.hasAll(w.written); {
		if !lines.Scan() {
			t.Fatalf("the stream ended after %v", o.acked)
		}
		field, value, _ := strings.Cut(lines.Text(), ": ")
		switch {
		case field == "data":
			if err := json.Unmarshal([]byte(value), &r); err != nil {
				t.Fatal(err)
			}
		case field == "id" && r.Key != "":
			o.deliver(r)
			o.ack(r)
			w.insist("POST /v1/consumer/commit?consumerId=streamed&ack="+value, "")
			r = record{}
		}
	}
}

func unorderedQueue(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "unordered")
	w.createQueue("unordered", `"maxDeliveries":3`)
	if jobs := w.receive("unordered", "wait=1s&maxRecords=9"); len(jobs) != 2 {
		t.Errorf("got %+v, want both jobs at once", jobs)
	}
}

// purge passes over a delayed job beyond the boundary, which must not become deliverable by that.
func purge(t testing.TB, c *nodetest.Cluster) {
	w := newWorld(t, c, "purged", 1)
	key := w.movingKey()
	w.write(key)
	w.grow(2)
	w.createQueue("purged", `"ordering":"key","delays":true`)
	first := w.receive("purged", "wait=1s&lease=1m")
	expectValues(t, first, 1)
	w.post("/v1/topic/purged/messages", key, map[string]any{"headers": map[string]string{"skein-delay": "2s"}})
	counts := nodetest.Decode[topology.Purge](t, w.insist("POST /v1/queues/purged/purge", ""))
	if counts.Scheduled != 1 {
		t.Fatalf("the purge reports %+v, want one scheduled job", counts)
	}

	ack := func() { w.settle("purged", "ack", first[0]) }
	soonAfter(t, ack, func() []record { return w.receive("purged", "wait=20s") })
}

func settingTurnedOff(t testing.TB, c *nodetest.Cluster) {
	w := split(t, c, "off")
	w.join("off", "")
	records, first := w.poll("off", "wait=1s")
	expectValues(t, records, 1)
	turnOff := func() { w.insist("PATCH /v1/topics/off", `{"config":{"keepKeyOrder":false}}`) }
	soonAfter(t, turnOff, func() []record {
		records, _ := w.poll("off", "wait=20s&ack=none&ahead="+pollID(first))
		return records
	})
}

func TestT9CommitCountsOnceItIsDurable(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		w := split(t, nodetest.StartCluster(t, 1, "--commit-interval=5s"), "t")
		w.join("group", "")
		time.Sleep(6 * time.Second) // past the flush that follows the registration
		records, first := w.poll("group", "wait=1s")
		expectValues(t, records, 1)
		records, _ = w.poll("group", "wait=3s&ack="+pollID(first))
		expectValues(t, records)
		records, _ = w.poll("group", "wait=3s&ack=none")
		expectValues(t, records, 2)
	})
}

// The readers keep asking during their seek, which reaches one of the leaders late.
func TestT9SeekThatReachesOneLeaderLate(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		w := newWorld(t, c, "t", 3)
		for i := range 24 {
			if i == 12 {
				w.grow(6)
			}
			w.write(fmt.Sprint("k", i%12))
		}
		w.API = w.At(c.URL(1))
		rng := rand.New(rand.NewPCG(1, 1))
		drain := func(r reader) {
			for deadline := time.Now().Add(time.Minute); !r.hasAll(w.written); r.step(rng) {
				if time.Now().After(deadline) {
					t.Fatalf("reader %+v is stuck", r)
				}
			}
		}
		m := newMember(w, "group", true)
		k := newWorker(w, "queue")
		drain(m)
		drain(k)
		time.Sleep(time.Second) // until the commits are durable
		c.Slow(0, 100*time.Millisecond)

		var seeking sync.WaitGroup
		defer seeking.Wait()
		seeking.Go(func() { w.rewind("group") })
		m.order = newOrder(t, "group")
		drain(m)
		seeking.Go(func() { w.rewind("queue") })
		k.order = newOrder(t, "queue")
		drain(k)
	})
}
