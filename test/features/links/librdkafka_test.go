//go:build kafka

package links

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/test/harness"
)

func TestLibrdkafkaCatchesUpToAMargin(t *testing.T) {
	t.Parallel()
	harness.Need(t, "kcat")
	primary := startPrimary(t, 5)
	commit(t, primary, "g", 2)
	b := startTarget(t, primary.KafkaAddr, "")
	b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 5 })
	b.expect("g", "sync", "old", "g")
	primary.Stop()
	b.expect("open to clients", "failover", "old", "--yes")

	consume := func(want string) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "kcat", "-b", b.KafkaAddr, "-G", "g", "-e", "-q", "t").Output()
		must(t, err)
		if got, lag := strings.Join(strings.Fields(string(out)), " "), kafkaLag(t, b.Broker, "g").Lag; got != want || lag != 0 {
			t.Errorf("read %q and left a lag of %d, want %q and 0", got, lag, want)
		}
	}
	consume("2 3 4")
	commit(t, b.Broker, "g", kafkaLag(t, b.Broker, "g").Commit.At-2) // --shift-by -2
	consume("3 4")
	b.Add("t", 0, client.Record{Value: []byte("new")})
	consume("new")
}
