package client_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func manualProducer(t *testing.T, url string, cfg client.ProducerConfig) *client.Producer {
	t.Helper()
	c, err := client.New(client.Config{Servers: []string{url}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	cfg.Manual = true
	p, err := c.Producer(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// Each case flushes one record to each of three partitions, three times. The fault applies to
// every combined request.
func TestCombinedRequests(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for topic, c := range map[string]struct {
		fault    func(w http.ResponseWriter, write func() string)
		combined int
		separate int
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
		t.Run(topic, func(t *testing.T) {
			b.Create(topic, 3)
			proxy := b.Proxy()
			proxy.Inject(func(w http.ResponseWriter, r *http.Request) bool {
				if !r.URL.Query().Has("batchPartitions") {
					return false
				}
				c.fault(w, func() string {
					response := httptest.NewRecorder()
					proxy.Upstream.ServeHTTP(response, r)
					return response.Body.String()
				})
				return true
			})
			p := manualProducer(t, proxy.URL, client.ProducerConfig{Linger: time.Minute})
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
				nodetest.Await(t, "all partitions are idle", func() bool { return p.InFlight(topic) == 0 })
			}
			requests := strings.Join(proxy.Requests(), "\n")
			if strings.Count(requests, "?batchPartitions=") != c.combined || strings.Count(requests, "?partition=") != c.separate {
				t.Errorf("want %d combined and %d separate requests, got:\n%s", c.combined, c.separate, requests)
			}
			if n := b.Count(topic); n != 9 {
				t.Errorf("%d records are stored, want 9", n)
			}
		})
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
	p := manualProducer(t, proxy.URL, client.ProducerConfig{Linger: 20 * time.Millisecond, Timeout: 3 * time.Second})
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
	p := manualProducer(t, b.URL, client.ProducerConfig{Linger: 20 * time.Millisecond, MaxBuffered: 1000})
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
