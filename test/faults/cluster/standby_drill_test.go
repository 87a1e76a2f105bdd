//go:build cluster

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// The drill writes the values 0 to drillRecords-1. The primary's consumers get the first drillHandled, and
// nack the first drillNacked.
const drillRecords, drillHandled, drillNacked = 100, 60, 10

// A native group, a Kafka group and a queue read one topic. After the failover, each must get exactly the
// records that it had not finished. All three would start at the end if they were new.
func TestStandbyDrill(t *testing.T) {
	t.Parallel()
	env := map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)}
	primary := start(t, harness.ClusterOptions{Env: env})
	source := primary.Broker(0)
	source.Must(t, http.StatusCreated, "PUT", harness.AdminPort, "/v1/queues/q", fmt.Sprintf(`{"topics":[%q],"from":"latest"}`, topic))
	env = maps.Clone(env)
	env["SKEIN_LINKS_FILE"] = guideLinksFile(t, primary)
	standby := harness.StartCluster(t, harness.ClusterOptions{Env: env})
	target := standby.Broker(0)

	source.Must(t, http.StatusOK, "POST", harness.AdminPort, "/v1/groups/native/seek", fmt.Sprintf(`{"topic":%q,"to":"latest"}`, topic))
	produce := func(from, to int) {
		for i := from; i < to; i++ {
			source.MustProduce(t, topic, strconv.Itoa(i), strconv.Itoa(i))
		}
	}
	produce(0, drillHandled)
	consumeKafka(t, source, kgo.NewOffset().AtStart(), drillHandled)
	workOnQueue(t, source, drillHandled, drillNacked)
	consumeNative(t, source, drillHandled, drillNacked)
	produce(drillHandled, drillRecords)
	awaitWholeCopy(t, target)
	primary.Kill(0, 1, 2)

	t.Logf("%s", commandOutput(t, target, "link", "failover", "primary", "--yes"))
	var open, unfinished []int
	for i := range drillRecords {
		if i >= drillHandled {
			open = append(open, i)
		}
		if i >= drillHandled || i < drillNacked {
			unfinished = append(unfinished, i)
		}
	}
	check := func(consumer string, got, want []int) {
		slices.Sort(got)
		t.Logf("the %s gets %d records", consumer, len(got))
		if !slices.Equal(got, want) {
			t.Errorf("the %s gets %v, want %v", consumer, got, want)
		}
	}
	check("Kafka group", consumeKafka(t, target, kgo.NewOffset().AtEnd(), len(open)), open)
	check("queue", workOnQueue(t, target, len(unfinished), 0), unfinished)
	check("native group", consumeNative(t, target, len(unfinished), 0), unfinished)

	var queue topology.QueueStatus
	target.MustJSON(t, &queue, "GET", harness.AdminPort, "/v1/queues/q", "")
	if queue.Acked != drillRecords {
		t.Errorf("the queue has finished %d jobs, want %d", queue.Acked, drillRecords)
	}
	if stored := len(slices.Concat(target.ReadAll(t, topic, partitions)...)); stored != drillRecords {
		t.Errorf("the topic has %d records, want %d", stored, drillRecords)
	}
}

