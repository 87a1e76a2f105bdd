//go:build cluster

package upgrade

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// settle allows for the longest failback delay (O8).
const settle = 2 * time.Minute

const (
	steadyTopic      = "orders"
	steadyPartitions = 12

	// The time in which a record must be stored.
	duringRoll     = 30 * time.Second
	duringFullStop = settle
)

// busyCluster is a cluster whose brokers change releases while it serves a steady producer and every
// workload that its first release supports.
type busyCluster struct {
	*harness.Cluster
	t        *testing.T
	binaries []string // by ordinal, for the next start
	flags    []string // that connect a command

	ledger    *harness.Ledger
	steady    *harness.Steady
	workloads []workload
}

// startBusyCluster starts a cluster whose producer must store each record within a deadline.
func startBusyCluster(t *testing.T, origin release, size int, deadline time.Duration) *busyCluster {
	c := &busyCluster{t: t, binaries: slices.Repeat([]string{origin.binary}, size)}
	options := harness.ClusterOptions{
		Size: size, Env: maps.Clone(datasetEnv), Prepare: func(i int, o *harness.Options) { o.Binary = c.binaries[i] },
	}
	options.Env["SKEIN_RETURN_DELAY"] = "200ms"
	if origin.format >= 3 {
		options.Security = harness.NewSecurity(t)
		options.Env["SKEIN_KAFKA_PORT"] = fmt.Sprint(harness.KafkaPort)
	}
	if origin.format >= 4 {
		maps.Copy(options.Env, level4Env(t))
	}
	c.Cluster = harness.StartCluster(t, options)
	c.flags = cliFlags(c.Cluster, options.Security)

	writeDataset(t, c.Broker(0))
	if origin.format >= 3 {
		c.workloads = append(c.workloads, startAccountChanges(t, c.Cluster), startKafkaLoad(t, c.Cluster, options.Security))
	}
	if origin.format >= 4 {
		c.workloads = append(c.workloads, startLevel4Load(t, c.Cluster, options.Env))
	}
	if origin.format >= 5 {
		c.workloads = append(c.workloads, startQueueLoad(t, c.Cluster))
	}
	if origin.format >= 6 {
		c.workloads = append(c.workloads, startLevel6Load(t, c.Cluster))
	}
	if origin.format >= 7 {
		c.workloads = append(c.workloads, startLevel7Load(t, c.Cluster, options.Security))
	}
	if origin.format >= 8 {
		c.workloads = append(c.workloads, startLevel8Load(t, c.Cluster))
	}
	if origin.format >= 9 {
		c.workloads = append(c.workloads, startLevel9Load(t, c.Cluster))
	}
	c.Broker(0).CreateTopic(t, steadyTopic, steadyPartitions, "")
	c.ledger = harness.NewLedger(t)
	c.steady = harness.StartSteady(c.Cluster, c.ledger, harness.SteadyOptions{Topic: steadyTopic, Name: "r", Retry: true, Deadline: deadline})
	c.awaitWrites()
	return c
}

// awaitWrites waits until every range has acknowledged a further write.
func (c *busyCluster) awaitWrites() {
	c.t.Helper()
	since, ranges := time.Now(), c.RangesOf(c.t, steadyTopic)
	harness.Eventually(c.t, settle, "all ranges accept writes", func() bool { return c.steady.AckedSince(since, ranges) })
}

// resume waits until the cluster is whole, and uses each workload through broker i.
func (c *busyCluster) resume(i int) {
	c.t.Helper()
	c.WaitServing(c.t, settle)
	c.WaitWhole(c.t, settle)
	c.awaitWrites()
	for _, w := range c.workloads {
		w.step(c.t, c.Broker(i))
	}
}

// startAs starts a broker with a release, and does not wait for it.
func (c *busyCluster) startAs(r release, i int) *harness.Broker {
	c.binaries[i] = r.binary
	return c.Start(c.t, i)
}

// roll restarts brokers with a release, one at a time.
func (c *busyCluster) roll(r release, ordinals ...int) {
	c.t.Helper()
	for _, i := range ordinals {
		c.Stop(c.t, i)
		c.startAs(r, i)
		c.resume(i)
	}
}

func (c *busyCluster) stopAll() {
	c.t.Helper()
	for i := range c.Size() {
		c.Stop(c.t, i)
	}
}

func (c *busyCluster) killAll() {
	var all []int
	for i := range c.Size() {
		all = append(all, i)
	}
	c.Kill(all...)
}

// startAllAs starts a cluster that is down with a release.
func (c *busyCluster) startAllAs(r release) {
	c.t.Helper()
	for i := range c.Size() {
		c.startAs(r, i)
	}
	c.resume(0)
}

// finish stops the traffic, and checks everything that was stored with the broker under test.
func (c *busyCluster) finish(current release) {
	t := c.t
	t.Helper()
	c.steady.Stop(t)
	for _, w := range c.workloads {
		w.finish(t)
	}
	run(t, "", current.binary, append([]string{"cluster", "verify", "--wait", "30s"}, c.flags...)...)
	t.Logf("%d acknowledged; %s", c.ledger.Count(harness.Acked), c.CheckAll(t, c.ledger, steadyTopic, steadyPartitions))
	c.steady.CheckReceipts(t, c.Broker(0), steadyPartitions)
	checkDataset(t, c.Broker(c.Size()-1))
}

// wantLevel checks the level that each broker uses and stores.
func (c *busyCluster) wantLevel(level int) {
	c.t.Helper()
	for _, b := range c.Live() {
		wantLevel(c.t, b, level)
		wantStoredLevel(c.t, b.Dir, level)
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
