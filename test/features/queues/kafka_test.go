//go:build integration

package queues

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// kafka returns a client that produces to partition 0 of the topic.
func (q *queue) kafka(options ...kgo.Opt) *kgo.Client {
	return q.c.Kafka(append(options, kgo.DefaultProduceTopic(q.name), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
}

// Reads are committed (Q3).
func kafkaTransactions(q *queue) {
	c := q.kafka(kgo.TransactionalID(q.name))
	for i, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		inside, after := fmt.Sprint("a", i), fmt.Sprint("b", i)
		must(q, c.BeginTransaction())
		must(q, c.ProduceSync(q.Context(), kgo.StringRecord(inside)).FirstErr())
		q.produce("partition=0", after)
		q.wantNone()
		must(q, c.EndTransaction(q.Context(), end))
		if end == kgo.TryCommit {
			q.settle("ack", q.takeOne(inside, 1))
		}
		q.settle("ack", q.takeOne(after, 1))
	}
	q.wantNone()
	q.awaitCounts("acked=3")
}

// The delay counts from the append time, whatever the record's timestamp (Q7).
func kafkaDelay(q *queue) {
	delayed := func(value, delay string, timestamp time.Duration) *kgo.Record {
		return &kgo.Record{Value: []byte(value), Timestamp: time.Now().Add(timestamp), Headers: []kgo.RecordHeader{{Key: "skein-delay", Value: []byte(delay)}}}
	}
	must(q, q.kafka().ProduceSync(q.Context(), delayed("a1", "1h", -2*time.Hour), delayed("a2", "1ms", 30*time.Minute)).FirstErr())
	q.takeOne("a2", 1)
	q.awaitCounts("backlog=1 leased=1 delayed=1")

	for _, h := range []kgo.RecordHeader{
		{Key: "skein-delay", Value: []byte("PT1H")},
		{Key: "skein-delay"},
		{Key: "skein-deliver-at", Value: []byte("1900000000")},
		{Key: "Skein-Delay", Value: []byte("1h")},
		{Key: "skein-deliver-at", Value: []byte("2030-01-01T10:00+01:00[Europe/Paris]")},
	} {
		err := q.kafka().ProduceSync(q.Context(), &kgo.Record{Value: []byte("b"), Headers: []kgo.RecordHeader{h}}).FirstErr()
		if !errors.Is(err, kerr.InvalidRecord) {
			q.Errorf("%s=%s: got %v, want INVALID_RECORD", h.Key, h.Value, err)
		}
	}
	undelayed := &kgo.Record{Value: []byte("a4"), Headers: []kgo.RecordHeader{{Key: "skein-deliver-at", Value: []byte("0")}}}
	must(q, q.kafka().ProduceSync(q.Context(), delayed("a3", "3600000", 0), undelayed).FirstErr())
	q.takeOne("a4", 1)
	q.awaitCounts("backlog=2 leased=2 delayed=2")
}

// Deleted records are settled without a letter, and free their keys.
func deletedRecords(q *queue) {
	q.create(`"ordering":"key"`)
	q.produce("partition=0", "a1", "a2", "b1", "a3")
	q.settle("nack?delay=0s", q.take("lease=1h", "a1", "b1")...)
	var offsets kadm.Offsets
	offsets.AddOffset(q.name, 0, 3, -1)
	deleted, err := kadm.NewClient(q.kafka()).DeleteRecords(q.Context(), offsets)
	must(q, err)
	must(q, deleted.Error())
	nodetest.Await(q, "a loss to show before any receive", func() bool { return q.status().Lost > 0 })
	q.settle("ack", q.takeOne("a3", 1))
	q.wantNone()
	if s := q.status(); s.Backlog != 0 || s.Dead != 0 || s.Acked != 1 {
		q.Errorf("the counts are %+v", s.QueueCounts)
	}
}
