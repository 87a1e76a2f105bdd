//go:build integration

package inprocess

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/base/memnet"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func connect(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func manualProducer(t *testing.T, connection client.Config, cfg client.ProducerConfig) *client.Producer {
	t.Helper()
	cfg.Manual = true
	p, err := connect(t, connection).Producer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// intercepted returns the configuration of a client whose requests for the cluster all go to handler.
func intercepted(t *testing.T, cluster *nodetest.Cluster, handler http.HandlerFunc) client.Config {
	t.Helper()
	const address = "10.9.9.9:80"
	var network memnet.Network
	listener, err := network.Listen(address)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: handler}
	go server.Serve(listener)
	t.Cleanup(func() { _ = server.Close() })
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return network.Dial(ctx, nodetest.ClientHost, address)
	}
	return client.Config{Servers: cluster.URLs(), DialContext: dial}
}

// Each case flushes one record to each of three partitions, three times. The fault applies to
// every combined request.
func TestCombinedRequests(t *testing.T) {
	for topic, c := range map[string]struct {
		fault    func(w http.ResponseWriter, write func() string)
		combined int32
		separate int32
	}{
		"healthy": {func(w http.ResponseWriter, write func() string) { fmt.Fprint(w, write()) }, 3, 0},
		"old-broker": {func(w http.ResponseWriter, _ func() string) {
			nodetest.Reject(w, http.StatusBadRequest, "partition is required")
		}, 1, 9},
		"lost-response": {func(w http.ResponseWriter, write func() string) {
			write()
			nodetest.Reject(w, http.StatusBadGateway, "connection reset")
		}, 2, 9},
		"one-failure": {func(w http.ResponseWriter, write func() string) {
			fmt.Fprint(w, strings.Replace(write(), `"partition":1,`, `"partition":1,"error":"timeout","outcomeUnknown":true,`, 1))
		}, 3, 3},
	} {
		test := func(t *testing.T) {
			cluster := nodetest.StartCluster(t, 1)
			b := cluster.Broker(0)
			b.Create(topic, 3)
			upstream := &httputil.ReverseProxy{
				Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", b.ClientAddr },
				Transport: cluster.HTTP.Transport,
			}
			var combined, separate atomic.Int32
			connection := intercepted(t, cluster, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Query().Has("partition") {
					separate.Add(1)
				}
				if !r.URL.Query().Has("batchPartitions") {
					upstream.ServeHTTP(w, r)
					return
				}
				combined.Add(1)
				c.fault(w, func() string {
					response := httptest.NewRecorder()
					upstream.ServeHTTP(response, r)
					return response.Body.String()
				})
			})
			p := manualProducer(t, connection, client.ProducerConfig{Linger: time.Minute})
			for offset := range int64(3) {
				for partition := range int32(3) {
					err := p.SendAsync(t.Context(), client.Record{Topic: topic, Partition: partition}, func(r client.Receipt, err error) {
						if err != nil || r.Partition != partition || r.Offset != offset {
							t.Errorf("partition %d, offset %d: got %+v, %v", partition, offset, r, err)
						}
					})
					if err != nil {
						t.Fatal(err)
					}
				}
				if err := p.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				synctest.Wait() // until all partitions are idle
			}
			if combined.Load() != c.combined || separate.Load() != c.separate {
				t.Errorf("%d combined and %d separate requests, want %d and %d", combined.Load(), separate.Load(), c.combined, c.separate)
			}
			if n := b.Count(topic); n != 9 {
				t.Errorf("%d records are stored, want 9", n)
			}
		}
		t.Run(topic, func(t *testing.T) { nodetest.Bubble(t, test) })
	}
}

func TestHungPartitionDoesNotFailOthers(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	proxy := nodetest.Start(t).Proxy()
	proxy.Create("orders", 2)
	proxy.Inject(func(_ http.ResponseWriter, r *http.Request) bool {
		q := r.URL.Query()
		hang := slices.Contains(strings.Split(q.Get("batchPartitions")+q.Get("partition"), ","), "0")
		if hang {
			_, _ = io.Copy(io.Discard, r.Body)
			<-r.Context().Done()
		}
		return hang
	})
	p := manualProducer(t, client.Config{Servers: []string{proxy.URL}}, client.ProducerConfig{Linger: 20 * time.Millisecond, Timeout: 3 * time.Second})
	if err := p.SendAsync(t.Context(), client.Record{Topic: "orders"}, nil); err != nil {
		t.Fatal(err)
	}
	for offset := range int64(3) {
		if r, err := p.Send(t.Context(), client.Record{Topic: "orders", Partition: 1}); err != nil || r[0].Offset != offset {
			t.Fatalf("offset %d: got %+v, %v", offset, r, err)
		}
	}
}

// The second send needs the buffer space and the partition of the first, which shares its request
// with the blocked callback.
func TestBlockedCallbackStallsOnlyItsPartition(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("orders", 2)
	for partition := range 2 {
		b.Add("orders", partition, client.Record{Value: []byte("0")})
	}
	p := manualProducer(t, client.Config{Servers: []string{b.URL}}, client.ProducerConfig{Linger: 20 * time.Millisecond, MaxBuffered: 1000})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := p.SendAsync(ctx, client.Record{Topic: "orders"}, func(client.Receipt, error) { <-t.Context().Done() }); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if _, err := p.Send(ctx, client.Record{Topic: "orders", Partition: 1, Value: make([]byte, 600)}); err != nil {
			t.Fatal(err)
		}
	}
}
