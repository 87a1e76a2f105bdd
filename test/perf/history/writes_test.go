//go:build cluster

package history

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"golang.org/x/sync/errgroup"
)

const (
	writeEvery = 40 * time.Millisecond // to each partition
	maxPause   = 30 * time.Second      // fails the benchmark
)

// latencies is sorted.
type latencies []time.Duration

// quantile returns milliseconds.
func (l latencies) quantile(q float64) float64 {
	return 1000 * l[int(q*float64(len(l)-1))].Seconds()
}

// writeDuring writes to every partition through broker 0 while fn runs. It returns the time from the
// first attempt of each write to its acknowledgement.
func (c *cluster) writeDuring(fn func()) latencies {
	ctx, stop := context.WithCancel(c.b.Context())
	defer stop()
	broker := c.Broker(0)
	var writers errgroup.Group
	var taken [partitions]latencies
	for p := range partitions {
		writers.Go(func() error {
			time.Sleep(writeEvery * time.Duration(p) / partitions)
			for tick := time.Tick(writeEvery); ctx.Err() == nil; <-tick {
				began := time.Now()
				if err := writeKeyed(broker, p); err != nil {
					return err
				}
				taken[p] = append(taken[p], time.Since(began))
			}
			return nil
		})
	}
	fn()
	stop()
	must(c.b, writers.Wait())
	all := slices.Concat(taken[:]...)
	if len(all) == 0 {
		c.b.Fatal("no write was measured; raise -size or -window")
	}
	slices.Sort(all)
	return all
}

// writeKeyed repeats one write with an Idempotency-Key until it is acknowledged.
func writeKeyed(broker *harness.Broker, partition int) error {
	path := fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, partition)
	key := rand.Text()
	for began := time.Now(); ; time.Sleep(writeEvery) {
		r, err := broker.Do(http.MethodPost, harness.ProducePort, path, []byte(key), "Content-Type", "application/octet-stream", "Idempotency-Key", key)
		if err == nil && r.Status == http.StatusOK {
			return nil
		}
		if time.Since(began) > maxPause {
			return fmt.Errorf("partition %d has rejected a write for %s: %d %s %v", partition, maxPause, r.Status, r.Body, err)
		}
	}
}
