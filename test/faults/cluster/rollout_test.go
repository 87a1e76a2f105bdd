//go:build cluster

package cluster

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

func terminate(t *testing.T, brokers ...*harness.Broker) {
	t.Helper()
	for _, b := range brokers {
		if err := b.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
}

func awaitExit(t *testing.T, brokers ...*harness.Broker) {
	t.Helper()
	for _, b := range brokers {
		harness.Eventually(t, time.Minute, b.Host+" exits", func() bool { return !b.Alive() })
	}
}

func awaitLogLine(t *testing.T, b *harness.Broker, text string) {
	t.Helper()
	harness.Eventually(t, time.Minute, b.Host+" logs "+text, func() bool { return strings.Contains(b.Log(), text) })
}

// awaitProbe waits for a response to the chart's readiness probe.
func awaitProbe(t *testing.T, b *harness.Broker, status int, text string) {
	t.Helper()
	harness.Eventually(t, time.Minute, fmt.Sprintf("%s responds %d %s", b.Host, status, text), func() bool {
		r, err := b.Do("GET", harness.MetricsPort, "/healthz/ready?caughtUp=true", nil)
		return err == nil && r.Status == status && strings.Contains(r.Body, text)
	})
}

// fillPartitions writes one record to every partition. Repairing each takes minutes at 1 KiB/s.
func fillPartitions(t *testing.T, b *harness.Broker) {
	t.Helper()
	noise := make([]byte, 200_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for p := range partitions {
		store(t, b, fmt.Sprintf("/v1/topic/%s/messages?partition=%d", topic, p), fmt.Sprintf(`"%x"`, noise))
	}
}

// Kubernetes terminates the highest ordinal even while a lower one is down.
func TestStopWaitsForOtherReplicas(t *testing.T) {
	t.Parallel()
	repairRate := "1KiB"
	c := start(t, harness.ClusterOptions{
		Env:     map[string]string{"SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "10m"},
		Prepare: func(_ int, o *harness.Options) { o.Env["SKEIN_REPAIR_RATE"] = repairRate },
	})
	c.Kill(0)
	stopping := c.Broker(2)
	terminate(t, stopping)
	awaitLogLine(t, stopping, "postponing shutdown")
	fillPartitions(t, c.Broker(1)) // needs broker 2 for a quorum
	if out, ok := command(t, c.Broker(1), "health"); !ok {
		t.Errorf("the health check fails because a peer is down: %s", out)
	}

	c.Wipe(t, 0)
	behind := c.Start(t, 0)
	awaitProbe(t, behind, http.StatusServiceUnavailable, "left to fetch")
	behind.Must(t, http.StatusOK, "GET", harness.MetricsPort, "/healthz/ready", "")
	awaitLogLine(t, stopping, "left to fetch")

	c.Kill(0)
	repairRate = "32MiB"
	c.Start(t, 0)
	awaitExit(t, stopping)
	awaitProbe(t, c.Broker(0), http.StatusOK, "")
	fillPartitions(t, c.Broker(1))
}

func TestConcurrentStopsTakeTurns(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "10m"}})
	both := []*harness.Broker{c.Broker(1), c.Broker(2)}
	terminate(t, both...)
	harness.Eventually(t, time.Minute, "one broker exits", func() bool { return len(c.Live()) < 3 })
	fillPartitions(t, c.Broker(0))
	c.StartAll(t)
	awaitExit(t, both...)

	// A full shutdown does not wait for the timeout.
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	all := c.Live()
	terminate(t, all...)
	awaitExit(t, all...)
}

func TestStopWaitIsBounded(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Env: map[string]string{"SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "1s"}})
	early := c.Start(t, 0)
	awaitProbe(t, early, http.StatusOK, "") // no other broker could take the traffic
	if c.Stop(t, 0); strings.Contains(early.Log(), "postponing shutdown") {
		t.Error("a broker postponed its shutdown before bootstrap")
	}
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	c.Kill(0)
	b := c.Broker(2)
	c.Stop(t, 2)
	awaitLogLine(t, b, "shutdown-quorum-timeout expired")
}

func TestDrainIgnoresRepairRate(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Size: 4, Most: 4, Env: map[string]string{
		"SKEIN_REPAIR_RATE": "1KiB", "SKEIN_DRAIN_TIMEOUT": "50s", "SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "10m",
	}})
	fillPartitions(t, c.Broker(0))
	for rate, warns := range map[string]bool{"1KiB": true, "64MiB": false} {
		out, ok := command(t, c.Broker(0), "cluster", "plan", "scale", "1", "--copy-rate", rate)
		if !ok || !strings.Contains(out, "drain-timeout is 50s") || strings.Contains(out, "grace period is too short") != warns {
			t.Errorf("plan at %s/s:\n%s", rate, out)
		}
	}
	c.List(t, 1)
	terminate(t, c.Broker(3))
	c.WaitLeft(t, time.Minute)
	c.WaitServing(t, time.Minute)
	for p, records := range c.Broker(0).ReadAll(t, topic, partitions) {
		if len(records) != 1 {
			t.Errorf("partition %d has %d records, want 1", p, len(records))
		}
	}
}

// A cluster that started without an epoch line grows with a file that has one, and the new broker
// gets that file first.
func TestGrowAfterAddingEpochLine(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(i int) string { return filepath.Join(dir, fmt.Sprint(i)) }
	write := func(i int, lines ...string) {
		if err := os.WriteFile(file(i), []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := harness.StartCluster(t, harness.ClusterOptions{
		Size: 1, Most: 2, Stopped: true,
		Prepare: func(i int, o *harness.Options) { o.Env["SKEIN_BROKERS_FILE"] = file(i) },
	})
	write(0, c.Hosts[0])
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	write(1, "# epoch 7", c.Hosts[0], c.Hosts[1])
	awaitLogLine(t, c.Start(t, 1), "waiting to join")
	write(0, "# epoch 7", c.Hosts[0], c.Hosts[1])
	c.List(t, 2)
	c.WaitServing(t, time.Minute)
	if out, ok := command(t, c.Broker(0), "cluster", "verify", "--wait", "30s"); !ok {
		t.Error(out)
	}
}

// Each broker is terminated as soon as the previous one starts, without waiting for readiness.
func TestUnpacedRollingRestartUnderLoad(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Size: 4, Env: map[string]string{"SKEIN_SHUTDOWN_QUORUM_TIMEOUT": "10m"}})
	l := startLoads(t, c)
	for i := c.Size() - 1; i >= 0; i-- {
		b := c.Broker(i)
		terminate(t, b)
		awaitExit(t, b)
		l.writesGoOn(t, 20*time.Second)
		c.Start(t, i)
	}
	for _, b := range c.Live() {
		awaitProbe(t, b, http.StatusOK, "")
	}
	l.stop(t)
}
