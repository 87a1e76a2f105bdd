//go:build cluster

package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// Consumers move to the new leader without a gap when their only configured server fails, even if
// a commit for that broker is pending.
func TestConsumersLeaveFailedBroker(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"kill", "pause"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			c := start(t, harness.ClusterOptions{})
			var running sync.WaitGroup
			defer running.Wait()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			connect := func() *client.Client {
				cl, err := client.New(client.Config{Servers: c.Hosts[:1]})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { cl.Close() })
				return cl
			}
			producer, err := connect().Producer(client.ProducerConfig{})
			if err != nil {
				t.Fatal(err)
			}

			var failed atomic.Bool
			groups := map[client.CommitMode]*progress{client.AutoCommit: newProgress(t), client.ManualCommit: newProgress(t)}
			for mode, p := range groups {
				k, err := connect().Consumer(client.ConsumerConfig{
					Group: fmt.Sprint("g", mode), Topics: []string{topic}, StartAt: client.Earliest, Commit: mode,
				})
				if err != nil {
					t.Fatal(err)
				}
				running.Go(func() {
					for records, err := k.Poll(ctx, 100); err == nil; records, err = k.Poll(ctx, 100) {
						for _, r := range records {
							p.take(k.ID(), r)
						}
						if mode == client.AutoCommit || !failed.Load() {
							continue
						}
						// A commit that used all its retries would exceed this deadline.
						commit, cancel := context.WithTimeout(ctx, 9*time.Second)
						if err := k.Commit(commit); errors.Is(commit.Err(), context.DeadlineExceeded) {
							t.Errorf("commit kept waiting for the failed broker: %v", err)
						}
						cancel()
					}
				})
			}
			var sent int64
			deliver := func(phase string) {
				began := time.Now()
				for range 48 {
					sent++
					n := fmt.Append(nil, sent)
					record := client.Record{Topic: topic, Key: n, Value: n, Headers: []client.Header{{Name: "n", Value: n}}}
					if _, err := producer.Send(ctx, record); err != nil {
						t.Fatal(err)
					}
				}
				produced := time.Since(began)
				for _, p := range groups {
					harness.Eventually(t, 30*time.Second, "all records are delivered", func() bool { return p.count() == sent })
				}
				t.Logf("%s: produced in %v, delivered in %v", phase, produced, time.Since(began))
			}
			deliver("before the fault")
			if fault == "kill" {
				c.Kill(0)
			} else {
				c.Pause(0)
				defer c.Resume(0)
			}
			failed.Store(true)
			deliver("after the fault")
		})
	}
}
