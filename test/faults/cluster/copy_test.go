//go:build cluster

package cluster

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// writeEvenly writes about so many MiB to the topic, through broker 0.
func writeEvenly(t *testing.T, c *harness.Cluster, mib int) {
	t.Helper()
	for i := range 2 * mib {
		status := postRandom(t, c.Broker(0), topic, i%partitions, 512<<10)
		if status != http.StatusOK {
			t.Fatalf("write %d: status %d", i, status)
		}
	}
}

// awaitOutput repeats a subcommand of "broker cluster" until it prints want, and reports its success.
func awaitOutput(t *testing.T, c *harness.Cluster, args, want string) bool {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(500 * time.Millisecond) {
		out, ok := command(t, c.Broker(0), strings.Fields("cluster "+args)...)
		if strings.Contains(out, want) {
			t.Logf("cluster %s\n%s", args, out)
			return ok
		}
		if time.Now().After(deadline) {
			t.Fatalf("cluster %s does not print %q:\n%s", args, want, out)
		}
	}
}

func startOnSmallVolumes(t *testing.T, size int, repairRate string) *harness.Cluster {
	c := harness.StartCluster(t, harness.ClusterOptions{Stopped: true, Size: size, Most: 4, Env: map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_SEGMENT_BYTES": "1MiB", "SKEIN_REPAIR_RATE": repairRate,
	}})
	mountAndStart(t, c, 160, 160, 160, 160)
	c.WaitWhole(t, time.Minute)
	return c
}

// availableMiB returns the space that producers may use on broker 0.
func availableMiB(t *testing.T, c *harness.Cluster) int {
	var status struct {
		Repair struct{ AvailableBytes int }
	}
	c.Broker(0).MustJSON(t, &status, "GET", harness.AdminPort, "/v1/brokers/0", "")
	return status.Repair.AvailableBytes >> 20
}

// P3, P6: the backlog of a returning broker obeys the rate, without keeping it out of the quorum.
func TestCatchUpObeysTheRate(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_REPAIR_RATE": "1KiB"}})
	c.Broker(0).CreateTopic(t, topic, partitions, "")
	c.Stop(t, 2)
	c.WaitServing(t, time.Minute)
	writeEvenly(t, c, 24)
	returned := c.Start(t, 2)
	harness.Eventually(t, time.Minute, "the backlog is left to repair", func() bool {
		return returned.WaitReady(time.Second) == nil && returned.Metric(t, "skein_repair_missing_bytes") > 22<<20
	})
	awaitOutput(t, c, "status", "Under-replicated")
	if awaitOutput(t, c, "verify --quick --wait 0", "broker 2: missing") {
		t.Error("verify --quick succeeds with an incomplete replica")
	}
	page := c.Broker(0).Must(t, http.StatusOK, "GET", harness.AdminPort, "/ui/cluster", "").Body
	if !strings.Contains(page, `<progress aria-label="Copied"`) {
		t.Errorf("the console shows no progress:\n%s", page)
	}

	c.Stop(t, 1)
	c.WaitServing(t, time.Minute)
	writeEvenly(t, c, partitions/2)
	if awaitOutput(t, c, "repair --rate 2KiB", "unreachable: 1") {
		t.Error("a rate change succeeds without broker 1")
	}
	c.Start(t, 1)
	awaitOutput(t, c, "repair --rate unlimited --wait", "The cluster is fully replicated")
	commandOutput(t, c.Broker(0), "cluster", "verify")
	awaitOutput(t, c, "repair --rate default", "1.0 KiB/s")
}

// P6: a scale-down that does not fit is announced, leaves space for producers, and can be undone.
func TestDrainThatDoesNotFit(t *testing.T) {
	t.Parallel()
	c := startOnSmallVolumes(t, 4, "32MiB")
	for availableMiB(t, c) > 30 { // a disk is short below 13 MiB
		writeEvenly(t, c, partitions/2)
	}
	awaitOutput(t, c, "plan scale 3", "the change does not fit")
	// Ranges move one after another, and the first alone would fit. On disks this small, it could be copied
	// before the others are measured.
	awaitOutput(t, c, "repair --rate 1KiB", "until restart")
	c.List(t, 3)
	for i := range 3 {
		harness.Eventually(t, time.Minute, "the whole copy is measured", func() bool {
			return c.Broker(i).Metric(t, "skein_repair_missing_bytes") > 28<<20
		})
	}
	awaitOutput(t, c, "repair --rate 32MiB", "until restart")
	awaitOutput(t, c, "status", "and waits for free disk space")
	harness.Eventually(t, time.Minute, "every copy has ended or paused", func() bool {
		for _, b := range c.Live() {
			if b.Metric(t, "skein_repair_missing_records") > 0 && b.Metric(t, "skein_repair_waiting_for_space") == 0 {
				return false
			}
		}
		return true
	})
	allPartitionsAcceptWrites(t, c, 0)
	writeEvenly(t, c, 3)
	c.List(t, 4)
	harness.Eventually(t, time.Minute, "the returned broker has the higher rate too", func() bool {
		command(t, c.Broker(0), "cluster", "repair", "--rate", "32MiB")
		return c.Broker(3).Metric(t, "skein_repair_rate_limit_bytes") == 32<<20
	})
	c.WaitWhole(t, 2*time.Minute)
	commandOutput(t, c.Broker(0), "cluster", "verify")
}

// P6: a nearly full cluster gets space back before a new broker has copied any log completely.
func TestGrowthFreesSpaceEarly(t *testing.T) {
	t.Parallel()
	c := startOnSmallVolumes(t, 3, "1KiB")
	for availableMiB(t, c) > 20 {
		writeEvenly(t, c, partitions/2)
	}
	stored := func() (bytes int64) {
		for i := range 3 {
			var status struct{ Storage struct{ Bytes int64 } }
			c.Broker(i).MustJSON(t, &status, "GET", harness.AdminPort, "/v1/cluster", "")
			bytes += status.Storage.Bytes
		}
		return bytes
	}
	before := stored()
	awaitOutput(t, c, "plan scale 4", "Estimated copy time")
	c.Resize(t, 4, time.Minute)
	awaitOutput(t, c, "repair --rate 1MiB", "until restart")
	harness.Eventually(t, time.Minute, "a little is copied", func() bool { return c.Broker(3).Metric(t, "skein_repair_bytes_total") > 4<<20 })
	awaitOutput(t, c, "repair --rate 1KiB", "not fully replicated")
	harness.Eventually(t, time.Minute, "space is freed", func() bool { return stored() < before-1<<20 })

	awaitOutput(t, c, "repair --rate unlimited --wait", "The cluster is fully replicated")
	commandOutput(t, c.Broker(0), "cluster", "verify")
}
