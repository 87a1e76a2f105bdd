//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Writers race for each offset through all brokers while the leader is killed. Each repeats its
// request until the outcome is known, and the log must then hold exactly the requests that won.
func TestConditionalAppendThroughFailover(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{})
	c.Broker(0).CreateTopic(t, "ledger", 1, "")
	var mu sync.Mutex
	won := map[int64]string{}
	var wins, highestEnd atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for w := range 6 {
		writers.Go(func() {
			for at, n, try := int64(0), 0, w; !stop.Load() || try != w; try++ {
				b, value := c.Up(try%3), fmt.Sprintf(`"%d.%d"`, w, n)
				if t.Failed() {
					return
				} else if b == nil {
					continue
				}
				r, err := b.Do(http.MethodPost, harness.AdminPort, fmt.Sprintf("/v1/topic/ledger/messages?expectedOffset=%d", at),
					[]byte(value+"\n"+value+"\n"), "Content-Type", "application/x-ndjson", "Idempotency-Key", value)
				var problem struct{ HighWatermark int64 }
				mu.Lock()
				switch {
				case err != nil || r.Status >= 500:
					mu.Unlock()
					continue
				case r.Status == http.StatusOK && won[at] == "":
					won[at], at = value, at+2
					wins.Add(1)
				case r.Status == http.StatusConflict && json.Unmarshal([]byte(r.Body), &problem) == nil && problem.HighWatermark > at:
					at = problem.HighWatermark
					highestEnd.Store(max(at, highestEnd.Load()))
				default:
					t.Errorf("%s at %d, which %s won: status %d: %s", value, at, won[at], r.Status, r.Body)
				}
				mu.Unlock()
				n, try = n+1, w-1
			}
		})
	}
	progress := func() {
		goal := wins.Load() + 50
		harness.Eventually(t, time.Minute, "50 more appends", func() bool { return wins.Load() >= goal })
	}
	progress()
	leader := c.Broker(0).Topic(t, "ledger").Logs[0].Leader
	c.Kill(leader)
	progress()
	stop.Store(true)
	writers.Wait()

	var records []harness.Record
	harness.Eventually(t, time.Minute, "all records", func() bool {
		records, _, _ = c.Live()[0].ReadPartition(t, "ledger", 0, 0)
		return len(records) >= 2*len(won)
	})
	if len(records) != 2*len(won) || highestEnd.Load() > int64(len(records)) {
		t.Errorf("%d records for %d winners; the highest reported end is %d", len(records), len(won), highestEnd.Load())
	}
	for _, r := range records {
		if want := won[r.Offset&^1]; string(r.Value) != want {
			t.Errorf("offset %d holds %s, and %s won it", r.Offset, r.Value, want)
		}
	}
}
