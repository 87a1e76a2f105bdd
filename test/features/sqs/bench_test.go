//go:build cluster

package sqs

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

// BenchmarkOneGroup compares one FIFO group with a standard queue on three brokers. In each iteration, one
// client sends 2,000 messages to each queue in batches of ten, and then drains it. It uses the brokers in turn.
func BenchmarkOneGroup(b *testing.B) {
	const batches, size = 200, 10
	brokers := harness.StartCluster(b, harness.ClusterOptions{}).Live()
	calls := 0
	call := func(operation string, request sqstest.Request) *sqstest.Response {
		calls++
		client := sqstest.Client{Endpoint: brokers[calls%len(brokers)].URL(harness.AdminPort, "")}
		response, err := client.Call(b.Context(), operation, request)
		if err != nil || len(response.Failed) > 0 {
			b.Fatalf("%s: %+v, %v", operation, response, err)
		}
		return response
	}
	call("CreateQueue", sqstest.Request{"QueueName": "standard"})
	call("CreateQueue", sqstest.Request{"QueueName": "group.fifo", "Attributes": map[string]string{"FifoQueue": "true", "ContentBasedDeduplication": "true"}})

	send := func(queue string) {
		for range batches {
			var entries []sqstest.Request
			for i := range size {
				body := strconv.Itoa(calls*size+i) + strings.Repeat("x", 100)
				entries = append(entries, sqstest.Request{"Id": strconv.Itoa(i), "MessageGroupId": "g", "MessageBody": body})
			}
			call("SendMessageBatch", sqstest.Request{"QueueUrl": queue, "Entries": entries})
		}
	}
	drain := func(queue string) {
		for left := batches * size; left > 0; {
			var entries []sqstest.Request
			received := call("ReceiveMessage", sqstest.Request{"QueueUrl": queue, "MaxNumberOfMessages": size, "WaitTimeSeconds": 20})
			for i, m := range received.Messages {
				entries = append(entries, sqstest.Request{"Id": strconv.Itoa(i), "ReceiptHandle": m.ReceiptHandle})
			}
			call("DeleteMessageBatch", sqstest.Request{"QueueUrl": queue, "Entries": entries})
			left -= len(entries)
		}
	}
	took := map[string]time.Duration{}
	for b.Loop() {
		for _, queue := range []string{"standard", "group.fifo"} {
			began := time.Now()
			send(queue)
			sent := time.Now()
			drain(queue)
			took[queue+"-sent/s"] += sent.Sub(began)
			took[queue+"-drained/s"] += time.Since(sent)
		}
	}
	for unit, d := range took {
		b.ReportMetric(float64(b.N*batches*size)/d.Seconds(), unit)
	}
}
