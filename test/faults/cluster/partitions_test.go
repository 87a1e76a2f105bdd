//go:build cluster

package cluster

import (
	"bufio"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// Groups and streams that started at the end read added partitions from the start, even if a broker
// misses the change and another then fails (T5).
func TestAddedPartitionsAreConsumed(t *testing.T) {
	t.Parallel()
	const partitions = 70
	c := harness.StartCluster(t, harness.ClusterOptions{})
	b := c.Broker(0)
	b.CreateTopic(t, "t", 2, `{"keepKeyOrder":false}`) // so that it can grow while a broker is down
	register := func(group string) {
		b.Must(t, 200, "PUT", harness.ConsumePort, "/v1/consumer/register?topic=t&onNewGroup=startFromLatest&group="+group+"&consumerId="+group, "")
	}
	register("running")
	register("stopped")
	b.Must(t, 200, "POST", harness.ConsumePort, "/v1/consumer/goodbye?consumerId=stopped", "")
	stream, err := (&http.Client{Timeout: time.Minute}).Get(b.URL(harness.AdminPort, "/v1/topic/t/stream"))
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Body.Close()

	c.Kill(2)
	c.WaitServing(t, time.Minute)
	b.Must(t, 200, "PATCH", harness.AdminPort, "/v1/topics/t", fmt.Sprintf(`{"partitions":%d}`, partitions))
	for p := range partitions {
		b.Must(t, 200, "POST", harness.AdminPort, fmt.Sprint("/v1/topic/t/messages?partition=", p), "1")
	}
	c.Start(t, 2)
	c.WaitWhole(t, time.Minute)
	c.Kill(1)
	c.WaitServing(t, time.Minute)

	register("stopped")
	for _, group := range []string{"running", "stopped"} {
		seen := map[int]bool{}
		harness.Eventually(t, 30*time.Second, "the "+group+" group reads every partition", func() bool {
			records, _, _ := b.Poll(group, "wait=1s") // a failed poll is repeated
			for _, r := range records {
				seen[r.Partition] = true
			}
			return len(seen) == partitions
		})
	}
	events := 0
	for lines := bufio.NewScanner(stream.Body); events < partitions && lines.Scan(); {
		if strings.Contains(lines.Text(), `"offset":`) {
			events++
		}
	}
	if events != partitions {
		t.Errorf("the stream (%s) sent %d of %d records", stream.Status, events, partitions)
	}
}

func TestSmallTopicsAndKeylessRecordsAreSpread(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{})
	c.WaitWhole(t, time.Minute)
	b := c.Broker(0)
	var leads [3]int
	for i := range 15 {
		var topic struct{ Logs []struct{ Leader int } }
		b.CreateTopic(t, fmt.Sprint("small", i), 1, "")
		b.MustJSON(t, &topic, "GET", harness.AdminPort, fmt.Sprint("/v1/topics/small", i), "")
		leads[topic.Logs[0].Leader]++
	}
	if leads != [3]int{5, 5, 5} {
		t.Errorf("brokers lead %v topics", leads)
	}

	for port, want := range map[int]int{harness.AdminPort: 12, harness.ProducePort: 4} {
		seen := map[int]bool{}
		for range 24 {
			var receipts []struct{ Partition int }
			b.MustJSON(t, &receipts, "POST", port, "/v1/topic/keyless/messages", "1", "Accept", "application/json")
			seen[receipts[0].Partition] = true
		}
		if len(seen) != want {
			t.Errorf("port %d reaches %d partitions, want %d", port, len(seen), want)
		}
	}
}
