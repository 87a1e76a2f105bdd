// Package demo generates the traffic of a small shop. The group "cashier" keeps up with the orders
// and rejects a few, which become dead letters. The group "analytics" stalls on the page views. The
// queue "shipping" packs the orders, and retries some. The queue "receipts" fails every job. The queue
// "mailer" has scheduled, retrying and dead jobs, and two schedules.
//
// The guides use none of these names, so that a reader can follow them on the demo's cluster.
package demo

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"golang.org/x/sync/errgroup"
)

const (
	orders       = "shop-orders"
	customerMail = "customer-mail"
	pageViews    = "page-views"
	firstOrder   = 1000
	tick         = 200 * time.Millisecond
)

const orderSchema = `{"type":"object","additionalProperties":false,"required":["orderId"],` +
	`"properties":{"orderId":{"type":"integer"},"item":{"type":"object"},"card":{"type":"string"}}}`

// Run generates traffic on the cluster at url until ctx ends or a request fails.
func Run(ctx context.Context, url string, cr apiclient.Credentials) error {
	if err := prepare(ctx, url, cr); err != nil {
		return err
	}
	cfg := client.Config{Servers: []string{url}, ClientID: "demo", TLS: cr.TLS, User: cr.User, Password: cr.Password}
	c, err := client.New(cfg)
	if err != nil {
		return err
	}
	defer c.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return produce(ctx, c) })
	g.Go(func() error { return bill(ctx, c, "cashier-1") })
	g.Go(func() error { return bill(ctx, c, "cashier-2") })
	for _, w := range workers {
		g.Go(func() error { return w.run(ctx, cfg) })
	}
	g.Go(func() error { return stall(ctx, c) })
	return g.Wait()
}

func prepare(ctx context.Context, url string, cr apiclient.Credentials) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	api, err := apiclient.New(apiclient.Config{Brokers: url, Credentials: cr})
	if err != nil {
		return err
	}
	defer api.Close()
	for err := api.Ready(ctx); err != nil; err = api.Ready(ctx) {
		if !wait.Sleep(ctx, tick) {
			return err
		}
	}
	for _, name := range []string{orders, pageViews, customerMail} {
		_, _, err := api.CreateTopic(ctx, apiclient.NewTopic{Name: name, Partitions: 6, Config: map[string]any{"retentionMs": "1d"}})
		if err != nil && apiclient.StatusOf(err) != http.StatusConflict {
			return err
		}
	}
	schema := map[string]string{"schemaType": "JSON", "schema": orderSchema}
	if _, err := api.Call(ctx, http.MethodPost, "/registry/subjects/shop-order/versions", schema, nil); isUnanswered(err) {
		return err // a rejection, as from an external registry, leaves the demo without a schema
	}
	_, err = api.PatchGroup(ctx, "cashier", map[string]any{"maxDeliveries": 2})
	if err != nil {
		return err
	}
	return prepareJobs(ctx, api)
}

// isUnanswered tells a failed request from one that the broker has rejected.
func isUnanswered(err error) bool { return err != nil && apiclient.StatusOf(err) == 0 }

func produce(ctx context.Context, c *client.Client) error {
	p, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		return err
	}
	defer p.Close(ctx)
	products := []string{"merino-wool", "alpaca-blend", "bamboo-needles", "stitch-markers", "cotton-dk"}
	for n := 0; wait.Sleep(ctx, tick); n++ {
		customer, product := fmt.Appendf(nil, "customer-%d", rand.IntN(40)), products[rand.IntN(len(products))]
		card := "valid"
		if n%150 == 0 {
			card = "expired"
		}
		records := []client.Record{{
			Topic: orders, Key: customer, Headers: []client.Header{{Name: "source", Value: []byte("web-shop")}},
			Value: fmt.Appendf(nil, `{"orderId":%d,"item":{"sku":%q,"quantity":%d},"card":%q}`, firstOrder+n, product, 1+rand.IntN(5), card),
		}}
		for range 8 + rand.IntN(6) + int(5*math.Sin(float64(n)/40)) {
			view := fmt.Appendf(nil, `{"path":"/products/%s","durationMs":%d}`, product, rand.IntN(900))
			records = append(records, client.Record{Topic: pageViews, Key: customer, Value: view})
		}
		records = append(records, mailFor(n, customer)...)
		if _, err := p.Send(ctx, records...); err != nil {
			return err
		}
	}
	return ctx.Err()
}

func bill(ctx context.Context, c *client.Client, id string) error {
	consumer, err := c.Consumer(client.ConsumerConfig{Group: "cashier", ID: id, Topics: []string{orders}})
	if err != nil {
		return err
	}
	defer consumer.Close(ctx)
	for rec, err := range consumer.Records(ctx) {
		if err != nil {
			return err
		}
		if bytes.Contains(rec.Value, []byte(`"expired"`)) {
			// A rebalance can fail the nack. The record is then redelivered anyway.
			_ = consumer.Nack(ctx, rec, client.NackOptions{Reason: "payment declined: the card has expired"})
		}
	}
	return ctx.Err()
}

// stall takes one record and never finishes it, while its session stays alive.
func stall(ctx context.Context, c *client.Client) error {
	consumer, err := c.Consumer(client.ConsumerConfig{
		Group: "analytics", ID: "analytics-1", Topics: []string{pageViews},
		Commit: client.ManualCommit, MaxIdle: 24 * time.Hour,
	})
	if err != nil {
		return err
	}
	defer consumer.Close(ctx)
	if _, err := consumer.Poll(ctx, 1); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}
