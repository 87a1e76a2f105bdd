// Command kafka produces an order and consumes the topic with franz-go.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kgo"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	brokers := cmp.Or(os.Getenv("KAFKA_BROKERS"), "127.0.0.1:9092")
	c, err := kgo.NewClient(
		kgo.SeedBrokers(strings.Split(brokers, ",")...),
		kgo.AllowAutoTopicCreation(),
		kgo.ConsumerGroup("go-kafka"),
		kgo.ConsumeTopics("orders"),
		kgo.AutoCommitMarks(),
	)
	if err != nil {
		return err
	}
	defer c.Close()

	order := &kgo.Record{Topic: "orders", Key: []byte("customer-7"), Value: []byte(`{"source":"go-kafka"}`)}
	if err := c.ProduceSync(ctx, order).FirstErr(); err != nil {
		return err
	}

	for {
		fetches := c.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for record := range fetches.RecordsAll() {
			if _, err := fmt.Printf("%s %s\n", record.Key, record.Value); err != nil {
				return err
			}
			c.MarkCommitRecords(record) // committed in the background and on Close
		}
	}
}
