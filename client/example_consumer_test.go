package client_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

// Handle the records of several partitions at a time, until the process is told to stop.
func ExampleClient_Consume() {
	servers, closeServers := client.GroupForExamples() // "10.0.0.1", "10.0.0.2", "10.0.0.3"
	defer closeServers()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	cfg := client.ConsumerConfig{
		Group: "billing", Topics: []string{"orders"},
		Concurrency: 8, HandlerTimeout: 30 * time.Second, MaxAttempts: 10,
	}
	err = c.Consume(ctx, cfg, func(_ context.Context, rec *client.Record) error {
		var order struct{ OrderID int }
		if err := json.Unmarshal(rec.Value, &order); err != nil {
			return fmt.Errorf("%w: %w", client.ErrDeadLetter, err) // a retry cannot help
		}
		if order.OrderID == 3 {
			stop() // this call still finishes, and is committed
		}
		fmt.Println("billed", order.OrderID)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output:
	// billed 1
	// billed 2
	// billed 3
}

// Consume records in a group. Offsets are committed automatically as the loop advances.
func ExampleConsumer_Records() {
	servers, stop := client.GroupForExamples() // "10.0.0.1", "10.0.0.2", "10.0.0.3"
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	consumer, err := c.Consumer(client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}})
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close(ctx)

	for rec, err := range consumer.Records(ctx) {
		if err != nil {
			log.Fatal(err) // ctx is done, or a broker returned a permanent error
		}
		fmt.Printf("%d: %s\n", rec.Offset, rec.Value)
		if rec.Offset == 2 {
			break
		}
	}
	// Output:
	// 0: {"orderId":1}
	// 1: {"orderId":2}
	// 2: {"orderId":3}
}

// Commit offsets manually after storing the results of each batch.
func ExampleConsumer_Commit() {
	servers, stop := client.GroupForExamples()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	consumer, err := c.Consumer(client.ConsumerConfig{
		Group: "billing", Topics: []string{"orders"}, Commit: client.ManualCommit,
	})
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close(ctx)

	for done := 0; done < 3; {
		records, err := consumer.Poll(ctx, 100)
		if err != nil {
			log.Fatal(err)
		}
		// Process the records and store the results here.
		if err := consumer.Commit(ctx, records...); err != nil {
			log.Print(err) // for example after a rebalance; the records are redelivered
		}
		done += len(records)
	}
	fmt.Println("committed")
	// Output: committed
}

// Nack a failed record to retry it later. After repeated failures it goes to the group's
// dead-letter topic.
func ExampleConsumer_Nack() {
	var consumer *client.Consumer
	process := func(*client.Record) error { return nil }
	work := func(ctx context.Context) error {
		for rec, err := range consumer.Records(ctx) {
			if err != nil {
				return err
			}
			if err := process(rec); err != nil {
				err = consumer.Nack(ctx, rec, client.NackOptions{Delay: time.Minute, Reason: err.Error()})
				if err != nil {
					return err // the record is uncommitted, so it is redelivered anyway
				}
			}
		}
		return nil
	}
	_ = work
}

// Read the last records of a partition without a consumer group.
func ExampleClient_Read() {
	servers, stop := client.GroupForExamples()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	for rec, err := range c.Read(ctx, "orders", 1, client.FromLast(2).ToEnd()) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%d: %s\n", rec.Offset, rec.Value)
	}
	// Output:
	// 1: {"orderId":2}
	// 2: {"orderId":3}
}
