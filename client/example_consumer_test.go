package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/skeinmq/skein/client"
)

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
	consumer, err := c.Consumer(client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}, StartAt: client.Earliest})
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
		Group: "billing", Topics: []string{"orders"}, StartAt: client.Earliest, Commit: client.ManualCommit,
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
