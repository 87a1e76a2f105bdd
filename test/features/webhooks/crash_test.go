//go:build cluster

package webhooks

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// The broker is killed during a backlog, while it holds leases that it has not sent yet.
func TestCrashRepeatsFewRequestsAndKeepsKeyOrder(t *testing.T) {
	t.Parallel()
	const (
		keys       = 300
		perKey     = 10
		maxRepeats = 16 + 256
	)
	var (
		mu       sync.Mutex
		requests int
		last     [keys]int // the number of each key's last request
		halfway  = make(chan struct{})
	)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return // the broker was killed
		}
		var key, number int
		if _, err := fmt.Sscanf(string(body), "[%d,%d]", &key, &number); err != nil {
			t.Errorf("the body %q: %v", body, err)
		}
		mu.Lock()
		defer mu.Unlock()
		if number != last[key] && number != last[key]+1 {
			t.Errorf("record %d of key %d followed record %d", number, key, last[key])
		}
		last[key] = number
		requests++
		if requests == keys*perKey/2 {
			close(halfway)
		}
	}))
	defer receiver.Close()
	cluster := harness.StartCluster(t, harness.ClusterOptions{Size: 1, Env: settings(t, t.TempDir(), receiver.URL, "")})
	b := cluster.Broker(0)
	b.CreateTopic(t, "jobs", 3, "")
	for key := range keys {
		var lines strings.Builder
		for number := 1; number <= perKey; number++ {
			fmt.Fprintf(&lines, "[%d,%d]\n", key, number)
		}
		b.Must(t, 200, "POST", port, fmt.Sprint("/v1/topic/jobs/messages?partitionKey=", key), lines.String(), "Content-Type", "application/x-ndjson")
	}
	b.Must(t, 201, "PUT", port, "/v1/queues/q", `{"topics":["jobs"],"push":"hook","ordering":"key","maxDeliveries":1}`)
	select {
	case <-halfway:
	case <-time.After(2 * time.Minute):
		t.Fatal("half of the records were not pushed")
	}
	cluster.Kill(0)

	await(t, cluster.Start(t, 0), "all records are pushed", func(s status) bool {
		if s.Dead > 0 {
			t.Fatalf("%+v", s)
		}
		return s.Acked == keys*perKey
	})
	mu.Lock()
	defer mu.Unlock()
	repeats := requests - keys*perKey
	t.Logf("%d requests were repeated", repeats)
	if repeats < 0 || repeats > maxRepeats {
		t.Errorf("want 0 to %d", maxRepeats)
	}
}
