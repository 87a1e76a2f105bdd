//go:build integration || kafka

package links

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestRecordsLeftAtTheSource(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, open := range [][]string{{"promote", "old", "--quiet-period=0s"}, {"failover", "old", "--yes"}} {
		source, dir := startPrimary(t, 3), "--data-dir="+t.TempDir()
		b := startTarget(t, source.KafkaAddr, "", dir)
		b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 3 })
		b.expect("t is", open...)
		b.Stop()
		source.Add("t", 0, client.Record{}, client.Record{})
		b = startTarget(t, source.KafkaAddr, "", dir)
		b.Add("t", 0, client.Record{})
		nodetest.Await(t, "the problem after "+open[0], func() bool {
			return strings.Contains(b.link("status"), "the source has 2 offsets that were not mirrored, such as offset 3 of partition 0")
		})
	}
}

func TestGroupThatWasResetAtTheSource(t *testing.T) {
	t.Parallel()
	source := startPrimary(t, 10)
	seek := func(to string) {
		source.Do("POST /v1/groups/native/seek", `{"topic":"t","to":"offset","offset":`+to+`}`, nil)
	}
	seek("8")
	commit(t, source, "kafka", 8)
	b := startTarget(t, source.KafkaAddr, "http-servers: '"+source.URL+"'")
	b.expect("Groups at the source's offsets:\n  native\n  kafka\n", "sync", "old", "native", "kafka")
	seek("2")
	commit(t, source, "kafka", 2)
	for _, group := range []string{"native", "kafka"} {
		b.expect(`error: group "`+group+`" has higher offsets here`, "sync", "old", group)
		b.Do("DELETE /v1/groups/"+group, "", nil)
		if b.expect("Groups at the source's offsets", "sync", "old", group); b.Committed(group, "t", 0) != 2 {
			t.Errorf("group %s is at %d", group, b.Committed(group, "t", 0))
		}
	}
}

func TestDryRunsChangeNothing(t *testing.T) {
	t.Parallel()
	source := startPrimary(t, 3)
	b := startTarget(t, source.KafkaAddr, "")
	b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 3 })
	before := b.topic().Import
	nodetest.Await(t, "a verified mirror", func() bool {
		return strings.HasSuffix(b.link("promote", "old", "--dry-run", "--quiet-period=0s"), "t would be promoted.\n")
	})
	if got := b.link("promote", "old", "--dry-run", "--quiet-period=1h"); !strings.Contains(got, "t is not ready: partition 0: a producer wrote") || !strings.Contains(got, "error: ") {
		t.Errorf("with a recent write: %s", got)
	}
	b.expect("t would be opened to clients.\n  t/0: mirrored up to offset 3", "failover", "old", "--dry-run", "--yes")
	b.expect(`error: topic "other" is not a mirror`, "failover", "old", "other", "--dry-run")
	if after := b.topic().Import; after != before || after.State != topology.ImportFollowing {
		t.Errorf("the import was %+v, and is %+v", before, after)
	}
}
