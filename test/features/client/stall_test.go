//go:build integration

package client

import (
	"context"
	"errors"
	"net"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// everyLoop runs a worker, a consumer and a reader on the topic t. Its result sends a record, and returns
// how long it took until all three had it.
func everyLoop(t *testing.T, c *client.Client) (roundTrip func() time.Duration) {
	var seen [3]atomic.Int64 // the next offset of each
	var loops sync.WaitGroup
	t.Cleanup(loops.Wait)
	loops.Go(func() {
		_ = c.Work(t.Context(), client.WorkConfig{Queue: "q", Topic: "t", Concurrency: 8}, func(_ context.Context, job *client.Job) error {
			seen[0].Store(job.Offset + 1)
			return nil
		})
	})
	loops.Go(func() {
		cfg := client.ConsumerConfig{Group: "g", Topics: []string{"t"}, StartAt: client.Earliest}
		_ = c.Consume(t.Context(), cfg, func(_ context.Context, r *client.Record) error {
			seen[1].Store(r.Offset + 1)
			return nil
		})
	})
	loops.Go(func() {
		for r, err := range c.Read(t.Context(), "t", 0, client.FromOffset(0)) {
			if err == nil {
				seen[2].Store(r.Offset + 1)
			}
		}
	})
	var sent int64
	return func() time.Duration {
		began := time.Now()
		_, err := c.Enqueue(t.Context(), client.Record{Topic: "t", Value: []byte("v")}, client.EnqueueOptions{})
		if err != nil {
			t.Fatal(err)
		}
		sent++
		for i, name := range []string{"worker", "consumer", "reader"} {
			nodetest.Await(t, "the record at the "+name, func() bool { return seen[i].Load() == sent })
			t.Log(name, time.Since(began))
		}
		return time.Since(began)
	}
}

func TestClientLeavesDeadConnections(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		cluster.Broker(0).Create("t", 1)
		var host atomic.Value
		host.Store(nodetest.ClientHost)
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
			return cluster.Network.Dial(ctx, host.Load().(string), addr)
		}
		c, err := client.New(client.Config{Servers: []string{cluster.URL(0)}, DialContext: dial})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		roundTrip := everyLoop(t, c)
		roundTrip()
		cluster.Network.Delay(nodetest.ClientHost, cluster.Host(0), time.Millisecond)
		var calls sync.WaitGroup
		for range 6 { // to fill both pools
			calls.Go(func() { _ = c.Ping(t.Context()) })
			calls.Go(func() {
				_, _ = c.Enqueue(t.Context(), client.Record{Topic: "u", Value: []byte("v")}, client.EnqueueOptions{})
			})
		}
		calls.Wait()

		host.Store("127.0.1.2")
		cluster.Network.Cut(nodetest.ClientHost, cluster.Host(0))
		defer cluster.Network.Heal()
		if took := roundTrip(); took > reactionLimit {
			t.Errorf("the client recovered after %v", took)
		}
	})
}

func TestClientLeavesAVanishedBroker(t *testing.T) {
	integration.Simulation(t)
	for broker := range 3 {
		nodetest.Bubble(t, func(t *testing.T) {
			cluster := nodetest.StartCluster(t, 3)
			cluster.Broker(0).Create("t", 1)
			roundTrip := everyLoop(t, cluster.Client(client.Config{Servers: []string{cluster.URL(broker)}}))
			roundTrip()
			time.Sleep(time.Second)
			cluster.Network.Cut(nodetest.ClientHost, cluster.Host(broker))
			cluster.Isolate(broker)
			defer cluster.Network.Heal()
			if took := roundTrip(); took > reactionLimit {
				t.Errorf("without broker %d, the client recovered after %v", broker, took)
			}
		})
	}
}

func TestClientWaitsForASlowBroker(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		cluster.Broker(0).Create("t", 1)
		c := cluster.Client(client.Config{DialTimeout: time.Minute})
		cluster.Network.Delay(nodetest.ClientHost, cluster.Host(0), 3*time.Second)
		defer cluster.Network.Heal()
		var took time.Duration
		for range 2 {
			began := time.Now()
			_, err := c.Transact(t.Context(), client.Record{Topic: "t", Value: []byte("v")})
			if err != nil {
				t.Fatal(err)
			}
			took = time.Since(began)
		}
		cluster.Network.Heal()
		if stored := cluster.Broker(0).Count("t"); stored != 2 || took > 7*time.Second {
			t.Errorf("%d records are stored, and the second took %v; want 2, and one round trip", stored, took)
		}
	})
}

func TestClientWaitsForSlowLookups(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		cluster.Broker(0).Create("t", 1)
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			trace := httptrace.ContextClientTrace(ctx)
			trace.DNSStart(httptrace.DNSStartInfo{})
			wait.Sleep(ctx, 5*time.Second)
			trace.DNSDone(httptrace.DNSDoneInfo{})
			return cluster.Dial(ctx, network, addr)
		}
		c, err := client.New(client.Config{Servers: []string{cluster.URL(0)}, DialContext: dial, DialTimeout: 8 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		roundTrip := everyLoop(t, c)
		roundTrip()
		if took := roundTrip(); took > reactionLimit {
			t.Errorf("once connected, a record took %v", took)
		}
	})
}

// A client is pinned to its cluster, so its worker must not wait as it does for a deleted queue.
func TestWorkReportsANewCluster(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		cluster := nodetest.StartCluster(t, 1)
		cluster.Broker(0).Create("t", 1)
		c := cluster.Client(client.Config{})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ended := make(chan error, 1)
		go func() {
			ended <- c.Work(ctx, client.WorkConfig{Queue: "q", Topic: "t"}, func(context.Context, *client.Job) error { return nil })
		}()
		time.Sleep(2 * time.Second)
		cluster.ReplaceDisk(0)
		if err := <-ended; !errors.Is(err, client.ErrClusterMismatch) {
			t.Errorf("Work returned %v", err)
		}
	})
}
