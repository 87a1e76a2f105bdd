//go:build integration

package client

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Each record is produced when the previous one has arrived, which makes the polls follow. Whatever
// a proxy does to them, records arrive once and in order, and only nacked ones return.
func TestFollowingPollsThroughProxy(t *testing.T) {
	integration.Test(t)
	for _, mode := range []string{"streaming", "buffering", "truncating"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			proxy := nodetest.Start(t).Proxy()
			proxy.Create("t", 1)
			var followed atomic.Int64
			proxy.Inject(func(w http.ResponseWriter, r *http.Request) bool {
				if !strings.HasSuffix(r.Header.Get("Accept"), "deliveries") {
					return false
				}
				if mode == "streaming" {
					proxy.Upstream.ServeHTTP(w, r)
				} else {
					buffered := httptest.NewRecorder()
					proxy.Upstream.ServeHTTP(buffered, r)
					if mode == "truncating" && followed.Load() < 2 {
						buffered.Body.Truncate(buffered.Body.Len() / 2)
					}
					maps.Copy(w.Header(), buffered.Header())
					w.WriteHeader(buffered.Code)
					_, _ = buffered.Body.WriteTo(w)
				}
				if strings.HasSuffix(w.Header().Get("Content-Type"), "deliveries") {
					followed.Add(1)
				}
				return true
			})
			c, err := client.New(client.Config{Servers: []string{proxy.URL}})
			must(err)
			defer c.Close()
			producer, err := c.Producer(client.ProducerConfig{})
			must(err)
			k, err := c.Consumer(client.ConsumerConfig{Group: "g", Topics: []string{"t"}})
			must(err)

			var sent, next int64
			nacked := map[int64]bool{}
			for followed.Load() < 2 || next < sent || len(nacked) > 0 {
				if next == sent && len(nacked) == 0 {
					_, err := producer.Send(ctx, client.Record{Topic: "t", Value: []byte("v")})
					must(err)
					sent++
				}
				records, err := k.Poll(ctx, 1)
				must(err)
				for _, r := range records {
					if r.Deliveries == 2 && nacked[r.Offset] {
						delete(nacked, r.Offset)
						continue
					}
					if r.Offset != next {
						t.Fatalf("got offset %d, want %d", r.Offset, next)
					}
					if next++; next%20 == 0 {
						must(k.Nack(ctx, r, client.NackOptions{Delay: time.Millisecond}))
						nacked[r.Offset] = true
					} else if next%7 == 0 {
						must(k.Commit(ctx))
					}
				}
			}
			must(k.Commit(ctx))
			if got := proxy.Committed("g", "t", 0); int64(got) != sent {
				t.Errorf("committed offset %d, want %d", got, sent)
			}
		})
	}
}
