// Command http produces an order and consumes the topic with Skein's Go client, which uses HTTP.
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
	"time"

	"github.com/skeinmq/skein/client"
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
	urls := strings.Split(cmp.Or(os.Getenv("SKEIN_URL"), "http://127.0.0.1:9250"), ",")
	c, err := client.New(client.Config{Servers: urls})
	if err != nil {
		return err
	}
	defer c.Close()

	producer, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	order := client.Record{Topic: "orders", Key: []byte("customer-7"), Value: []byte(`{"source":"go-http"}`)}
	if _, err := producer.Send(ctx, order); err != nil {
		return err
	}

	cfg := client.ConsumerConfig{
		Group:          "go-http",
		Topics:         []string{"orders"},
		Concurrency:    4,                // partitions at a time
		HandlerTimeout: 30 * time.Second, // a hung call fails
		MaxAttempts:    5,                // then the record goes to dlq.go-http
	}
	// A record is committed only after the handler has returned nil for it.
	return c.Consume(ctx, cfg, func(_ context.Context, record *client.Record) error {
		_, err := fmt.Printf("%s %s\n", record.Key, record.Value)
		return err
	})
}
