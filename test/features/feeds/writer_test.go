//go:build integration

package feeds

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// pauseWrites waits for the writes in flight, so that the model knows every stored record. It holds
// back other writes until resume is called.
func (w *world) pauseWrites() (resume func()) {
	w.writeTurn <- struct{}{}
	return func() { <-w.writeTurn }
}

// writeSteadily writes to all topics until the test ends.
func (w *world) writeSteadily(rng *rand.Rand) {
	for w.sleep(time.Duration(rng.IntN(800)) * time.Millisecond) {
		w.writeRound(rng, pick(rng, w.topics))
	}
}

// amidWrites calls do while writes follow each other about as fast as they reach the streams.
func (w *world) amidWrites(t *topic, do func()) {
	rng := w.newRand()
	var writing sync.WaitGroup
	defer writing.Wait()
	writing.Go(func() {
		for range 12 {
			w.writeRound(rng, t)
			time.Sleep(time.Duration(rng.IntN(4)) * time.Millisecond)
		}
	})
	do()
}

// writeRound writes small records to some partitions at once.
func (w *world) writeRound(rng *rand.Rand, t *topic) {
	defer w.pauseWrites()()
	var requests sync.WaitGroup
	defer requests.Wait()
	for _, partition := range rng.Perm(len(t.logs))[:1+rng.IntN(2)] {
		var records []*record
		for range 1 + rng.IntN(5) {
			records = append(records, w.newRecord(rng, t, partition, pick(rng, []int{0, 0, 0, 30, 1000})))
		}
		requests.Go(func() { w.produce(t, records) })
	}
}

// flood writes about that many bytes that s selects, between records that it may not select.
func (w *world) flood(s *stream, bytes int) {
	for remaining := bytes; remaining > 0; {
		size := bytes / pick(w.rng, []int{6, 6, 18, 45, 120})
		remaining -= size
		resume := w.pauseWrites()
		partition := pick(w.rng, s.selectedPartitions())
		large := w.newRecord(w.rng, s.topic, partition, size)
		s.filter.fit(w.rng, large)
		w.produce(s.topic, []*record{large, w.newRecord(w.rng, s.topic, partition, 0)})
		resume()
		time.Sleep(time.Duration(w.rng.IntN(10)) * time.Millisecond)
	}
}

// produce stores records of one partition exactly once, and adds them to the model.
func (w *world) produce(t *topic, records []*record) {
	var contents []content
	for _, r := range records {
		contents = append(contents, r.content(true))
	}
	body, _ := json.Marshal(contents) // they have only strings
	request := fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", t.name, records[0].partition)
	response, err := w.repeat(request, string(body), "Content-Type", "application/vnd.skein.records+json",
		"Accept", "application/json", "Idempotency-Key", fmt.Sprint(records[0].serial))
	var receipts []struct{ Offset int64 }
	if err == nil {
		err = json.Unmarshal([]byte(response.Body), &receipts)
	}
	if err != nil {
		w.report(err)
		return
	}
	for i, r := range records {
		r.offset = receipts[i].Offset
	}
	t.add(records)
}

// transaction is an open Kafka transaction.
type transaction struct {
	w       *world
	topic   *topic
	client  *kgo.Client
	records []*record
}

func (w *world) begin(t *topic) *transaction {
	client := w.kafka(kgo.TransactionalID("transaction"), kgo.TransactionTimeout(10*time.Minute))
	w.must(client.BeginTransaction())
	return &transaction{w: w, topic: t, client: client}
}

func (x *transaction) write() {
	w := x.w
	defer w.pauseWrites()()
	var records []*record
	var converted []*kgo.Record
	for range 12 {
		r := w.newRecord(w.rng, x.topic, w.rng.IntN(len(x.topic.logs)), 0)
		r.state = uncommitted
		c := &kgo.Record{Topic: x.topic.name, Partition: int32(r.partition), Value: []byte(r.value)}
		if r.key != "" {
			c.Key = []byte(r.key)
		}
		for _, h := range r.headers {
			c.Headers = append(c.Headers, kgo.RecordHeader{Key: h.name, Value: []byte(h.value)})
		}
		records = append(records, r)
		converted = append(converted, c)
	}
	w.must(x.client.ProduceSync(w.t.Context(), converted...).FirstErr())
	for i, r := range records {
		r.offset = converted[i].Offset
	}
	x.topic.add(records)
	x.records = append(x.records, records...)
}

func (x *transaction) end(outcome recordState) {
	defer x.client.Close()
	x.w.must(x.client.EndTransaction(x.w.t.Context(), outcome == committed))
	defer x.w.pauseWrites()()
	for _, r := range x.records {
		r.state = outcome
	}
}
