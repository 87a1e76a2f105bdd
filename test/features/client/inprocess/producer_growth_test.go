//go:build integration

package inprocess

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// Each record is stored, its response is lost, and the topic grows before the retry.
func TestRetryAcrossAddedPartitions(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t).Proxy()
	b.Create("t", 2)
	c, err := client.New(client.Config{Servers: []string{b.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var growTo atomic.Int32
	b.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/messages") || growTo.Load() == 0 {
			return false
		}
		b.Upstream.ServeHTTP(httptest.NewRecorder(), r)
		if err := c.GrowTopic(t.Context(), "t", int(growTo.Swap(0))); err != nil {
			t.Error(err)
		}
		nodetest.Reject(w, http.StatusGatewayTimeout, "outcome unknown")
		return true
	})
	producer, err := c.Producer(client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	keys := [][]byte{nil, []byte("a"), []byte("b"), nil}
	for i, key := range keys {
		growTo.Store(int32(5 * (i + 1)))
		if _, err := producer.Send(t.Context(), client.Record{Topic: "t", Key: key, Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}
	if n := b.Count("t"); n != len(keys) || growTo.Load() != 0 {
		t.Errorf("%d records are stored, want %d", n, len(keys))
	}
}
