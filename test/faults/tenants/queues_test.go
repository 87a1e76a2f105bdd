//go:build cluster

package tenants

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// TestIdleWorkersFitInASmallBroker parks a receive at one broker for each of 4,400 pairs of queue and topic.
func TestIdleWorkersFitInASmallBroker(t *testing.T) {
	const queues, topics, partitions, timeout = 220, 20, 3, 2 * time.Minute
	c := start(t, 3, map[string]string{
		"SKEIN_FAILURE_TIMEOUT": "20s", // a busy machine must not fail a peer
		"SKEIN_PPROF":           "true",
	})
	c.b.createTopic(t, "b.jobs", partitions)
	var names []string
	for i := range topics {
		name := fmt.Sprint("a.", i)
		c.a.createTopic(t, name, partitions)
		names = append(names, strconv.Quote(name))
	}
	for i := range queues {
		c.a.must(t, http.StatusCreated, 0, "PUT", fmt.Sprint("/v1/queues/a.", i), `{"lease":"1h","from":"earliest","topics":[`+strings.Join(names, ",")+`]}`)
	}

	before := memoryInUse(t, c.Broker(0))
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	var jobsOfA, jobsOfB atomic.Int64
	for i := range queues {
		for j := range topics {
			workers.Go(func() { c.a.receiveUntilDone(ctx, t, fmt.Sprint("a.", i), fmt.Sprint("a.", j), &jobsOfA) })
		}
		if i%5 == 4 { // in steps, so that the handshakes do not time out
			harness.Eventually(t, timeout, "the receives are parked", func() bool {
				return t.Failed() || watchedPairs(t, c.Broker(0)) >= topics*(i+1)
			})
		}
		if t.Failed() {
			return
		}
	}
	perReceive := (memoryInUse(t, c.Broker(0)) - before) / (queues * topics)
	t.Logf("a waiting receive takes %.0f KB, with its connection", perReceive/1000)
	workers.Go(func() { c.b.receiveUntilDone(ctx, t, "b.workers", "b.jobs", &jobsOfB) })

	for p := range partitions {
		query := fmt.Sprint("/messages?partition=", p)
		c.a.must(t, http.StatusOK, 0, "POST", "/v1/topic/a.0"+query, "{}")
		c.b.must(t, http.StatusOK, 0, "POST", "/v1/topic/b.jobs"+query, "{}")
	}
	harness.Eventually(t, timeout, "every queue gets its jobs", func() bool {
		return t.Failed() || jobsOfA.Load() == queues*partitions && jobsOfB.Load() >= partitions
	})
}

// receiveUntilDone keeps a receive waiting at broker 0, and counts its jobs. Any error fails the test.
func (tn *tenant) receiveUntilDone(ctx context.Context, t *testing.T, queue, topic string, jobs *atomic.Int64) {
	transport := &http.Transport{TLSClientConfig: tn.tls}
	defer transport.CloseIdleConnections()
	url := tn.c.Broker(0).URL(harness.AdminPort, "/v1/queues/"+queue+"/receive?wait=30s&topic="+topic)
	for {
		req, _ := http.NewRequestWithContext(ctx, "POST", url, nil) // the URL is valid
		req.Header.Set("Authorization", tn.authorization())
		resp, err := transport.RoundTrip(req)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			t.Errorf("queue %s: %v", queue, err)
			return
		}
		body, _ := io.ReadAll(resp.Body)
		_ = resp.Body.Close()
		switch resp.StatusCode {
		case http.StatusOK:
			jobs.Add(1)
		case http.StatusNoContent:
		default:
			t.Errorf("queue %s: status %d: %s", queue, resp.StatusCode, body)
			return
		}
	}
}

// memoryInUse returns the bytes of a broker's live heap and stacks.
func memoryInUse(t *testing.T, b *harness.Broker) float64 {
	b.Must(t, http.StatusOK, "GET", harness.MetricsPort, "/debug/pprof/heap?gc=1", "")
	return b.Metric(t, "go_memstats_heap_alloc_bytes") + b.Metric(t, "go_memstats_stack_inuse_bytes")
}

func watchedPairs(t *testing.T, b *harness.Broker) (pairs int) {
	metrics := b.Must(t, http.StatusOK, "GET", harness.MetricsPort, "/metrics", "").Body
	_, sample, _ := strings.Cut(metrics, `skein_pool_used{pool="queue_waits"} `)
	if _, err := fmt.Sscan(sample, &pairs); err != nil {
		t.Fatalf("the pool queue_waits has no metric: %v", err)
	}
	return pairs
}
