//go:build cluster

package kafkaproto

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataAt asks one broker about topic "t" on a new connection.
func metadataAt(t *testing.T, b *harness.Broker) (*kmsg.MetadataResponse, error) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Host))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	return (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new("t")}}}).RequestWith(ctx, cl.SeedBrokers()[0])
}

// hasFullISR reports whether b lists three in-sync replicas for every partition of topic "t".
func hasFullISR(t *testing.T, b *harness.Broker) bool {
	resp, err := metadataAt(t, b)
	return err == nil && len(resp.Topics[0].Partitions) > 0 &&
		!slices.ContainsFunc(resp.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) < 3 })
}

func awaitStatus(t *testing.T, b *harness.Broker, path string, status int) {
	t.Helper()
	harness.Eventually(t, time.Minute, fmt.Sprintf("%s responds %d to %s", b.Host, status, path), func() bool {
		r, err := b.Do("GET", harness.AdminPort, path, nil)
		return err == nil && r.Status == status
	})
}

func wantVerifyToReport(t *testing.T, b *harness.Broker, problems ...string) {
	t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(t.Context(), binary, "cluster", "verify", "--broker", b.Host).CombinedOutput()
	for _, problem := range problems {
		if err == nil || !strings.Contains(string(out), problem) {
			t.Errorf("cluster verify does not report %q: %v\n%s", problem, err, out)
		}
	}
}

// P13: the roll goes on as soon as any one broker reports a full ISR.
//
//ci:soak
func TestReplacingAllDisksGatedOnTheISR(t *testing.T) {
	t.Parallel()
	const partitions, records = 3, 12
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{
		"SKEIN_KAFKA_PORT": "9092", "SKEIN_REPAIR_RATE": "200KiB", "SKEIN_RETURN_DELAY": "500ms",
	}})
	c.Broker(0).CreateTopic(t, "t", partitions, "")
	var values fetchedLog
	for i := range int64(records) {
		path := fmt.Sprintf("/v1/topic/t/messages?partition=%d", i%partitions)
		c.Broker(0).Must(t, http.StatusOK, "POST", harness.ProducePort, path, values.value(i))
	}
	awaitISR := func() {
		harness.Eventually(t, 3*time.Minute, "a full ISR", func() bool {
			return slices.ContainsFunc(c.Live(), func(b *harness.Broker) bool { return hasFullISR(t, b) })
		})
	}
	awaitISR()
	for i := range c.Size() {
		c.Kill(i)
		c.Wipe(t, i)
		began := c.Start(t, i).Started
		awaitISR()
		t.Logf("broker %d was in sync after %v", i, time.Since(began).Round(time.Millisecond))
	}
	c.WaitWhole(t, 2*time.Minute)
	if got := len(slices.Concat(c.Broker(0).ReadAll(t, "t", partitions)...)); got != records {
		t.Errorf("%d of %d records are left", got, records)
	}
}

func TestVerifyAfterReplacingAllDisksTooEarly(t *testing.T) {
	t.Parallel()
	l := startFetchedLog(t, "1KiB")
	l.produce(0, 30)
	for i := range l.Size() {
		l.Kill(i)
		l.Wipe(t, i)
		b := l.Start(t, i)
		harness.Eventually(t, time.Minute, "the new disk replicates every range", func() bool {
			view, err := b.Cluster()
			return err == nil && len(view.Ranges) == 3 && !slices.ContainsFunc(view.Ranges, func(r harness.RangeView) bool {
				return len(r.Replicas) < 3 || slices.ContainsFunc(r.Replicas, func(p harness.ReplicaView) bool { return !p.InStep || p.Missing < 0 || p.Missing > l.end })
			})
		})
		awaitStatus(t, b, "/v1/topics/t", http.StatusOK)
	}
	wantVerifyToReport(t, l.Broker(0), "no replica holds the offsets")
}

func TestVerifyComparesSettings(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Prepare: func(i int, o *harness.Options) {
		if i < 2 {
			o.Env["SKEIN_KAFKA_PORT"], o.Env["SKEIN_KAFKA_ADVERTISE"] = "9092", "127.0.0.1:9092"
		}
	}})
	wantVerifyToReport(t, c.Broker(0), "advertise the same Kafka address", "kafka-port differs")
	for _, warning := range []string{"advertises the same Kafka address", "lacks this Kafka listener"} {
		if !strings.Contains(c.Broker(0).Log(), warning) {
			t.Errorf("the log lacks %q", warning)
		}
	}
}

