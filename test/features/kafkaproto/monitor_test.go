//go:build cluster

package kafkaproto

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
)

// __consumer_offsets is unreadable, so the monitor's default mode must fall back to OffsetFetch.
func TestMonitorWatchesTheKafkaPort(t *testing.T) {
	g := startRunningGroup(t, 0)
	b := g.Broker(0)
	b.CreateTopic(t, "audit", 1, "")
	for range 5 {
		b.MustProduce(t, "audit", "k", "{}")
	}
	if err := g.admin.CommitAllOffsets(t.Context(), "archive", kadm.Offsets{"audit": {0: {At: 2}}}); err != nil {
		t.Fatal(err)
	}

	const port = 8000
	host, config := harness.FreeHost(t), filepath.Join(t.TempDir(), "monitor.yaml")
	text := fmt.Appendf(nil, "listen: %s:%d\nclusters: {lab: {kafka: {servers: [%q], offset-refresh: 1s}}}\n", host, port, b.Addr(harness.KafkaPort))
	if err := os.WriteFile(config, text, 0o600); err != nil {
		t.Fatal(err)
	}
	monitor := harness.Start(t, harness.Options{Args: []string{"monitor", "--config", config}, Host: host, NoReady: true})

	type partition struct{ Owner string }
	status := func(group string) (lag int, _ []partition) {
		var body struct {
			Status struct {
				TotalLag   int
				Partitions []partition
			}
		}
		if r, err := monitor.Do("GET", port, "/v3/kafka/lab/consumer/"+group+"/lag", nil); err != nil || json.Unmarshal([]byte(r.Body), &body) != nil {
			return 0, nil
		}
		return body.Status.TotalLag, body.Status.Partitions
	}
	harness.Eventually(t, time.Minute, "the lag of the idle group", func() bool { lag, _ := status("archive"); return lag == 3 })
	harness.Eventually(t, time.Minute, "the owners in the running group", func() bool {
		_, partitions := status("billing")
		return len(partitions) == groupPartitions && !slices.Contains(partitions, partition{})
	})
}
