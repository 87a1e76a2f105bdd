//go:build cluster

package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/test/harness"
)

// TestScrubberRepairsUnreadDamage flips a byte on the leader and on both followers, each in another
// batch, while the brokers run and nothing reads the topic.
func TestScrubberRepairsUnreadDamage(t *testing.T) {
	t.Parallel()
	env := maps.Clone(patient)
	env["SKEIN_SCRUB_INTERVAL"] = "1s"
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Env: env})
	c.Broker(0).CreateTopic(t, "t", 1, `{}`)
	for i := range 4 {
		harness.Eventually(t, time.Minute, "the record is written", func() bool {
			r, err := c.Broker(0).Do("POST", harness.ProducePort, "/v1/topic/t/messages", fmt.Appendf(nil, `{"value":"victim%d"}`, i), "Content-Type", codec.RecordsType)
			return err == nil && r.Status == 200
		})
	}
	id := c.Broker(0).Topic(t, "t").ID
	// find returns where broker i stores an intact copy of record i.
	find := func(i int) (file string, pos int) {
		files, _ := filepath.Glob(filepath.Join(c.Dirs[i], "data", "logs", id, "0", "*.log"))
		for _, file := range files {
			stored, _ := os.ReadFile(file)
			if pos := bytes.Index(stored, fmt.Appendf(nil, "victim%d", i)); pos >= 0 {
				return file, pos
			}
		}
		return "", -1
	}
	for i := range 3 {
		var file string
		var pos int
		harness.Eventually(t, time.Minute, "the record is in a segment", func() bool { file, pos = find(i); return pos >= 0 })
		f, err := os.OpenFile(file, os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt([]byte("V"), int64(pos))
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for i := range 3 {
		b := c.Broker(i)
		harness.Eventually(t, time.Minute, "the damage is repaired", func() bool { _, pos := find(i); return pos >= 0 })
		repaired := time.Now()
		harness.Eventually(t, time.Minute, "a later pass completes", func() bool {
			since := time.Since(repaired).Seconds()
			return b.Metric(t, "skein_scrub_age_seconds") < since
		})
		if lost := b.Metric(t, "skein_repair_lost_records_total"); lost != 0 || b.Metric(t, "skein_scrub_bytes_total") == 0 {
			t.Errorf("broker %d has lost %v records, or scrubbed nothing", i, lost)
		}
	}
	c.WaitAlike(t, "t")
}
