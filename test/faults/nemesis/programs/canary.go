// Command programs uses the Go library at a steady rate. See ../libraries.py.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"log"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
)

func main() {
	ctx := context.Background()
	topic := os.Args[2]
	partitions, err := strconv.Atoi(os.Args[3])
	check(err)
	c, err := client.New(client.Config{Servers: strings.Split(os.Args[1], ",")})
	check(err)
	producer, err := c.Producer(client.ProducerConfig{Manual: true})
	check(err)
	consumer, err := c.Consumer(client.ConsumerConfig{Group: topic + "-group", Topics: []string{topic}, StartAt: client.Earliest})
	check(err)

	for partition := range int32(partitions) {
		go write(ctx, producer, topic, partition)
		go reportAll("reads", c.Read(ctx, topic, partition, client.FromEarliest()))
	}
	go transact(ctx, c, topic)
	go reportAll("polls", consumer.Records(ctx))
	err = c.Work(ctx, client.WorkConfig{Queue: topic, Topic: topic, Concurrency: 32}, func(_ context.Context, job *client.Job) error {
		report("jobs", &job.Record)
		return nil
	})
	check(err)
}

// awaitTick lets the writes share requests, which keeps the load low.
func awaitTick() {
	const interval = 1500 * time.Millisecond
	time.Sleep(time.Until(time.Now().Add(interval).Truncate(interval)))
}

func write(ctx context.Context, producer *client.Producer, topic string, partition int32) {
	for n := 0; ; n++ {
		record := client.Record{Topic: topic, Partition: partition, Value: fmt.Appendf(nil, `{"id":"%d-%d"}`, partition, n)}
		_, err := producer.Send(ctx, record)
		check(err)
		report("writes", &record)
		awaitTick()
	}
}

func transact(ctx context.Context, c *client.Client, topic string) {
	for n := 0; ; n++ {
		record := client.Record{Topic: topic, Key: fmt.Append(nil, n), Value: fmt.Appendf(nil, `{"id":"transaction-%d"}`, n)}
		_, err := c.Transact(ctx, record)
		check(err)
		report("transactions", &record)
		awaitTick()
	}
}

func reportAll(operation string, records iter.Seq2[*client.Record, error]) {
	for record, err := range records {
		check(err)
		report(operation, record)
	}
}

func report(operation string, record *client.Record) {
	var value struct{ ID string }
	check(json.Unmarshal(record.Value, &value))
	if value.ID != "" { // ballast has none
		fmt.Println(operation, record.Partition, value.ID)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
