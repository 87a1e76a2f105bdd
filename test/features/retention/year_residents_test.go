//go:build integration

package retention

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A resident is a sender and a receiver that run all year. It starts on a topic of its own, reports each
// value that it receives to y.inbox, and returns its sender.
type resident func(y *calendar, topic string) (send func(value string))

var residents = map[string]resident{
	"consumer": func(y *calendar, topic string) func(string) {
		cfg := client.ConsumerConfig{Group: topic, Topics: []string{topic}}
		y.keepRunning(topic, func(ctx context.Context) error {
			return y.resident.Consume(ctx, cfg, func(_ context.Context, r *client.Record) error { return y.inbox.add(r.Value) })
		})
		return y.nativeSender(topic)
	},
	"worker": func(y *calendar, topic string) func(string) {
		y.ok("PUT /v1/queues/"+topic, fmt.Sprintf(`{"topics":[%q]}`, topic))
		y.keepRunning(topic, func(ctx context.Context) error {
			cfg := client.WorkConfig{Queue: topic, Topic: topic}
			return y.resident.Work(ctx, cfg, func(_ context.Context, j *client.Job) error { return y.inbox.add(j.Value) })
		})
		return y.nativeSender(topic)
	},
	"feed": func(y *calendar, topic string) func(string) {
		y.keepRunning(topic, func(ctx context.Context) error {
			for r, err := range y.resident.Stream(ctx, topic, client.StreamOptions{From: "earliest"}) {
				if err != nil {
					return err
				}
				_ = y.inbox.add(r.Value)
			}
			return nil
		})
		return y.nativeSender(topic)
	},
	"push": func(y *calendar, topic string) func(string) {
		y.ok("PUT /v1/queues/"+topic, fmt.Sprintf(`{"topics":[%q],"push":"inbox"}`, topic))
		return y.nativeSender(topic)
	},
	"kafka": func(y *calendar, topic string) func(string) {
		y.keepPolling(topic, kgo.ConsumerGroup(topic))
		producer := y.Kafka()
		return func(value string) { y.must(y.produceKafka(producer, topic, value)) }
	},
	"transaction": func(y *calendar, topic string) func(string) {
		y.keepPolling(topic, kgo.ConsumerGroup(topic), kgo.ServerSideBalancer(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		producer := y.Kafka(kgo.TransactionalID(topic))
		used := time.Now()
		return func(value string) {
			err := y.transactKafka(producer, topic, value)
			// As in Kafka, an id expires after an idle week, and the application must create a new producer.
			if time.Since(used) > week && errors.Is(err, kerr.InvalidProducerIDMapping) {
				producer.Close()
				producer = y.Kafka(kgo.TransactionalID(topic))
				err = y.transactKafka(producer, topic, value)
			}
			y.must(err)
			used = time.Now()
		}
	},
}

// keepRunning runs a receiver, which must not return before the year ends.
func (y *calendar) keepRunning(name string, receive func(context.Context) error) {
	y.running.Go(func() {
		if err := receive(y.t.Context()); y.t.Context().Err() == nil {
			y.t.Errorf("%s has stopped: %v", name, err)
		}
	})
}

func (y *calendar) keepPolling(topic string, options ...kgo.Opt) {
	consumer := y.Kafka(append(options, kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())...)
	y.keepRunning(topic, func(ctx context.Context) error {
		for ctx.Err() == nil {
			// Errors are ignored, since a skip ends the member's session. It must rejoin by itself.
			consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
				_ = y.inbox.add(r.Value)
				_, _ = commitRequest(consumer, topic, r).RequestWith(ctx, consumer)
			})
		}
		return nil
	})
}

// commitRequest replaces franz-go's commits, which wait for a rebalance on a mutex and so stop virtual time.
func commitRequest(member *kgo.Client, group string, r *kgo.Record) *kmsg.OffsetCommitRequest {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = group
	request.MemberID, request.Generation = member.GroupMetadata()
	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic:      r.Topic,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Partition: r.Partition, Offset: r.Offset + 1, LeaderEpoch: r.LeaderEpoch}},
	}}
	return request
}

func (y *calendar) nativeSender(topic string) func(string) {
	return func(value string) {
		_, err := y.producer.Send(y.t.Context(), client.Record{Topic: topic, Key: []byte(value), Value: []byte(value)})
		y.must(err)
	}
}

func (y *calendar) produceKafka(producer *kgo.Client, topic, value string) error {
	return producer.ProduceSync(y.t.Context(), &kgo.Record{Topic: topic, Key: []byte(value), Value: []byte(value)}).FirstErr()
}

func (y *calendar) transactKafka(producer *kgo.Client, topic, value string) error {
	if err := producer.BeginTransaction(); err != nil {
		return err
	}
	if err := y.produceKafka(producer, topic, value); err != nil {
		return err
	}
	return producer.EndTransaction(y.t.Context(), kgo.TryCommit)
}

// inbox counts the values that have been received. It has no channel, because the webhook's receiver
// runs outside the bubble.
type inbox struct {
	mu     sync.Mutex
	values map[string]int
}

// add returns nil, as a handler that succeeds does.
func (in *inbox) add(value []byte) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.values[string(value)]++
	return nil
}

// take returns how often a value has been received, and forgets it.
func (in *inbox) take(value string) int {
	in.mu.Lock()
	defer in.mu.Unlock()
	defer delete(in.values, value)
	return in.values[value]
}

const webhookAddr = "127.0.3.1:80" // in the simulated network

// serveWebhook makes the inbox the receiver of the webhook "inbox".
func (y *calendar) serveWebhook() {
	listener, err := y.Network.Listen(webhookAddr)
	y.must(err)
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		value, _ := io.ReadAll(r.Body) // a part matches no awaited value
		_ = y.inbox.add(value)
	})}
	go func() { _ = server.Serve(listener) }()
	y.t.Cleanup(func() { server.Close() })
}

// defineWebhook returns the brokers' flag for the webhook "inbox".
func defineWebhook(t *testing.T) (flag string) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"secret":   "whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=",
		"webhooks": fmt.Sprintf(`webhooks: [{name: inbox, url: %q, secret-file: secret, queues: ["*"], topics: ["*"]}]`, "http://"+webhookAddr),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return "--webhooks-file=" + filepath.Join(dir, "webhooks")
}
