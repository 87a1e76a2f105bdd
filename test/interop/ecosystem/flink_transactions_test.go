//go:build ecosystem

package ecosystem

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A restarted job commits the transactions of its checkpoint under their old producer ids, and aborts
// the later ones. It finds those by probing ids or, with POOLING, by listing transactions.
func TestFlinkExactlyOnce(t *testing.T) {
	classPath, checkpoints := installFlink(t), t.TempDir()
	c := startCluster(t)
	args, inserts := []string{"FlinkSql"}, ""
	var pipes []*pipe
	for _, naming := range []string{"INCREMENTING", "POOLING"} {
		output := naming + "-copy"
		c.createTopics(naming, output)
		args = append(args,
			c.flinkTable(naming, "'properties.group.id'='flink', 'scan.startup.mode'='earliest-offset'"),
			c.flinkTable(output, fmt.Sprintf("'sink.delivery-guarantee'='exactly-once', 'sink.transactional-id-prefix'='%s',"+
				" 'sink.transaction-naming-strategy'='%[1]s', 'properties.transaction.timeout.ms'='600000'", naming)))
		inserts += fmt.Sprintf("INSERT INTO `%s` SELECT * FROM `%s`; ", output, naming)
		p := c.newPipe(produceTo(t, c.bootstrap, naming, kgo.SnappyCompression()), output)
		p.exactlyOnce, pipes = true, append(pipes, p)
	}
	args = append(args, "EXECUTE STATEMENT SET BEGIN "+inserts+"END")

	var job *harness.Process
	start := func() {
		options := []string{
			"-Dflink.execution.checkpointing.interval=1s", "-Dflink.execution.checkpointing.dir=file://" + checkpoints,
			"-Dflink.execution.checkpointing.externalized-checkpoint-retention=RETAIN_ON_CANCELLATION",
		}
		if job != nil {
			options = append(options, "-Dflink.execution.state-recovery.path=file://"+latestCheckpoint(t, checkpoints))
		}
		job = java(t, "Flink", classPath, append(options, args...)...)
		for _, p := range pipes {
			p.tool = job
		}
	}
	// killJob kills Flink once it has written records that it has not committed.
	killJob := func() {
		job.Await("a transaction is open", func() bool {
			pipes[0].write(1)
			pipes[1].write(1)
			return c.live().Metric(t, "skein_partition_transactions_open") > 0
		})
		job.Kill()
		start()
	}
	start()
	c.throughKill("POOLING-copy", pipes...)
	for _, event := range []func(){
		killJob,
		func() { c.Resize(t, 5, timeout); c.WaitWhole(t, timeout) },
		killJob,
		func() { c.Resize(t, 3, timeout) },
		func() {},
	} {
		for _, p := range pipes {
			p.write(10)
		}
		event()
		for _, p := range pipes {
			p.write(10)
			p.await()
		}
	}
	for _, p := range pipes {
		t.Logf("%s: %d records once each", p.output, p.total)
	}
}

func latestCheckpoint(t *testing.T, dir string) (latest string) {
	files, err := filepath.Glob(dir + "/*/chk-*/_metadata")
	must(t, err)
	var newest time.Time
	for _, file := range files {
		info, err := os.Stat(file)
		if must(t, err); info.ModTime().After(newest) {
			latest, newest = filepath.Dir(file), info.ModTime()
		}
	}
	if latest == "" {
		t.Fatal("Flink has no checkpoint")
	}
	return latest
}
