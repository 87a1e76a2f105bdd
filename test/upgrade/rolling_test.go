//go:build cluster

package upgrade

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/test/harness"
)

// A new cluster of two releases starts at the older one's level, whichever proposes genesis.
func testNewMixedCluster(t *testing.T, old, current release) {
	for _, brokers := range [][]release{{current, old, current}, {old, current, current}} {
		c := harness.StartCluster(t, harness.ClusterOptions{Prepare: func(i int, o *harness.Options) { o.Binary = brokers[i].binary }})
		wantLevel(t, c.Broker(2), old.format)
		checkMixedPolls(t, c)
		c.Kill(0, 1, 2)
	}
}

// checkMixedPolls registers one consumer at every broker. It then polls and commits the records of all
// leaders through each broker, in each encoding.
func checkMixedPolls(t *testing.T, c *harness.Cluster) {
	const partitions = 3
	c.Broker(0).CreateTopic(t, "polled", partitions, "")
	for _, b := range c.Live() {
		for _, accept := range []string{codec.RecordsType, codec.JSONType, codec.BinaryType, codec.BatchType} {
			pollPort := port
			if accept == codec.JSONType {
				pollPort = harness.ConsumePort
			}
			b.Must(t, 200, "PUT", port, "/v1/consumer/register?consumerId=c&group=polled&topic=polled&from=earliest", "")
			for p := range partitions {
				b.Must(t, 200, "POST", port, fmt.Sprint("/v1/topic/polled/messages?partition=", p), "1")
			}
			for range partitions {
				var r harness.Response
				harness.Eventually(t, settle, "a record is polled", func() bool {
					r, _ = b.Do("POST", pollPort, "/v1/consumer/poll?consumerId=c&ack=none&maxRecords=1&wait=1s", nil, "Accept", accept)
					return r.Status == 200
				})
				if got := r.Header.Get("Content-Type"); !strings.HasPrefix(got, accept) {
					t.Errorf("%s responded with %q, want %q", b.Host, got, accept)
				}
				b.Must(t, 204, "POST", port, "/v1/consumer/commit?consumerId=c&ack="+r.Header.Get("Skein-Poll-Id"), "")
			}
			b.Must(t, 204, "POST", port, "/v1/consumer/poll?consumerId=c", "")
		}
	}
}

// A cluster is updated, rolled back, updated again and upgraded, while the consumers of both
// releases and all features are in use.
func testRollingUpgrade(t *testing.T, old, current release) {
	c := startBusyCluster(t, old, 3, duringRoll)
	outputs := []string{consume(t, old.binary, "old", c.flags), consume(t, current.binary, "current", c.flags)}

	c.roll(current, 2, 1, 0)
	c.roll(old, 0, 1, 2)
	c.roll(current, 2)
	c.Kill(1)
	c.Wipe(t, 1) // an empty disk must not be mistaken for a new cluster
	c.startAs(current, 1)
	c.resume(1)
	c.wantLevel(old.format)
	c.roll(current, 0)

	for range 2 { // it can be repeated
		run(t, "", current.binary, append([]string{"cluster", "upgrade"}, c.flags...)...)
	}
	c.wantLevel(int(topology.LatestLevel))
	if old.format < current.format {
		checkLockedOut(t, c, old)
		c.startAs(current, 2)
		c.resume(2)
	} else {
		c.roll(old, 2) // the upgrade has changed nothing, so a rollback is still possible
		c.roll(current, 2)
	}

	c.finish(current)
	stored := len(slices.Concat(c.Broker(0).ReadAll(t, steadyTopic, steadyPartitions)...))
	for _, path := range outputs {
		harness.Eventually(t, settle, "the consumer "+filepath.Base(path)+" has all records", func() bool {
			return len(slices.Compact(slices.Sorted(strings.Lines(readFile(t, path))))) == stored
		})
	}
}

// checkLockedOut starts broker 2 with a release that lacks the cluster's level, first with its
// directory and then with an empty one. It leaves the broker down and empty.
func checkLockedOut(t *testing.T, c *busyCluster, old release) {
	c.Kill(2)
	for _, cause := range []string{"start the newer version", "rejected by peer"} {
		awaitLog(t, c.startAs(old, 2), cause)
		c.Kill(2)
		c.Wipe(t, 2)
	}
}

// One broker of an older release's cluster is upgraded by mistake, and rolled back. The cluster is
// then upgraded as the manual says.
func testMistakenRollingUpgrade(t *testing.T, old, current release) {
	c := startBusyCluster(t, old, 3, duringFullStop)
	c.Stop(t, 2)
	upgraded := c.startAs(current, 2)
	if old.format < int(topology.BaseLevel) {
		awaitLog(t, upgraded, "too far from this one for a rolling upgrade")
		c.awaitWrites()
		wantStoredLevel(t, upgraded.Dir, old.format)
	} else {
		c.WaitServing(t, settle) // the peers cannot tell it from their own release
		c.awaitWrites()
	}
	c.roll(old, 2)
	for _, dir := range c.Dirs {
		wantStoredLevel(t, dir, old.format)
	}

	c.stopAll()
	c.startAllAs(current)
	c.wantLevel(int(topology.BaseLevel))
	c.finish(current)
}

func awaitLog(t *testing.T, b *harness.Broker, text string) {
	t.Helper()
	harness.Eventually(t, settle, b.Host+" logs "+text, func() bool { return strings.Contains(b.Log(), text) })
}

// consume starts a group consumer and returns the file that lists the offsets it has received.
func consume(t *testing.T, binary, group string, flags []string) string {
	out, err := os.Create(filepath.Join(t.TempDir(), group))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	args := []string{"consume", steadyTopic, "--group", group, "--follow", "--format", `%p %o\n`}
	cmd := exec.CommandContext(t.Context(), binary, append(args, flags...)...)
	cmd.Stdout, cmd.Stderr = out, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context ends
	return out.Name()
}
