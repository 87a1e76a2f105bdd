//go:build cluster

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/test/harness"
)

// TestPermanentDamage corrupts the first batch of a compacted topic on every replica. Readers skip
// it, compaction continues, and the records count as lost.
func TestPermanentDamage(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name       string
		size, most int
		shrinkTo   int
	}{
		{name: "one broker", size: 1},
		{name: "one broker with a brokers file", size: 1, most: 1},
		{name: "three brokers", size: 3},
		{name: "after scaling down", size: 3, most: 3, shrinkTo: 2},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t, harness.ClusterOptions{Size: tc.size, Most: tc.most, Env: patient})
			b := c.Broker(0)
			b.CreateTopic(t, "table", 1, `{"cleanupPolicy":"compact","segmentMs":1000}`)
			write := func(body string) {
				harness.Eventually(t, time.Minute, "the records are written", func() bool {
					r, err := b.Do("POST", harness.ProducePort, "/v1/topic/table/messages", []byte(body), "Content-Type", codec.RecordsType)
					return err == nil && r.Status == 200
				})
			}
			write(`{"key":"first","value":"victim"}`)
			c.WaitAlike(t, "table")
			if tc.shrinkTo > 0 {
				c.Resize(t, tc.shrinkTo, 2*time.Minute)
			}
			id, live := b.Topic(t, "table").ID, len(c.Live())
			for i := range live {
				c.Stop(t, i)
			}
			for i := range live {
				name := filepath.Join(c.Dirs[i], "data", "logs", id, "0", fmt.Sprintf("%020d.log", 0))
				segment, err := os.ReadFile(name)
				if err == nil {
					err = os.WriteFile(name, bytes.ReplaceAll(segment, []byte("victim"), []byte("VICTIM")), 0o600)
				}
				if err != nil {
					t.Fatal(err)
				}
				c.Start(t, i)
			}
			c.WaitServing(t, time.Minute)
			b = c.Broker(0)
			write(strings.Repeat(`{"key":"a","value":1}{"key":"b","value":2}{"key":"c","value":3}`, 100))

			for _, b := range c.Live() {
				harness.Eventually(t, time.Minute, "the record counts as lost, and not as missing", func() bool {
					return b.Metric(t, "skein_repair_lost_records_total") > 0 && b.Metric(t, "skein_repair_missing_records") == 0
				})
			}
			harness.Eventually(t, time.Minute, "a read skips the batch and finds one record per key", func() bool {
				var page harness.ReadAnswer
				records, damaged := 0, 0
				for page.Next < 301 {
					r, err := b.Do("GET", harness.AdminPort, fmt.Sprintf("/v1/topic/table/partitions/0/records?offset=%d", page.Next), nil)
					from := page.Next
					if page = (harness.ReadAnswer{}); err != nil || r.Status != 200 || json.Unmarshal([]byte(r.Body), &page) != nil || page.Next <= from {
						return false
					}
					records, damaged = records+len(page.Records), damaged+len(page.Damaged)
				}
				return records == 3 && damaged == 1
			})
		})
	}
}
