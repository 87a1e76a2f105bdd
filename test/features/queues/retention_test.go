//go:build integration

package queues

import (
	"strings"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const recordsType = "application/vnd.skein.records+json"

// A delay must end within the retention, however it is given.
func delayHeaders(q *queue) {
	const record = `{"topic":"$Q","value":"a","headers":[["skein-delay","30d"]]}`
	producer, err := q.client(q.api.Next()).Producer(client.ProducerConfig{})
	must(q, err)
	defer producer.Close(q.Context())
	send := func() error {
		headers := []client.Header{{Name: topology.HeaderDelay, Value: []byte("30d")}}
		_, err := producer.Send(q.Context(), client.Record{Topic: q.name, Headers: headers})
		return err
	}
	bare := client.Record{Topic: q.name, Headers: []client.Header{{Name: topology.HeaderDelay, Value: []byte("30")}}}
	if _, err := producer.Send(q.Context(), bare); err == nil || !strings.Contains(err.Error(), "no unit") {
		q.Errorf("a batch with a delay of 30 gave %v", err)
	}
	q.want(400, "POST /v1/topic/$Q/messages", record, "Content-Type", recordsType)
	q.want(400, "POST /v1/topic/$Q/messages", "1", "Skein-Header-skein-deliver-at", "9000-01-01T00:00:00Z")
	q.want(400, "POST /v1/transactions", record)
	if err := send(); err == nil || !strings.Contains(err.Error(), "retainUnsettled") {
		q.Errorf("a batch gave %v", err)
	}

	q.name += "-kept"
	q.want(400, "POST /v1/topics", `{"name":"$Q","config":{"retainUnsettled":true,"cleanupPolicy":"compact"}}`)
	q.want(201, "POST /v1/topics", `{"name":"$Q","partitions":1,"config":{"retainUnsettled":true}}`)
	must(q, send())
	q.want(200, "POST /v1/topic/$Q/messages", record, "Content-Type", recordsType)
	q.want(200, "POST /v1/topic/$Q/messages?delay=3650d", "1")
	q.want(400, "POST /v1/topic/$Q/messages?delay=3651d", "1")
}

func countsWithoutAWorker(q *queue) {
	q.want(200, "PATCH /v1/topics/$Q", `{"config":{"retentionBytes":"4KiB"}}`)
	q.create(`"ordering":"key"`)
	q.produce("partition=0", "a1", "a2")
	q.produce("partition=0&delay=1h", "a3", "b1")
	q.produce("partition=0", "b2", "c1")
	q.awaitCounts("backlog=3 delayed=3")
	nodetest.Await(q, "two runnable jobs, and their share of the retention", func() bool {
		s := q.status()
		return s.Runnable == 2 && s.RetentionUsed > 0.01 && s.RetentionUsed < 0.8
	})
}

func redeliveryMarkers(q *queue) {
	q.create(`"delays":false`)
	q.want(200, "POST /v1/topic/$Q/messages?partition=0", `{"value":null,"headers":[["skein-dlq-sent-back","0"]]}`, "Content-Type", recordsType)
	q.produce("partition=0", "a1")
	q.awaitCounts("backlog=1")
	q.takeOne("a1", 1)
}
