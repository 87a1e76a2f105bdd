//go:build integration

package health

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A workload writes its nth record and reads it back. It repeats no request that has failed.
type workload func(n int) error

// runRounds runs the workloads concurrently, each for the given number of records.
func (c cluster) runRounds(rounds int, workloads map[string]workload) {
	var running sync.WaitGroup
	defer running.Wait()
	for name, round := range workloads {
		running.Go(func() {
			for n := range rounds {
				if err := round(n); err != nil {
					c.t.Errorf("%s, record %d: %v", name, n, err)
					return
				}
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
}

func (c cluster) createTopic(name string) {
	c.at(0).Want(201, "POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, partitions))
}

func recordText(n int) string { return fmt.Sprintf(`"record %d"`, n) }

// expect sends a request whose response must have the status and contain the text.
func expect(api *nodetest.API, status int, text, request, body string) (nodetest.Response, error) {
	r, err := api.Try(request, body)
	if err == nil && (r.Status != status || !strings.Contains(r.Body, text)) {
		err = fmt.Errorf("%s: status %d, want %d with %s: %v %s", request, r.Status, status, text, r.Header, r.Body)
	}
	return r, err
}

func writeRecord(api *nodetest.API, topic string, n int) error {
	request := fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, n%partitions)
	_, err := expect(api, http.StatusOK, "", request, recordText(n))
	return err
}

// groupWorkload polls through one broker, which proxies the polls to the others.
func (c cluster) groupWorkload(topic string, broker int, write workload) workload {
	c.createTopic(topic)
	api := c.at(broker)
	api.Want(200, fmt.Sprintf("PUT /v1/consumer/register?consumerId=%s&group=%[1]s&topic=%[1]s", topic), "")
	ack := "none"
	return func(n int) error {
		if err := write(n); err != nil {
			return err
		}
		poll := fmt.Sprintf("POST /v1/consumer/poll?consumerId=%s&wait=10s&ack=%s", topic, ack)
		r, err := expect(api, http.StatusOK, recordText(n), poll, "")
		ack = r.Header.Get("Skein-Poll-Id")
		return err
	}
}

func (c cluster) httpWorkload(broker int) workload {
	topic := fmt.Sprint("http-", broker)
	api := c.API(c.t)
	return c.groupWorkload(topic, broker, func(n int) error { return writeRecord(api, topic, n) })
}

// binaryWorkload writes with PolarStreams' binary protocol.
func (c cluster) binaryWorkload() workload {
	const opStartup, opReady, opProduce, opProduced = 1, 2, 4, 5
	nc, err := c.Dial(c.t.Context(), "tcp", c.Broker(1).BinaryAddr)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { nc.Close() })
	exchange := func(op, wantOp byte, body []byte) error {
		frame := binary.BigEndian.AppendUint32([]byte{1, 0, 0, 1, op}, uint32(len(body)))
		frame = binary.BigEndian.AppendUint32(frame, crc32.ChecksumIEEE(frame))
		if _, err := nc.Write(append(frame, body...)); err != nil {
			return err
		}
		var header [13]byte
		_, err := io.ReadFull(nc, header[:])
		if err == nil && header[4] != wantOp {
			err = fmt.Errorf("response with opcode %d, want %d", header[4], wantOp)
		}
		return err
	}
	if err := exchange(opStartup, opReady, nil); err != nil {
		c.t.Fatal(err)
	}
	return c.groupWorkload("binary", 2, func(n int) error {
		body := binary.BigEndian.AppendUint32([]byte("\x00\x06binary"), uint32(len(recordText(n))))
		return exchange(opProduce, opProduced, append(body, recordText(n)...))
	})
}

// queueWorkload receives and acknowledges each job singly.
func (c cluster) queueWorkload(broker int) workload {
	topic := fmt.Sprint("queue-", broker)
	c.createTopic(topic)
	api := c.at(broker)
	return func(n int) error {
		if err := writeRecord(api, topic, n); err != nil {
			return err
		}
		receive := fmt.Sprintf("POST /v1/queues/%s/receive?topic=%[1]s&wait=10s", topic)
		r, err := expect(api, http.StatusOK, recordText(n), receive, "")
		if err != nil {
			return err
		}
		receipt := nodetest.Decode[[]struct{ Receipt string }](c.t, r)[0].Receipt
		_, err = expect(api, http.StatusNoContent, "", fmt.Sprintf("POST /v1/queues/%s/ack?receipt=%s", topic, receipt), "")
		return err
	}
}

func (c cluster) sqsWorkload() workload {
	api := c.API(c.t)
	if _, err := api.SQS("CreateQueue", sqstest.Request{"QueueName": "sqs"}); err != nil {
		c.t.Fatal(err)
	}
	return func(n int) error {
		if _, err := api.SQS("SendMessage", sqstest.Request{"QueueUrl": "sqs", "MessageBody": recordText(n)}); err != nil {
			return err
		}
		r, err := api.SQS("ReceiveMessage", sqstest.Request{"QueueUrl": "sqs", "WaitTimeSeconds": 10})
		if err != nil {
			return err
		}
		if len(r.Messages) != 1 || r.Messages[0].Body != recordText(n) {
			return fmt.Errorf("received %+v", r.Messages)
		}
		_, err = api.SQS("DeleteMessage", sqstest.Request{"QueueUrl": "sqs", "ReceiptHandle": r.Messages[0].ReceiptHandle})
		return err
	}
}

// kafkaWorkload writes in transactions, whose markers are calls between brokers. Unlike the other
// clients, franz-go retries, as the protocol requires.
func (c cluster) kafkaWorkload() workload {
	c.createTopic("kafka")
	producer := c.Kafka(kgo.TransactionalID("kafka"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	consumer := c.Kafka(kgo.ConsumeTopics("kafka"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	return func(n int) error {
		ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
		defer cancel()
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		record := &kgo.Record{Topic: "kafka", Partition: int32(n % partitions), Value: []byte(recordText(n))}
		produceErr := producer.ProduceSync(ctx, record).FirstErr()
		if err := errors.Join(produceErr, producer.EndTransaction(ctx, kgo.TryCommit)); err != nil {
			return err
		}
		fetches := consumer.PollFetches(ctx)
		if records := fetches.Records(); len(records) != 1 || string(records[0].Value) != recordText(n) {
			return fmt.Errorf("fetched %d records: %v", len(records), fetches.Errors())
		}
		return nil
	}
}
