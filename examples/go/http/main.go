// Command http produces an order and consumes the topic with Skein's Go client, which uses HTTP.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strings"

	"github.com/skeinmq/skein/client"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx); err != nil && ctx.Err() == nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	url := cmp.Or(os.Getenv("SKEIN_URL"), "http://127.0.0.1:9250")
	if err := createTopic(url); err != nil {
		return err
	}
	c, err := client.New(client.Config{Servers: []string{url}})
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

	consumer, err := c.Consumer(client.ConsumerConfig{Group: "go-http", Topics: []string{"orders"}, StartAt: client.Earliest})
	if err != nil {
		return err
	}
	defer consumer.Close(context.Background())
	// The client acknowledges a record only after the loop has moved past it.
	for record, err := range consumer.Records(ctx) {
		if err != nil {
			return err
		}
		fmt.Printf("%s %s\n", record.Key, record.Value)
	}
	return nil
}

// createTopic chooses murmur2, which puts a key in the same partition as Kafka clients do.
func createTopic(url string) error {
	resp, err := http.Post(url+"/v1/topics", "application/json", strings.NewReader(`{"name":"orders","config":{"partitioner":"murmur2"}}`))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= 300 && resp.StatusCode != http.StatusConflict { // it exists with another partitioner
		return fmt.Errorf("create the topic: %s", resp.Status)
	}
	return nil
}
