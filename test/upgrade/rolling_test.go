//go:build cluster

package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/test/harness"
)

// settle allows for the longest failback delay (O8).
const settle = 2 * time.Minute

// Directories of the first release open after a clean stop and after a crash, and can go back.
func testDataDirectories(t *testing.T, old release) {
	for _, size := range []int{1, 3} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("size=%d,crash=%t", size, crash), func(t *testing.T) {
				t.Parallel()
				binary := old.binary
				c := harness.StartCluster(t, harness.ClusterOptions{
					Size: size, Env: datasetEnv, Prepare: func(_ int, o *harness.Options) { o.Binary = binary },
				})
				writeDataset(t, c.Broker(0))
				for _, binary = range []string{"", old.binary, ""} {
					for i := range size {
						if crash {
							c.Kill(i)
						} else {
							c.Stop(t, i)
						}
					}
					c.StartAll(t)
					c.WaitServing(t, settle)
				}
				wantLevel(t, c.Broker(0), 1)
				checkDataset(t, c.Broker(size-1))
			})
		}
	}
}

// A cluster is updated, partly rolled back, updated again and upgraded, while producers and the
// consumers of both releases run.
func testRollingUpgrade(t *testing.T, old, current release) {
	const topic, partitions = "orders", 12
	binaries := []string{old.binary, old.binary, old.binary}
	c := harness.StartCluster(t, harness.ClusterOptions{
		Env: datasetEnv, Prepare: func(i int, o *harness.Options) { o.Binary = binaries[i] },
	})
	writeDataset(t, c.Broker(0))
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	ledger, ranges := harness.NewLedger(), c.RangesOf(t, topic)
	load := harness.StartSteady(c, ledger, harness.SteadyOptions{Topic: topic, Name: "r", Retry: true})
	outputs := []string{consume(t, c, old.binary, topic, "old"), consume(t, c, current.binary, topic, "current")}
	start := func(i int, r release) {
		t.Helper()
		binaries[i] = r.binary
		c.Start(t, i)
		c.WaitServing(t, settle)
		c.WaitWhole(t, settle)
		since := time.Now()
		harness.Eventually(t, settle, "all ranges accept writes", func() bool { return load.AckedSince(since, ranges) })
	}
	wantRejectedUpgrade := func(cause string) {
		t.Helper()
		harness.Eventually(t, settle, "the upgrade is rejected: "+cause, func() bool {
			return strings.Contains(c.Broker(2).Must(t, 409, "POST", port, "/v1/cluster/upgrade", "").Body, cause)
		})
		wantLevel(t, c.Broker(2), 1)
	}

	for _, r := range []release{current, old, current} {
		c.Stop(t, 2)
		start(2, r)
	}
	c.Kill(1)
	c.Wipe(t, 1) // an empty disk must not be mistaken for a new cluster
	start(1, current)
	wantRejectedUpgrade("broker 0 runs a release")
	c.Stop(t, 0)
	wantRejectedUpgrade("broker 0 is down")
	start(0, current)
	c.Broker(0).Must(t, 409, "PATCH", port, "/v1/groups/strict/config", `{"countTimeouts":true}`)

	for i := range 2 { // it can be repeated
		run(t, "", current.binary, "cluster", "upgrade", "--broker", c.Broker(i).Addr(port))
	}
	for _, b := range c.Live() {
		wantLevel(t, b, int(topology.LatestLevel))
	}
	c.Broker(0).Must(t, 200, "PATCH", port, "/v1/groups/strict/config", `{"countTimeouts":true}`)

	// The old release is now locked out, first with its directory and then with an empty one.
	binaries[2] = old.binary
	c.Kill(2)
	for _, cause := range []string{"start the newer version", "versions 1 to 2"} {
		b := c.Start(t, 2)
		harness.Eventually(t, settle, "the old release logs: "+cause, func() bool { return strings.Contains(b.Log(), cause) })
		c.Kill(2)
		c.Wipe(t, 2)
	}
	start(2, current)
	wantLevel(t, c.Broker(2), int(topology.LatestLevel))

	load.Stop(t)
	t.Logf("%d acknowledged; %s", ledger.Count(harness.Acked), c.CheckAll(t, ledger, topic, partitions))
	load.CheckReceipts(t, c.Broker(0), partitions)
	checkDataset(t, c.Broker(2))
	stored := 0
	for _, records := range c.Broker(0).ReadAll(t, topic, partitions) {
		stored += len(records)
	}
	for _, path := range outputs {
		harness.Eventually(t, settle, fmt.Sprintf("consumer %q has all %d records", filepath.Base(path), stored), func() bool {
			seen := map[string]bool{}
			for line := range strings.Lines(readFile(t, path)) {
				seen[line] = true
			}
			return len(seen) == stored
		})
	}
}

// consume starts a group consumer and returns the file that lists the offsets it has received.
func consume(t *testing.T, c *harness.Cluster, binary, topic, group string) string {
	out, err := os.Create(filepath.Join(t.TempDir(), group))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	cmd := exec.CommandContext(t.Context(), binary, "consume", topic, "--group", group, "--follow",
		"--format", `%p %o\n`, "--broker", strings.Join(c.Hosts, ","))
	cmd.Stdout, cmd.Stderr = out, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context ends
	return out.Name()
}
