//go:build cluster

package cluster

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// A broker that has missed added partitions must not reject them with a status that ends retries.
func TestBrokerThatMissedAddedPartitions(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Network: true})
	stale := c.Broker(2)
	stale.CreateTopic(t, "grown", 3, `{"keepKeyOrder":false}`) // so that it can grow without that broker
	eventually := func(b *harness.Broker, status int, method, path, body string) {
		t.Helper()
		harness.Eventually(t, time.Minute, method+" "+path+" gets "+http.StatusText(status), func() bool {
			r, err := b.Do(method, harness.AdminPort, path, []byte(body), "Content-Type", "application/json")
			return err == nil && r.Status == status
		})
	}
	c.Net.Isolate(t, 2, 0, 1)
	eventually(c.Broker(0), http.StatusOK, "PATCH", "/v1/topics/grown", `{"partitions":6}`)

	var requests sync.WaitGroup
	for _, request := range []struct{ method, path, body string }{
		{"POST", "/v1/topic/grown/messages?partition=5", "1"},
		{"GET", "/v1/topic/grown/partitions/5/records", ""},
		{"GET", "/v1/topic/grown/stream?partition=5", ""},
		{"POST", "/v1/transactions", `{"topic":"grown","partition":5,"value":1}`},
	} {
		requests.Go(func() {
			r, err := stale.Do(request.method, harness.AdminPort, request.path, []byte(request.body), "Content-Type", "application/json")
			if err != nil || r.Status != http.StatusServiceUnavailable {
				t.Errorf("%s %s: %d %s, %v; want 503", request.method, request.path, r.Status, r.Body, err)
			}
		})
	}
	requests.Wait()

	c.Net.Heal(t)
	eventually(stale, http.StatusOK, "POST", "/v1/topic/grown/messages?partition=5", "1")
	eventually(stale, http.StatusBadRequest, "POST", "/v1/topic/grown/messages?partition=6", "1")
	eventually(stale, http.StatusBadRequest, "GET", "/v1/topic/grown/partitions/6/records", "")
}
