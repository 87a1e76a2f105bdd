package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/skeinmq/skein/client"
)

// Send records and wait for their receipts, as a request handler would.
func ExampleProducer_Send() {
	servers, stop := client.ServersForExamples() // "10.0.0.1", "10.0.0.2", "10.0.0.3"
	defer stop()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		log.Fatal(err)
	}
	defer p.Close(ctx)

	receipts, err := p.Send(ctx,
		client.Record{Topic: "orders", Key: []byte("customer-7"), Value: []byte(`{"orderId":1}`)},
		client.Record{Topic: "orders", Key: []byte("customer-7"), Value: []byte(`{"orderId":2}`)},
	)
	if err != nil {
		log.Fatal(err)
	}
	for _, r := range receipts {
		fmt.Printf("%s/%d at %d\n", r.Topic, r.Partition, r.Offset)
	}
	// Output:
	// orders/11 at 0
	// orders/11 at 1
}

// Send many records and handle each result in a callback. SendAsync blocks only when the buffer is
// full.
func ExampleProducer_SendAsync() {
	servers, stop := client.ServersForExamples()
	defer stop()
	ctx := context.Background()

	c, err := client.New(client.Config{Servers: servers})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	p, err := c.Producer(client.ProducerConfig{Linger: 5 * time.Millisecond})
	if err != nil {
		log.Fatal(err)
	}

	lost := make(chan string, 1000)
	for i := range 1000 {
		key := fmt.Sprint("customer-", i%10)
		r := client.Record{Topic: "orders", Key: []byte(key), Value: fmt.Appendf(nil, `{"orderId":%d}`, i)}
		err := p.SendAsync(ctx, r, func(_ client.Receipt, err error) {
			if err != nil { // a permanent error, or retries exceeded ProducerConfig.Timeout
				lost <- key
			}
		})
		if err != nil {
			log.Fatal(err)
		}
	}
	if err := p.Close(ctx); err != nil { // waits for all callbacks
		log.Fatal(err)
	}
	fmt.Println(len(lost), "of 1000 lost")
	// Output: 0 of 1000 lost
}

// Classify a send error to decide whether to retry.
func ExampleError() {
	var p *client.Producer
	ctx, r := context.Background(), client.Record{Topic: "orders"}
	send := func() error {
		_, err := p.Send(ctx, r)
		var brokerErr *client.Error
		switch {
		case err == nil:
			return nil
		case errors.Is(err, client.ErrOutcomeUnknown):
			return fmt.Errorf("the record may have been written: %w", err)
		case errors.Is(err, client.ErrUnavailable):
			return fmt.Errorf("not written; safe to retry later: %w", err)
		case errors.As(err, &brokerErr):
			return fmt.Errorf("permanently rejected (%d): %s", brokerErr.Status, brokerErr.Detail)
		default:
			return err
		}
	}
	_ = send
}
