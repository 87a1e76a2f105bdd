//go:build cluster

package tenants

import (
	"bufio"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// patientConsumers keeps idle consumers registered for the length of a test.
var patientConsumers = map[string]string{"SKEIN_CONSUMER_IDLE_TIMEOUT": "30m"}

func registerPath(id, group, topic string) string {
	return "/v1/consumer/register?consumerId=" + id + "&group=" + group + "&topic=" + topic
}

// registerUntilRejected registers the consumers that path names, and returns how many were accepted.
func (tn *tenant) registerUntilRejected(t testing.TB, path func(i int64) string) int64 {
	var next, accepted atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := next.Add(1); i < 30_000; i = next.Add(1) {
				r, err := tn.do(0, "PUT", path(i), "")
				if r.Status == http.StatusTooManyRequests {
					return
				} else if r.Status == http.StatusOK {
					accepted.Add(1)
				} else if r.Status != http.StatusServiceUnavailable {
					t.Errorf("register: %d %s, %v", r.Status, r.Body, err)
					return
				}
			}
			t.Error("no registration was rejected")
		})
	}
	wg.Wait()
	return accepted.Load()
}

// openStream opens a stream until the test ends, and returns its status.
func (tn *tenant) openStream(t testing.TB, topic string) int {
	t.Helper()
	nc := tn.dial(t, 0, harness.AdminPort)
	_ = nc.SetDeadline(time.Now().Add(patience))
	fmt.Fprintf(nc, "GET /v1/topic/%s/stream HTTP/1.1\r\nHost: %s\r\nAuthorization: %s\r\n\r\n", topic, nc.RemoteAddr(), tn.authorization())
	resp, err := http.ReadResponse(bufio.NewReader(nc), nil)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode
}

// loadConsumers lets a take all the groups, consumer slots and streams that it can, and one of b's
// consumer ids.
func loadConsumers(t testing.TB, c *cluster) {
	c.a.createTopic(t, "a.wide", 1000)
	c.a.createTopic(t, "a.http", 1)
	c.b.createTopic(t, "b.http", 12)
	c.a.must(t, http.StatusOK, 0, "PUT", registerPath("b.worker-2", "a.workers", "a.http"), "")
	for i := range int64(100) {
		c.a.must(t, http.StatusOK, 0, "PUT", registerPath(fmt.Sprint("first-", i), fmt.Sprint("a.workers-", i), "a.http"), "")
	}
	groups := c.a.registerUntilRejected(t, func(i int64) string {
		return registerPath(fmt.Sprint("wide-", i), fmt.Sprint("a.wide-", i), "a.wide")
	})
	consumers := c.a.registerUntilRejected(t, func(i int64) string {
		return registerPath(fmt.Sprint("worker-", i), fmt.Sprint("a.workers-", i%100), "a.http")
	})
	streams := 0
	for ; c.a.openStream(t, "a.http") == http.StatusOK; streams++ {
		if streams > 1000 {
			t.Fatal("no stream was rejected")
		}
	}
	t.Logf("a has %d groups on 1,000 partitions, %d more consumers and %d streams", groups, consumers, streams)
	if consumers < 15_000 || streams < 1000 {
		t.Errorf("a was stopped early")
	}

	if status := c.b.openStream(t, "b.http"); status != http.StatusOK {
		t.Errorf("b's stream: status %d", status)
	}
	c.b.must(t, http.StatusOK, 0, "PUT", registerPath("b.worker-2", "b.workers", "b.http"), "")
	c.Broker(0).MustProduce(t, "b.http", "key", `"value"`)
	harness.Eventually(t, patience, "b receives its record", func() bool {
		r, _ := c.b.do(c.Size()-1, "POST", "/v1/consumer/poll?consumerId=b.worker-2&wait=1s", "")
		return r.Status == http.StatusOK
	})
}

func TestConsumerSlotsStreamsAndIDs(t *testing.T) {
	env := maps.Clone(patientConsumers)
	env["SKEIN_MAX_GROUP_OFFSETS"] = "10000" // the benchmark uses the default, which is slow to fill
	loadConsumers(t, start(t, 3, env))
}

// BenchmarkGroupState fills the pools of Kafka groups and of HTTP consumers together. It then lists
// groups and scrapes metrics until the lag monitor has saved its windows, which it does every minute.
func BenchmarkGroupState(b *testing.B) {
	for _, size := range []int{1, 3} {
		for _, metadataBytes := range []int{0, 4096} {
			b.Run(fmt.Sprintf("brokers=%d/metadata=%d", size, metadataBytes), func(b *testing.B) {
				c := start(b, size, patientConsumers)
				loadKafkaGroups(b, c, metadataBytes)
				loadConsumers(b, c)
				for range 5 {
					time.Sleep(13 * time.Second)
					for i := range size {
						c.a.must(b, http.StatusOK, i, "GET", "/v1/groups", "")
						c.Broker(i).Metric(b, "skein_lag_windows")
					}
				}
				c.reportMemory(b)
			})
		}
	}
}
