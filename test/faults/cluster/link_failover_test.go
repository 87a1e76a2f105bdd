//go:build cluster

package cluster

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// acknowledged is a record that the primary has stored.
type acknowledged struct {
	value string
	at    time.Time
}

// All brokers of the primary die under load, while a rate limit keeps the standby behind. The standby
// has lost a broker too.
func TestLinkFailoverLosesOnlyTheReportedLag(t *testing.T) {
	t.Parallel()
	primary := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	server, file := primary.Broker(0).Addr(harness.KafkaPort), filepath.Join(t.TempDir(), "links.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "links: [{name: primary, servers: %q, topics: %s, jobs: false, read-only: true, rate-limit: 256KiB}]", server, topic), 0o600); err != nil {
		t.Fatal(err)
	}
	standby := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_LINKS_FILE": file}})
	awaitMirrors := func(what string, ok func(report.Partition) bool) {
		harness.Eventually(t, time.Minute, what, func() bool {
			var links []report.Link
			standby.Broker(0).MustJSON(t, &links, "GET", harness.AdminPort, "/v1/links", "")
			n := 0
			for _, mirror := range links[0].Topics {
				for _, p := range mirror.Partitions {
					if ok(p) {
						n++
					}
				}
			}
			return n == partitions
		})
	}

	producer, err := kgo.NewClient(kgo.SeedBrokers(server), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	stop := sync.OnceFunc(func() { cancel(); producer.Close(); writers.Wait() })
	defer stop()
	acked := make([][]acknowledged, partitions) // by offset
	for p := range acked {
		writers.Go(func() {
			for {
				r := &kgo.Record{Topic: topic, Partition: int32(p), Key: bytes.Repeat([]byte("k"), 32<<10), Value: fmt.Appendf(nil, "%q", rand.Text())}
				if producer.ProduceSync(ctx, r).FirstErr() != nil || r.Offset != int64(len(acked[p])) {
					return
				}
				acked[p] = append(acked[p], acknowledged{string(r.Value), time.Now()})
				time.Sleep(*rateFlag)
			}
		})
	}
	awaitMirrors("every mirror has records", func(p report.Partition) bool { return p.End > 0 })
	standby.WaitWhole(t, wholeWithin)
	standby.Kill(2)
	killed := time.Now()
	awaitMirrors("every mirror is behind", func(p report.Partition) bool { return p.Contact.After(killed) && p.Lag() > 0 })
	primary.Kill(0, 1, 2)
	stop()

	var outcomes []report.Outcome
	b := standby.Broker(0)
	b.MustJSON(t, &outcomes, "POST", harness.AdminPort, "/v1/links/primary/failover", "{}")
	if len(outcomes) != 1 || outcomes[0].Problem != "" || len(outcomes[0].Partitions) != partitions {
		t.Fatalf("%+v", outcomes)
	}
	for p, reported := range outcomes[0].Partitions {
		if reported.SourceEnd == nil {
			t.Fatalf("the lag is unknown: %+v", reported)
		}
		harness.Eventually(t, time.Minute, "the partition takes a write", func() bool {
			resp, err := b.Do("POST", harness.AdminPort, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, p), []byte(`"new"`), "Idempotency-Key", "new")
			return err == nil && resp.Status == 200
		})
		var records []harness.Record
		harness.Eventually(t, time.Minute, "the write is readable", func() bool { // a follower may trail
			records, _, _ = b.ReadPartition(t, topic, p, 0)
			return len(records) > 0 && string(records[len(records)-1].Value) == `"new"`
		})
		mirrored, added := records[:len(records)-1], records[len(records)-1]
		if len(mirrored) < int(reported.End) {
			t.Errorf("partition %d has %d mirrored records, and reported %d", p, len(mirrored), reported.End)
		}
		for offset, r := range acked[p] {
			switch {
			case offset < len(mirrored) && (mirrored[offset].Offset != int64(offset) || string(mirrored[offset].Value) != r.value):
				t.Fatalf("partition %d, offset %d: the standby has %s at %d, and the primary had %s", p, offset, mirrored[offset].Value, mirrored[offset].Offset, r.value)
			case offset >= int(*reported.SourceEnd) && r.at.Before(reported.Contact):
				t.Fatalf("partition %d, offset %d was acknowledged at %s, and is missing from the report %+v", p, offset, r.at, reported)
			}
		}
		// The primary may have stored one more record than it acknowledged.
		if added.Offset <= int64(len(acked[p])) {
			t.Errorf("partition %d: a new record has offset %d, and the primary acknowledged %d", p, added.Offset, len(acked[p]))
		}
		t.Logf("partition %d: %d acknowledged, %d mirrored, a reported lag of %d, the next offset %d", p, len(acked[p]), len(mirrored), reported.Lag(), added.Offset)
	}
}