// guideLinksFile writes the file that the standby's guide prints, with the addresses of primary.
func guideLinksFile(t *testing.T, primary *harness.Cluster) string {
	addresses := strings.NewReplacer(
		"skein-0.eu.example:9094", primary.Broker(0).Addr(harness.KafkaPort),
		"skein-1.eu.example:9094", primary.Broker(1).Addr(harness.KafkaPort),
		"https://skein.eu.example:9250", primary.Broker(0).URL(harness.AdminPort, ""),
	)
	text := addresses.Replace(harness.ManualSection(t, "operate/standby.md", "Set up a standby")[0])
	if strings.Contains(text, ".example") {
		t.Fatalf("the guide has an address that the drill does not replace:\n%s", text)
	}
	file := filepath.Join(t.TempDir(), "links.yaml")
	err := os.WriteFile(file, []byte(text), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// awaitWholeCopy waits until the link's periodic syncs have copied all that the primary has now.
func awaitWholeCopy(t *testing.T, standby *harness.Broker) {
	began := time.Now()
	isStale := func(p report.Partition) bool {
		hasProgress := p.Queues != nil && p.Queues.Time.After(began)
		return !hasProgress || !p.Contact.After(began) || p.Lag() > 0
	}
	harness.Eventually(t, time.Minute, "the standby has a current copy", func() bool {
		var links []report.Link
		standby.MustJSON(t, &links, "GET", harness.AdminPort, "/v1/links", "")
		sync := links[0].Sync
		hasGroups := sync.Time.After(began) && len(sync.Groups) == 2 && len(sync.Problems) == 0
		return hasGroups && !slices.ContainsFunc(links[0].Topics[0].Partitions, isStale)
	})
}

// drillDelay outlasts the primary's consumers. A retry that is due earlier is nacked again.
const drillDelay = "15s"

func numberIn(t *testing.T, value []byte) int {
	n, err := strconv.Atoi(string(value))
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func countDistinct(values []int) int {
	return len(slices.Compact(slices.Sorted(slices.Values(values))))
}

// consumeKafka commits and returns at least count values.
func consumeKafka(t *testing.T, b *harness.Broker, reset kgo.Offset, count int) (values []int) {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)), kgo.ConsumerGroup("kafka"), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(reset), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for countDistinct(values) < count && ctx.Err() == nil {
		for _, r := range consumer.PollFetches(ctx).Records() {
			values = append(values, numberIn(t, r.Value))
		}
	}
	err = consumer.CommitUncommittedOffsets(ctx)
	if err != nil {
		t.Fatalf("after %d records of the Kafka group: %v", len(values), err)
	}
	return values
}

// workOnQueue returns at least count values. It nacks those below nackBelow, and acknowledges the others.
func workOnQueue(t *testing.T, b *harness.Broker, count, nackBelow int) (values []int) {
	harness.Eventually(t, time.Minute, "the queue's jobs", func() bool {
		r, err := b.Do("POST", harness.AdminPort, "/v1/queues/q/receive?maxRecords=100&wait=1s&create=false&topic="+topic, nil)
		if err != nil || r.Status != http.StatusOK {
			return false
		}
		var jobs []struct {
			Receipt string
			Value   int
		}
		err = json.Unmarshal([]byte(r.Body), &jobs)
		if err != nil {
			t.Fatal(err)
		}
		for _, job := range jobs {
			action := "ack?"
			if job.Value < nackBelow {
				action = "nack?delay=" + drillDelay + "&"
			}
			b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/queues/q/"+action+"receipt="+job.Receipt, "")
			values = append(values, job.Value)
		}
		return countDistinct(values) >= count
	})
	return values
}

// consumeNative is like workOnQueue for a group of the HTTP API.
func consumeNative(t *testing.T, b *harness.Broker, count, nackBelow int) (values []int) {
	b.Must(t, http.StatusOK, "PUT", harness.AdminPort, "/v1/consumer/register?consumerId=c&group=native&from=latest&topic="+topic, "")
	harness.Eventually(t, time.Minute, "the native group's records", func() bool {
		records, id, err := b.Poll("c", "wait=1s&ack=none")
		if err != nil || len(records) == 0 {
			return false
		}
		for _, r := range records {
			value := numberIn(t, r.Value)
			if value < nackBelow {
				nack := fmt.Sprintf(`{"records":[{"topic":%q,"partition":%d,"offset":%d}],"delay":%q}`, topic, r.Partition, r.Offset, drillDelay)
				b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/consumer/nack?consumerId=c&ack="+id, nack)
			}
			values = append(values, value)
		}
		b.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/consumer/commit?consumerId=c&ack="+id, "")
		return countDistinct(values) >= count
	})
	return values
}
