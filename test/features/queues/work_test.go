//go:build integration

package queues

import (
	"context"
	"errors"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/client"
)

// work runs Client.Work on the queue until stop is called.
func (q *queue) work(c *client.Client, cfg client.WorkConfig, handler func(context.Context, *client.Job) error) (stop func()) {
	cfg.Queue, cfg.Topic = q.name, q.name
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Work(ctx, cfg, handler); err != nil {
			q.Errorf("Work returned %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	q.Cleanup(stop)
	return stop
}

func work(q *queue) {
	for _, settings := range []client.QueueSettings{{MaxDeliveries: new(2)}, {RetryDelay: new(time.Millisecond)}} {
		must(q, q.client(q.api.Next()).DeclareQueue(q.Context(), q.name, q.name, settings))
	}
	q.produce("partition=0", "ok1", "flaky1", "fails1", "panics1", "corrupt1", "later1", "swallows1")
	var together sync.WaitGroup // the first deliveries run at the same time
	together.Add(7)
	q.work(q.client(q.api.Next()), client.WorkConfig{Concurrency: 7}, func(ctx context.Context, j *client.Job) error {
		if j.Deliveries == 1 {
			together.Done()
			together.Wait()
		}
		switch key := string(j.Key); {
		case key == "flaky" && j.Deliveries == 1, key == "fails":
			return errors.New("x" + strings.Repeat("é", 1000))
		case key == "panics":
			panic("out of yarn")
		case key == "corrupt":
			return j.DeadLetter(ctx, "not an image")
		case key == "later":
			return j.Nack(ctx, client.NackOptions{Delay: time.Hour})
		case key == "swallows":
			_ = j.Ack(ctx, client.Record{Topic: "a/b"})
		}
		return nil
	})
	q.awaitCounts("delayed=1 acked=2 dead=4")
	for i, j := range q.letters().take("", "fails1", "panics1", "corrupt1", "swallows1") {
		if want := []string{"xéé", "panic: out of yarn", "not an image", "a/b"}[i]; !strings.Contains(j.header("skein-dlq-reason"), want) {
			q.Errorf("letter %+v, want the reason %q", j, want)
		}
	}
	err := q.client(q.api.Next()).Work(q.Context(), client.WorkConfig{Queue: q.name, Topic: q.name, Lease: time.Millisecond},
		func(context.Context, *client.Job) error { return nil })
	if !errors.Is(err, client.ErrInvalid) {
		q.Errorf("with a short lease, Work returned %v", err)
	}
}

func workExtends(q *queue) {
	q.produce("", "a1")
	cfg := client.WorkConfig{Queue: q.name, Topic: q.name, Lease: time.Second, Concurrency: 4, MaxJobs: 1}
	must(q, q.client(q.api.Next()).Work(q.Context(), cfg, func(context.Context, *client.Job) error {
		for first, deadline := q.entries("")[0].Due, time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
			if q.entries("")[0].Due.Sub(first) > time.Second {
				return nil
			}
		}
		return errors.New("the lease was not extended")
	}))
	q.awaitCounts("acked=1")
}

func workLosesLease(q *queue) {
	q.produce("", "a1")
	cfg := client.WorkConfig{Queue: q.name, Topic: q.name, Lease: time.Second, MaxJobs: 1}
	must(q, q.client(q.api.Next()).Work(q.Context(), cfg, func(ctx context.Context, j *client.Job) error {
		q.settle("nack?delay=0s", job{Receipt: j.Receipt})
		q.takeOne("a1", 2)
		if <-ctx.Done(); !errors.Is(context.Cause(ctx), client.ErrLeaseLost) {
			q.Errorf("the cause is %v", context.Cause(ctx))
		}
		return nil
	}))
	q.awaitCounts("backlog=1 leased=1")
}

// A running job may finish after the stop, until StopTimeout. It then keeps its delivery.
func workStops(q *queue) {
	q.create(`"maxDeliveries":2`)
	q.produce("partition=0", "finishes1", "hangs1", "waits1")
	for _, timeout := range []time.Duration{time.Hour, time.Millisecond} {
		ctx, stop := context.WithCancel(q.Context())
		cfg := client.WorkConfig{Queue: q.name, Topic: q.name, StopTimeout: timeout}
		err := q.client(q.api.Next()).Work(ctx, cfg, func(ctx context.Context, j *client.Job) error {
			if stop(); string(j.Key) == "hangs" {
				<-ctx.Done()
			}
			q.status()
			return ctx.Err()
		})
		if stop(); err != nil {
			q.Errorf("Work returned %v", err)
		}
	}
	if s := q.status(); s.Acked != 1 || s.Dead != 0 || s.Leased != 0 || s.Backlog != 2 {
		q.Errorf("the counts are %+v", s.QueueCounts)
	}
	for _, j := range q.take("lease=1h", "hangs1", "waits1") {
		if j.Deliveries != 1 {
			q.Errorf("the stop has used up a delivery: %+v", j)
		}
	}
}

func workWaitsForTopic(q *queue) {
	late := q.named(q.name + "-late")
	c, got := q.client(q.api.Next()), make(chan *client.Job, 1)
	if _, err := c.Receive(q.Context(), client.ReceiveRequest{Queue: late.name, Topic: late.name}); !errors.Is(err, client.ErrUnknownTopic) {
		q.Errorf("Receive returned %v", err)
	}
	late.work(c, client.WorkConfig{}, func(_ context.Context, j *client.Job) error { got <- j; return nil })
	due := time.Now().Add(200 * time.Millisecond)
	_, err := c.Transact(q.Context(), client.Record{Topic: late.name, Headers: []client.Header{client.DeliverAt(due)}})
	must(q, err)
	if <-got; time.Now().Before(due) {
		q.Errorf("the job came %v early", time.Until(due))
	}
}

func exactBytes(q *queue) {
	c := q.client(q.api.Next())
	for _, b := range [][]byte{nil, {}, []byte("null"), []byte(`"quoted"`), []byte(" { \"a\" : 1.0 }\n"), []byte(`{"$base64":"AA=="}`), {0xff, 0}} {
		want := client.Record{Topic: q.name, Key: append([]byte("k"), b...), Value: b, Headers: []client.Header{{Name: "h", Value: b}, client.Delay(0)}}
		_, err := c.Transact(q.Context(), want)
		must(q, err)
		jobs, err := c.Receive(q.Context(), client.ReceiveRequest{Queue: q.name, Topic: q.name, Wait: 30 * time.Second})
		if must(q, err); len(jobs) != 1 {
			q.Fatalf("received %v", jobs)
		}
		if j := jobs[0]; !reflect.DeepEqual(client.Record{Topic: j.Topic, Key: j.Key, Value: j.Value, Headers: j.Headers}, want) {
			q.Errorf("received %#v, want %#v", j.Record, want)
		}
		must(q, jobs[0].Ack(q.Context()))
	}
}
