//go:build cluster

package cluster

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/test/harness"
)

// The records of a primary outgrow the volumes of its standby, which must still take over all jobs.
func TestFailoverOfAFullStandby(t *testing.T) {
	t.Parallel()
	for _, volumes := range [][]int{{96, 96, 96}, {256, 96, 96}} {
		t.Run(fmt.Sprint(volumes), func(t *testing.T) { failOverFullStandby(t, volumes) })
	}
}

func failOverFullStandby(t *testing.T, volumes []int) {
	const jobs = 40
	primary := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)}})
	source := primary.Broker(0)
	source.CreateTopic(t, "bulk", partitions, "")
	source.CreateTopic(t, "jobs", partitions, "")
	source.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/q", `{"topics":["jobs"],"from":"earliest"}`)
	for i := range jobs {
		source.MustProduce(t, "jobs", fmt.Sprint(i), fmt.Sprint(i))
	}

	file := filepath.Join(t.TempDir(), "links.yaml")
	const link = "links: [{name: main, servers: %q, http-servers: %q, topics: [bulk, jobs], schema-registry: false, jobs: true}]"
	err := os.WriteFile(file, fmt.Appendf(nil, link, source.Addr(harness.KafkaPort), source.URL(harness.AdminPort, "")), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	standby := harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Env: map[string]string{"SKEIN_LINKS_FILE": file}})
	b := mountAndStart(t, standby, volumes...).Broker(0)
	harness.Eventually(t, time.Minute, "the standby has the jobs", func() bool {
		var links []report.Link
		b.MustJSON(t, &links, "GET", harness.AdminPort, "/v1/links", "")
		copied := 0
		for _, mirror := range links[0].Topics {
			for _, p := range mirror.Partitions {
				if p.Queues != nil && !p.Queues.Time.IsZero() {
					copied += int(p.End)
				}
			}
		}
		return copied == jobs
	})

	for i := range 200 {
		if status := postRandom(t, source, "bulk", i%partitions, 500<<10); status != http.StatusOK {
			t.Fatalf("write %d: status %d", i, status)
		}
	}
	harness.Eventually(t, time.Minute, "the link reports the full disks", func() bool {
		return strings.Contains(b.Must(t, http.StatusOK, "GET", harness.AdminPort, "/v1/links", "").Body, "disk is full")
	})
	checkQuiet(t, standby)
	primary.Kill(0, 1, 2)

	if output, ok := command(t, b, "link", "failover", "main", "--yes"); !ok {
		t.Fatal(output)
	}
	finished := map[string]bool{}
	harness.Eventually(t, time.Minute, "all jobs have run", func() bool {
		r, err := b.Do("POST", harness.AdminPort, "/v1/queues/q/receive?topic=jobs&maxRecords=100&wait=1s", nil)
		if err != nil || r.Status != http.StatusOK {
			return false
		}
		var leased []struct{ ID, Receipt string }
		if err := json.Unmarshal([]byte(r.Body), &leased); err != nil {
			t.Fatal(err)
		}
		for _, job := range leased {
			b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/queues/q/ack?receipt="+job.Receipt, "")
			finished[job.ID] = true
		}
		return len(finished) == jobs
	})
}

// checkQuiet watches a full standby for a while. A slow machine can only lower the rate.
func checkQuiet(t *testing.T, standby *harness.Cluster) {
	const window = 30 * time.Second
	fetched := func() (total float64) {
		for _, b := range standby.Live() {
			total += b.Metric(t, "skein_link_fetched_bytes_total")
		}
		return total
	}
	began := time.Now()
	before := fetched()
	harness.Eventually(t, 2*window, "the end of the measurement", func() bool { return time.Since(began) > window })
	rate := (fetched() - before) / time.Since(began).Seconds() / 1e6
	t.Logf("the full standby downloads %.2f MB/s", rate)
	if rate >= 2 {
		t.Error("want less than 2 MB/s")
	}
}
