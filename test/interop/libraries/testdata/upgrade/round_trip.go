// Produces, consumes or works off numbers. See roundTrip.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1], os.Getenv("TOPIC")); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, role, topic string) error {
	c, err := client.New(client.Config{Servers: strings.Split(os.Getenv("SKEIN_URL"), ",")})
	if err != nil {
		return err
	}
	defer c.Close()
	switch role {
	case "produce":
		return produce(ctx, c, topic)
	case "consume":
		cfg := client.ConsumerConfig{Group: topic + "-group", Topics: []string{topic}, StartAt: client.Earliest, Concurrency: 4}
		return c.Consume(ctx, cfg, func(_ context.Context, record *client.Record) error { return handle(record.Value) })
	default:
		cfg := client.WorkConfig{Queue: topic + "-queue", Topic: topic, Concurrency: 4, Lease: 8 * time.Second}
		return c.Work(ctx, cfg, func(_ context.Context, job *client.Job) error { return handle(job.Value) })
	}
}

func produce(ctx context.Context, c *client.Client, topic string) error {
	producer, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	for n := 0; ; n++ {
		if _, err := os.Stat(os.Getenv("STOP")); err == nil {
			return producer.Close(ctx)
		}
		number := []byte(strconv.Itoa(n))
		if _, err := producer.Send(ctx, client.Record{Topic: topic, Key: number, Value: number}); err != nil {
			return err
		}
		fmt.Println("stored", n)
		time.Sleep(20 * time.Millisecond)
	}
}

func handle(value []byte) error {
	_, err := fmt.Printf("handled %s\n", value)
	return err
}
