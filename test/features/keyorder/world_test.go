//go:build integration

package keyorder

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const recordsJSON = "application/vnd.skein.records+json"

// world is a topic with default settings. The values of each key count from 1.
type world struct {
	*nodetest.API
	t       testing.TB
	topic   string
	written map[string]int // by key
}

func newWorld(t testing.TB, c *nodetest.Cluster, topic string, partitions int) *world {
	w := &world{API: c.API(t), t: t, topic: topic, written: map[string]int{}}
	w.insist("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, partitions))
	return w
}

// insist repeats a request until it succeeds, as a client does during a failover.
func (w *world) insist(request, body string, header ...string) nodetest.Response {
	w.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		r, err := w.Try(request, body, header...)
		if err == nil && r.Status < http.StatusMultipleChoices {
			return r
		}
		if time.Now().After(deadline) {
			w.t.Fatalf("%s: status %d, error %v: %s", request, r.Status, err, r.Body)
		}
	}
}

func (w *world) grow(partitions int) {
	w.t.Helper()
	w.insist("PATCH /v1/topics/"+w.topic, fmt.Sprintf(`{"partitions":%d}`, partitions))
}

// write appends the next record of a key.
func (w *world) write(key string) {
	w.t.Helper()
	w.post("/v1/topic/"+w.topic+"/messages", key, map[string]any{})
}

// transact is like write, but uses an HTTP transaction.
func (w *world) transact(key string) {
	w.t.Helper()
	w.post("/v1/transactions", key, map[string]any{"topic": w.topic})
}

func (w *world) post(path, key string, fields map[string]any) {
	w.t.Helper()
	w.written[key]++
	fields["key"] = key
	fields["value"] = w.written[key]
	body, _ := json.Marshal([]any{fields})
	id := fmt.Sprint(w.topic, "-", key, "-", w.written[key])
	w.insist("POST "+path, string(body), "Content-Type", recordsJSON, "Idempotency-Key", id)
}

// movingKey returns a key that partition 1 gets once the topic has two.
func (w *world) movingKey() string {
	grown := nodetest.Decode[topology.Topic](w.t, w.insist("GET /v1/topics/"+w.topic, ""))
	grown.Partitions = 2
	for i := 0; ; i++ {
		key := fmt.Sprint("k", i)
		if grown.PartitionOfKey([]byte(key)) == 1 {
			return key
		}
	}
}

// record is a delivered record or job.
type record struct {
	Key       string
	Value     int
	Partition int
	Offset    int
	Receipt   string
	ID        string
}

// join registers a member whose id is also the name of its group.
func (w *world) join(id, options string) {
	w.t.Helper()
	w.insist(fmt.Sprintf("PUT /v1/consumer/register?consumerId=%s&group=%s&topic=%s&%s", id, id, w.topic, options), "")
}

// poll returns no records after a failure.
func (w *world) poll(id, options string) (records []record, r nodetest.Response) {
	r, _ = w.Try("POST /v1/consumer/poll?consumerId="+id+"&"+options, "", "Accept", recordsJSON)
	if r.Status != http.StatusOK {
		return nil, r
	}
	type item struct {
		Partition int
		Records   []record
	}
	for _, it := range nodetest.Decode[[]item](w.t, r) {
		for _, delivered := range it.Records {
			delivered.Partition = it.Partition
			records = append(records, delivered)
		}
	}
	return records, r
}

func pollID(r nodetest.Response) string { return r.Header.Get("Skein-Poll-Id") }

func (w *world) createQueue(name, settings string) {
	w.t.Helper()
	w.insist("PUT /v1/queues/"+name, fmt.Sprintf(`{"topics":[%q],%s}`, w.topic, settings))
}

// receive returns no jobs after a failure.
func (w *world) receive(queue, options string) []record {
	r, _ := w.Try("POST /v1/queues/"+queue+"/receive?topic="+w.topic+"&"+options, "")
	if r.Status > http.StatusNoContent {
		w.t.Logf("receive from %s: %s", queue, r.Body)
	}
	if r.Status != http.StatusOK {
		return nil
	}
	return nodetest.Decode[[]record](w.t, r)
}

// settle acks or nacks a job. The outcome may be unknown.
func (w *world) settle(queue, verdict string, job record) {
	_, _ = w.Try("POST /v1/queues/"+queue+"/"+verdict, fmt.Sprintf(`{"receipts":[%q]}`, job.Receipt))
}

// killAndRetry takes a job out of key order, and leaves it unfinished for a day. It reports false if the
// job may still have its place.
func (w *world) killAndRetry(queue string, job record) bool {
	w.t.Helper()
	r, err := w.Try("POST /v1/queues/"+queue+"/nack?dead=true", fmt.Sprintf(`{"receipts":[%q]}`, job.Receipt))
	if err != nil || r.Status != http.StatusNoContent {
		return false
	}
	w.insist("POST /v1/queues/"+queue+"/jobs/"+job.ID+"/retry?delay=24h", "")
	return true
}

func (w *world) rewind(reader string) {
	w.t.Helper()
	w.insist("POST /v1/groups/"+reader+"/seek", fmt.Sprintf(`{"topic":%q,"to":"earliest","force":true}`, w.topic))
}

// order checks what one reader gets.
type order struct {
	t          testing.TB
	reader     string
	partitions map[string][]int // by key, the partition of each value that was delivered
	acked      map[string]int   // by key, the highest value that the reader has tried to acknowledge
}

func newOrder(t testing.TB, reader string) *order {
	return &order{t: t, reader: reader, partitions: map[string][]int{}, acked: map[string]int{}}
}

// deliver allows repeats, but only within the key's latest partition.
func (o *order) deliver(r record) {
	o.t.Helper()
	seen := o.partitions[r.Key]
	switch {
	case r.Key == "":
	case r.Value > len(seen)+1:
		o.t.Fatalf("%s got %+v after value %d of its key", o.reader, r, len(seen))
	case r.Value == len(seen)+1:
		hasMoved := len(seen) > 0 && seen[len(seen)-1] != r.Partition
		if hasMoved && o.acked[r.Key] < len(seen) {
			o.t.Fatalf("%s got %+v before it acknowledged the key's previous partition", o.reader, r)
		}
		o.partitions[r.Key] = append(seen, r.Partition)
	case seen[len(seen)-1] != r.Partition:
		o.t.Fatalf("%s got %+v again, after its key had moved to partition %d", o.reader, r, seen[len(seen)-1])
	}
}

func (o *order) ack(records ...record) {
	for _, r := range records {
		o.acked[r.Key] = max(o.acked[r.Key], r.Value)
	}
}

func (o *order) hasAll(written map[string]int) bool {
	for key, last := range written {
		if o.acked[key] < last {
			return false
		}
	}
	return true
}
