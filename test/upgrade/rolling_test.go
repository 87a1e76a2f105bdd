//go:build cluster

package upgrade

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// settle allows for the longest failback delay (O8).
const settle = 2 * time.Minute

// Released directories open after a clean stop and after a crash, and can go back.
func testDataDirectories(t *testing.T, path upgradePath) {
	for _, size := range []int{1, 3} {
		for _, crash := range []bool{false, true} {
			t.Run(fmt.Sprintf("size=%d,crash=%t", size, crash), func(t *testing.T) {
				t.Parallel()
				binary := path.origin.binary
				c := harness.StartCluster(t, harness.ClusterOptions{
					Size: size, Env: datasetEnv, Prepare: func(_ int, o *harness.Options) { o.Binary = binary },
				})
				writeDataset(t, c.Broker(0))
				for _, binary = range []string{path.current.binary, path.old.binary, path.current.binary} {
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
				wantLevel(t, c.Broker(0), int(path.origin.level))
				checkDataset(t, c.Broker(size-1))
			})
		}
	}
}

// A new cluster of two releases starts at the older one's level, whichever proposes genesis.
func testNewMixedCluster(t *testing.T, old, current release) {
	for _, brokers := range [][]release{{current, old, current}, {old, current, current}} {
		c := harness.StartCluster(t, harness.ClusterOptions{Prepare: func(i int, o *harness.Options) { o.Binary = brokers[i].binary }})
		wantLevel(t, c.Broker(2), int(old.level))
		c.Kill(0, 1, 2)
	}
}

// A cluster is updated, rolled back, updated again and upgraded, while the consumers of both
// releases and all the features of its level are in use.
func testRollingUpgrade(t *testing.T, path upgradePath) {
	const topic, partitions = "orders", 12
	old, current, level := path.old, path.current, path.origin.level
	raisesLevel := level < current.level
	binaries := slices.Repeat([]string{path.origin.binary}, 3)
	options := harness.ClusterOptions{
		Env: maps.Clone(datasetEnv), Prepare: func(i int, o *harness.Options) { o.Binary = binaries[i] },
	}
	options.Env["SKEIN_RETURN_DELAY"] = "200ms"
	if level >= 2 {
		options.Security = harness.NewSecurity(t)
	}
	if level >= 3 {
		options.Env["SKEIN_KAFKA_PORT"] = fmt.Sprint(harness.KafkaPort)
	}
	if level >= 4 {
		maps.Copy(options.Env, level4Env(t))
	}
	c := harness.StartCluster(t, options)
	flags := cliFlags(c, options.Security)
	writeDataset(t, c.Broker(0))
	var workloads []workload
	if level >= 2 {
		workloads = append(workloads, startAccountChanges(t, c))
	}
	if level >= 3 {
		workloads = append(workloads, startKafkaLoad(t, c, options.Security))
	}
	if level >= 4 {
		workloads = append(workloads, startLevel4Load(t, c, options.Env))
	}
	if level >= 5 {
		workloads = append(workloads, startQueueLoad(t, c))
	}
	if level >= 6 {
		workloads = append(workloads, startLevel6Load(t, c))
	}
	if level >= 7 {
		workloads = append(workloads, startLevel7Load(t, c, options.Security))
	}
	if level >= 8 {
		workloads = append(workloads, startLevel8Load(t, c))
	}
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	ledger, ranges := harness.NewLedger(t), c.RangesOf(t, topic)
	load := harness.StartSteady(c, ledger, harness.SteadyOptions{Topic: topic, Name: "r", Retry: true})
	outputs := []string{consume(t, old.binary, topic, "old", flags), consume(t, current.binary, topic, "current", flags)}
	start := func(i int, r release) {
		t.Helper()
		binaries[i] = r.binary
		c.Start(t, i)
		c.WaitServing(t, settle)
		c.WaitWhole(t, settle)
		since := time.Now()
		harness.Eventually(t, settle, "all ranges accept writes", func() bool { return load.AckedSince(since, ranges) })
		for _, w := range workloads {
			w.step(t, c.Broker(i))
		}
	}
	restart := func(r release, ordinals ...int) {
		t.Helper()
		for _, i := range ordinals {
			c.Stop(t, i)
			start(i, r)
		}
	}
	wantRejectedUpgrade := func(cause string) {
		t.Helper()
		harness.Eventually(t, settle, "the upgrade is rejected: "+cause, func() bool {
			return strings.Contains(c.Broker(2).Must(t, 409, "POST", port, "/v1/cluster/upgrade", "").Body, cause)
		})
		wantLevel(t, c.Broker(2), int(level))
	}

	restart(current, 2, 1, 0)
	restart(old, 0, 1, 2)
	restart(current, 2)
	c.Kill(1)
	c.Wipe(t, 1) // an empty disk must not be mistaken for a new cluster
	start(1, current)
	if raisesLevel {
		wantRejectedUpgrade("broker 0 runs a release")
	}
	if level < 6 {
		for _, limit := range []string{`{"maxPerKey":4}`, `{"maxRate":"10/s"}`} {
			c.Broker(2).Must(t, 409, "PUT", port, "/v1/queues/limited", limit)
		}
		if options.Security == nil { // otherwise it needs an SQS key, which this level cannot store
			callSQS(t, c.Broker(2), nil, 400, "CreateQueue", `{"QueueName":"limited"}`)
		}
	}
	if level < 8 {
		c.Broker(2).Must(t, 409, "PATCH", port, "/v1/topics/"+topic, `{"config":{"keepKeyOrder":true}}`)
	}
	c.Stop(t, 0)
	if raisesLevel {
		wantRejectedUpgrade("broker 0 is down")
	}
	start(0, current)
	if level < 2 {
		c.Broker(0).Must(t, 409, "PATCH", port, "/v1/groups/strict/config", `{"countTimeouts":true}`)
	}

	for range 2 { // it can be repeated
		run(t, "", current.binary, append([]string{"cluster", "upgrade"}, flags...)...)
	}
	for _, b := range c.Live() {
		wantLevel(t, b, int(topology.LatestLevel))
	}
	c.Broker(0).Must(t, 200, "PATCH", port, "/v1/groups/strict/config", `{"countTimeouts":true}`)
	fixtureGrowth.write(t, c.Broker(1))

	if raisesLevel {
		// The old release is now locked out, first with its directory and then with an empty one.
		binaries[2] = old.binary
		c.Kill(2)
		for _, cause := range []string{"start the newer version", fmt.Sprint("versions 1 to ", old.level+1)} {
			b := c.Start(t, 2)
			harness.Eventually(t, settle, "the old release logs: "+cause, func() bool { return strings.Contains(b.Log(), cause) })
			c.Kill(2)
			c.Wipe(t, 2)
		}
		start(2, current)
	} else {
		restart(old, 2) // the upgrade has changed nothing, so a rollback is still possible
		restart(current, 2)
	}
	wantLevel(t, c.Broker(2), int(topology.LatestLevel))
	fixtureGrowth.check(t, c.Broker(2))

	load.Stop(t)
	for _, w := range workloads {
		w.finish(t)
	}
	run(t, "", current.binary, append([]string{"cluster", "verify", "--wait", "30s"}, flags...)...)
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

// cliFlags returns the flags that connect a command to c, as admin if security is set.
func cliFlags(c *harness.Cluster, security *harness.Security) []string {
	flags := []string{"--broker", strings.Join(c.Hosts, ",")}
	if security != nil {
		flags = append(flags, "--ca-file", security.CAFile, "--user", "admin", "--password-file", security.PasswordFile)
	}
	return flags
}

// consume starts a group consumer and returns the file that lists the offsets it has received.
func consume(t *testing.T, binary, topic, group string, flags []string) string {
	out, err := os.Create(filepath.Join(t.TempDir(), group))
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	args := []string{"consume", topic, "--group", group, "--follow", "--format", `%p %o\n`}
	cmd := exec.CommandContext(t.Context(), binary, append(args, flags...)...)
	cmd.Stdout, cmd.Stderr = out, t.Output()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context ends
	return out.Name()
}
