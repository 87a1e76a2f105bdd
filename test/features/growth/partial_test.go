//go:build integration

package growth

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A failover keeps only the first batch of a request, and the topic grows before the retry.
func TestT8GoProducerPlacesOnlyUnwrittenBatchesAgain(t *testing.T) {
	b := nodetest.Start(t)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"keepKeyOrder":true}}`, nil)
	proxy, api := b.Proxy(), nodetest.ConnectAPI(t, func() []string { return []string{b.URL} })
	queued := make(chan struct{})
	var requests atomic.Int32
	proxy.Inject(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/messages") {
			return false
		}
		switch requests.Add(1) {
		case 1:
			<-queued // so that the next request has all other batches
		case 2:
			proxy.Upstream.ServeHTTP(httptest.NewRecorder(), withFirstBatch(r))
			_, _ = api.Try("PATCH /v1/topics/t", partitionsBody(12))
			nodetest.Reject(w, http.StatusGatewayTimeout, "outcome unknown")
			return true
		}
		return false
	})

	c, err := client.New(client.Config{Servers: []string{proxy.URL}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	producer, err := c.Producer(client.ProducerConfig{BatchBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"0", "1", "2", "3", "4"}
	for i, value := range want {
		err := producer.SendAsync(t.Context(), client.Record{Topic: "t", Key: []byte("key"), Value: []byte(value)}, func(_ client.Receipt, err error) {
			if err != nil {
				t.Errorf("record %s: %v", value, err)
			}
		})
		if err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			nodetest.Await(t, "the first request", func() bool { return requests.Load() == 1 })
		}
	}
	close(queued)
	if err := producer.Close(t.Context()); err != nil {
		t.Fatal(err)
	}

	moved := (&topology.Topic{Partitions: 12}).PartitionOfKey([]byte("key"))
	before, after := valuesOf(b.Stored("t", 0)), valuesOf(b.Stored("t", int(moved)))
	if !slices.Equal(before, want[:2]) || !slices.Equal(after, want[2:]) {
		t.Errorf("partition 0 has %v, and partition %d has %v", before, moved, after)
	}
}

// withFirstBatch returns r without its other batches.
func withFirstBatch(r *http.Request) *http.Request {
	body, _ := io.ReadAll(r.Body)         // a short body fails the test later
	h, _ := recordbatch.ParseHeader(body) // likewise
	first := r.Clone(r.Context())
	first.Body = io.NopCloser(bytes.NewReader(body[:h.Size()]))
	first.ContentLength = int64(h.Size())
	return first
}

func valuesOf(records []*client.Record) (values []string) {
	for _, r := range records {
		values = append(values, string(r.Value))
	}
	return values
}
