package main

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// A writer sends one record to a random partition, and waits for its acknowledgement.
type writer func(value []byte) error

// measureWrites times the writes of r.inFlight clients. Each sends one record at a time, at random
// intervals that add up to r.rate for all clients.
func measureWrites(ctx context.Context, r round) (figures, error) {
	ctx, t := newTasks(ctx)
	defer t.stop()
	writers := make([]writer, r.inFlight)
	for i := range writers {
		var err error
		if writers[i], err = newWriter(ctx, r, i%brokers); err != nil {
			return nil, err
		}
	}
	meanInterval := float64(time.Second) * float64(r.inFlight*r.slowdown) / float64(r.rate)
	measureFrom := time.Now().Add(r.window / 2) // connections and logs are opened before
	end := measureFrom.Add(r.window)
	millis := make([][]float64, len(writers))
	for i, write := range writers {
		t.start(func() error {
			due := time.Now()
			for n := i; time.Now().Before(end); n += len(writers) {
				_, value := r.pool.record(n)
				sent := time.Now()
				if err := write(value); err != nil {
					return err
				}
				if time.Now().After(measureFrom) {
					millis[i] = append(millis[i], time.Since(sent).Seconds()*1000)
				}
				due = due.Add(time.Duration(rand.ExpFloat64() * meanInterval))
				if len(writers) == 1 { // a lone write finds every disk idle
					due = time.Now().Add(time.Duration(meanInterval))
				}
				if err := sleep(ctx, min(time.Until(due), time.Until(end))); err != nil {
					return err
				}
			}
			return nil
		})
	}
	m := newMeter(r.cluster)
	t.check(sleep(ctx, time.Until(measureFrom)))
	from := m.sample(0)
	t.running.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	all := slices.Concat(millis...)
	f, err := m.figures(from, m.sample(len(all)))
	if err != nil {
		return nil, err
	}
	f[ackMedian], f[ackP99] = quantile(all, 0.5), quantile(all, 0.99)
	return f, nil
}

// newWriter returns a writer whose connections close when ctx ends. An HTTP writer sends to the given
// broker, and a Kafka client to the leaders.
func newWriter(ctx context.Context, r round, broker int) (writer, error) {
	if d, isKafka := r.driver.(kafkaDriver); isKafka {
		c, err := d.connect(r, append(producerOptions(r), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
		if err != nil {
			return nil, err
		}
		context.AfterFunc(ctx, c.Close)
		return func(value []byte) error {
			record := &kgo.Record{Topic: r.topic.name, Partition: rand.Int32N(partitions), Value: value}
			return c.ProduceSync(ctx, record).FirstErr()
		}, nil
	}
	targets, err := targetPartitions(ctx, r, broker)
	if err != nil {
		return nil, err
	}
	addr := r.cluster.addrs[broker] + ":9251"
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	responses := bufio.NewReader(conn)
	const format = "POST /v1/topic/%s/messages?partition=%d HTTP/1.1\r\nHost: %s\r\n" +
		"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
	return func(value []byte) error {
		partition := targets[rand.IntN(len(targets))]
		if _, err := fmt.Fprintf(conn, format, r.topic.name, partition, addr, len(value), value); err != nil {
			return err
		}
		_, err := readBody(http.ReadResponse(responses, nil))
		return err
	}, nil
}

// targetPartitions returns the partitions that a broker leads, or for a forwarded load the others.
func targetPartitions(ctx context.Context, r round, broker int) (targets []int, err error) {
	if _, isFloor := r.cluster.admin.(floorAdmin); isFloor {
		return []int{0}, nil // each process leads whatever it receives
	}
	var view struct {
		Logs []struct{ Partition, Leader int }
	}
	if err := r.cluster.callHTTP(ctx, "GET", r.cluster.addrs[0]+":9250/v1/topics/"+r.topic.name, "", &view); err != nil {
		return nil, err
	}
	for _, l := range view.Logs {
		if forwards := l.Leader != broker; forwards == r.forwarded {
			targets = append(targets, l.Partition)
		}
	}
	if len(targets) == 0 {
		return nil, fmt.Errorf("broker %d leads all or none of the partitions", broker)
	}
	return targets, nil
}
