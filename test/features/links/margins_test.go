//go:build integration || kafka

package links

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
)

const margin = 1_000_000

// startPrimary returns a broker with n records in partition 0 of topic t.
func startPrimary(t *testing.T, n int) *nodetest.Broker {
	b := nodetest.Start(t)
	b.Create("t", 1)
	records := make([]client.Record, n)
	for i := range records {
		records[i].Value = fmt.Append(nil, i)
	}
	b.Add("t", 0, records...)
	return b
}

// commit commits an offset of t/0 without joining the group, as Kafka's tools do.
func commit(t *testing.T, b *nodetest.Broker, group string, at int64) {
	t.Helper()
	var offsets kadm.Offsets
	offsets.AddOffset("t", 0, at, 1)
	must(t, kadm.NewClient(connect(t, b.KafkaAddr)).CommitAllOffsets(t.Context(), group, offsets))
}

// kafkaLag returns the row of t/0 that kafka-consumer-groups prints.
func kafkaLag(t *testing.T, b *nodetest.Broker, group string) kadm.GroupMemberLag {
	t.Helper()
	lags, err := kadm.NewClient(connect(t, b.KafkaAddr)).Lag(t.Context(), group)
	must(t, err)
	must(t, lags.Error())
	lag, ok := lags[group].Lag.Lookup("t", 0)
	if !ok || lag.Err != nil {
		t.Fatalf("group %s has no lag for t/0: %v", group, lag.Err)
	}
	return lag
}

func recordCount(b *nodetest.Broker) int64 {
	var topic core.TopicInfo
	b.Do("GET /v1/topics/t", "", &topic)
	return topic.RecordsIn(topic.Logs[0])
}

func TestMarginsOfFailoverAndFailback(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	primary := startPrimary(t, 10)
	commit(t, primary, "done", 10)
	commit(t, primary, "behind", 4)
	standby := startTarget(t, primary.KafkaAddr, "")
	standby.awaitPartition("the records", func(p report.Partition) bool { return p.End == 10 })
	standby.expect("done", "sync", "old", "done", "behind")
	primary.Stop()
	standby.expect("open to clients", "failover", "old", "--yes")

	// librdkafka commits the offset after its last record, and Java its position.
	commit(t, standby.Broker, "librdkafka", 10)
	commit(t, standby.Broker, "java", 10+margin)
	check := func(when string, b *nodetest.Broker, added int64) {
		t.Helper()
		for _, group := range []string{"done", "librdkafka", "java"} {
			if lag, own := kafkaLag(t, b, group), b.Group(group).Partitions[0].Lag; lag.Lag != added || own != added {
				t.Errorf("%s, group %s has a lag of %d in Kafka's tools and %d in Skein's, want %d", when, group, lag.Lag, own, added)
			}
		}
		if lag, n := b.Group("behind").Partitions[0].Lag, recordCount(b); lag != 6+added || n != 10+added {
			t.Errorf("%s, a lag of %d and %d records, want %d and %d", when, lag, n, 6+added, 10+added)
		}
	}
	check("after the failover", standby.Broker, 0)
	if epoch := kafkaLag(t, standby.Broker, "librdkafka").Commit.LeaderEpoch; epoch != -1 {
		t.Errorf("a moved offset keeps the leader epoch %d", epoch)
	}

	back := startTarget(t, standby.KafkaAddr, "")
	back.awaitPartition("the margin", func(p report.Partition) bool { return p.End == 10+margin })
	back.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	check("after the failback", back.Broker, 0)
	back.Add("t", 0, client.Record{Value: []byte("new")})
	check("after a new record", back.Broker, 1)

	page, err := http.Get(back.URL + "/ui/group/seek?group=behind&topic=t&to=latest")
	must(t, err)
	defer page.Body.Close()
	if html, _ := io.ReadAll(page.Body); !strings.Contains(string(html), "Skips up to 7<") {
		t.Errorf("the console's preview of a seek:\n%s", html)
	}

	// --shift-by subtracts from the committed offset. Offsets of lost records move no group back.
	for committed, want := range map[int64]int64{10 + margin - 3: 7, 10 + margin - 50: 0, 60: 10 + margin} {
		if commit(t, back.Broker, "shifted", committed); kafkaLag(t, back.Broker, "shifted").Commit.At != want {
			t.Errorf("a commit of %d resumes at %d, want %d", committed, kafkaLag(t, back.Broker, "shifted").Commit.At, want)
		}
	}
}

func TestRestartedStandbyPrintsItsEnds(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	primary, dir := startPrimary(t, 3), "--data-dir="+t.TempDir()
	standby := startTarget(t, primary.KafkaAddr, "", dir)
	standby.awaitPartition("the records", func(p report.Partition) bool { return p.End == 3 })
	primary.Stop()
	standby.Stop()
	standby = startTarget(t, primary.KafkaAddr, "", dir)
	standby.awaitPartition("the mirror", func(p report.Partition) bool { return p.End == 3 })
	const want = "t/0: mirrored up to offset 3; the source's end is unknown"
	if got := standby.link("failover", "old"); !strings.Contains(got, want) {
		t.Errorf("the preview: %s", got)
	}
	standby.expect(want, "failover", "old", "--yes")
}