// P12: an isolated leader knows nothing that the majority may have changed.
func TestIsolatedBrokerReportsNothingFinal(t *testing.T) {
	t.Parallel()
	l := &fetchedLog{t: t, Cluster: harness.StartCluster(t, harness.ClusterOptions{Network: true, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})}
	l.WaitWhole(t, time.Minute)
	l.Broker(0).CreateTopic(t, "t", 1, "")
	l.direct = l.client()
	l.produce(0, 2)
	old := l.leader()
	isolated, healthy := l.Broker(old), l.Broker((old+1)%3)
	awaitStatus(t, isolated, "/v1/groups/missing", http.StatusNotFound)
	awaitStatus(t, isolated, "/v1/topics", http.StatusOK) // it has caught up since its start

	l.Net.Isolate(t, old)
	awaitStatus(t, isolated, "/healthz/ready", http.StatusServiceUnavailable)
	harness.Eventually(t, time.Minute, "the majority deletes a record", func() bool {
		return l.deleteBefore((old+1)%3, 1) == nil || l.deleteBefore((old+2)%3, 1) == nil
	})
	l.start = 1
	l.produce(l.Ordinal(healthy), 2)
	awaitStatus(t, healthy, "/healthz/ready", http.StatusOK)

	const read = "/v1/topic/t/partitions/0/records?"
	paths := []string{read + "offset=3", read + "offset=0", read + "last=1", "/v1/topic/t/stream?partition=0&offset=3", "/v1/topics/t", "/v1/groups", "/v1/groups/missing"}
	for _, path := range paths {
		isolated.Must(t, http.StatusServiceUnavailable, "GET", harness.AdminPort, path, "")
	}
	if l.serves(old) {
		t.Error("the isolated broker lists offsets")
	}
	resp, err := metadataAt(t, isolated)
	if err != nil {
		t.Fatal(err)
	}
	if p := resp.Topics[0].Partitions[0]; len(resp.Brokers) != 3 || p.Leader != -1 || len(p.ISR) > 0 {
		t.Errorf("Metadata of the isolated broker: %+v", resp)
	}

	// After a restart it knows no other broker's address.
	l.Kill(old)
	isolated = l.Start(t, old)
	awaitStatus(t, isolated, "/healthz/live", http.StatusOK)
	isolated.Must(t, http.StatusServiceUnavailable, "GET", harness.AdminPort, "/healthz/ready", "")
	if resp, err := metadataAt(t, isolated); err == nil {
		t.Errorf("Metadata after a restart in isolation: %+v", resp)
	}
	l.Net.Heal(t)
	awaitStatus(t, isolated, "/healthz/ready", http.StatusOK)
	awaitStatus(t, isolated, read+"offset=3", http.StatusOK)
}

func TestReadinessAllowsStartingBrokersInTurn(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Stopped: true})
	for range 2 { // a new cluster, and then an existing one
		for i := range c.Size() {
			awaitStatus(t, c.Start(t, i), "/healthz/ready", http.StatusOK)
		}
		c.WaitServing(t, time.Minute)
		c.Kill(1, 2)
		awaitStatus(t, c.Broker(0), "/healthz/ready", http.StatusServiceUnavailable)
		c.Kill(0)
	}
}

// T1: clients fail the records of a partition that Metadata omits.
func TestRestartedBrokerListsPartitionsAddedMeanwhile(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 5, Env: map[string]string{"SKEIN_KAFKA_PORT": "9092"}})
	c.WaitWhole(t, time.Minute)
	c.Broker(0).CreateTopic(t, "t", 1, `{"keepKeyOrder":false}`) // so that it can grow while brokers are down
	for _, i := range []int{3, 4} {
		awaitStatus(t, c.Broker(i), "/v1/topics/t", http.StatusOK)
		c.Stop(t, i)
	}
	c.Broker(0).Must(t, http.StatusOK, "PATCH", harness.AdminPort, "/v1/topics/t", `{"partitions":2}`)
	c.Kill(0, 1, 2)

	c.Start(t, 3)
	stale := c.Start(t, 4)
	harness.Eventually(t, time.Minute, "the two brokers to connect", func() bool { return strings.Contains(stale.Log(), "peer is up") })
	responds := func() bool {
		resp, err := metadataAt(t, stale)
		if err == nil && len(resp.Topics[0].Partitions) != 2 {
			t.Fatalf("Metadata has %+v, want 2 partitions", resp.Topics[0])
		}
		return err == nil
	}
	if responds() {
		t.Fatal("the minority did not miss the change")
	}
	c.StartAll(t)
	harness.Eventually(t, time.Minute, "a Metadata response", responds)
}
