//go:build cluster

package cluster

import (
	"flag"
	"fmt"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/test/harness"
)

var (
	deletionsFlag = flag.Int("deletions", 0, "deletions of TestTopicDeletionUnderLoad; default 100 per cluster, or 5000 with SKEIN_SOAK=1")
	burstFlag     = flag.Int("deletion-burst", 6, "requests of each producer around a deletion; lower it for a broker built with -race")
)

// TestTopicDeletionUnderLoad deletes and re-creates a topic while group commits mix its batches with
// those of a topic that stays (T3). The harness fails the test on a panic or a race report.
func TestTopicDeletionUnderLoad(t *testing.T) {
	deletions := 100
	if *deletionsFlag > 0 {
		deletions = *deletionsFlag
	} else if os.Getenv("SKEIN_SOAK") == "1" {
		deletions = 5000
	}
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprintf("brokers=%d", size), func(t *testing.T) {
			// With many partitions, most writes start a new log, which the leader must check against
			// the catalog. Without fsync, it spends more of its time there.
			env := map[string]string{"SKEIN_DEFAULT_PARTITIONS": "96", "SKEIN_FLUSH": "interval"}
			maps.Copy(env, patient)
			c := harness.StartCluster(t, harness.ClusterOptions{Size: size, Most: size, Env: env})
			deleteUnderLoad(t, c.Live(), deletions)
		})
	}
}

// deleteUnderLoad surrounds each deletion with a bounded burst from eight producers. An unbounded
// load would start more logs the longer a deletion takes, and so slow down the next one.
func deleteUnderLoad(t *testing.T, brokers []*harness.Broker, deletions int) {
	var kept, key atomic.Int64 // kept: records acknowledged for the topic that stays
	produce := func(b *harness.Broker, name string, records int) bool {
		var body strings.Builder
		for range records {
			fmt.Fprintf(&body, `{"key":"%d","value":1}`, key.Add(1))
		}
		r, err := b.Do("POST", harness.ProducePort, "/v1/topic/"+name+"/messages", []byte(body.String()), "Content-Type", codec.RecordsType)
		if err != nil || r.Status == http.StatusInternalServerError {
			t.Errorf("produce to %s: %v %s", name, err, r.Body)
		}
		if r.Status == http.StatusOK && name == topic {
			kept.Add(int64(records))
		}
		return r.Status == http.StatusOK
	}

	began := time.Now()
	for done := 0; done < deletions; {
		b := brokers[done%len(brokers)]
		harness.Eventually(t, time.Minute, "a write re-creates the topic", func() bool { return produce(b, "doomed", 1) || t.Failed() })
		var load sync.WaitGroup
		for i := range 8 {
			load.Go(func() {
				for range *burstFlag {
					if b := brokers[i%len(brokers)]; i%2 == 0 {
						produce(b, topic, 32)
					} else {
						produce(b, "doomed", 2)
					}
				}
			})
		}
		r, err := b.Do("DELETE", harness.AdminPort, "/v1/topics/doomed", nil)
		load.Wait()
		if err != nil || r.Status == http.StatusInternalServerError || t.Failed() {
			t.Fatalf("deletion %d: %v %s", done+1, err, r.Body)
		}
		if r.Status < 300 {
			done++
		}
	}
	t.Logf("%d deletions in %v, beside %d acknowledged records", deletions, time.Since(began).Round(time.Millisecond), kept.Load())

	harness.Eventually(t, time.Minute, "the other topic has all acknowledged records", func() bool {
		var stored int64
		for _, p := range brokers[0].Topic(t, topic).Logs {
			stored += p.HighWatermark
		}
		return kept.Load() > 0 && stored >= kept.Load()
	})
}
