//go:build cluster

package upgrade

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A release's directories open whole after it was killed under load. TestFixtures and the tests of
// rolling upgrades open those of a clean stop.
func testDataDirectories(t *testing.T, old, current release) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("size=", size), func(t *testing.T) {
			t.Parallel()
			c := startBusyCluster(t, old, size, duringFullStop)
			c.killAll()
			c.startAllAs(current)
			c.wantLevel(max(old.format, int(topology.BaseLevel)))
			c.finish(current)
		})
	}
}

// The first level placed the ranges of five brokers unevenly. They are placed again, so their records
// move while producers write.
func testFiveBrokers(t *testing.T, first, current release) {
	c := startBusyCluster(t, first, 5, duringFullStop)
	awaitBusiest := func(want int) {
		t.Helper()
		harness.Eventually(t, settle, fmt.Sprintf("the busiest broker leads %d partitions", want), func() bool {
			return slices.Max(c.PartitionsLed(t, steadyTopic)) == want
		})
	}
	awaitBusiest(4)
	c.killAll()
	c.startAllAs(current)
	c.wantLevel(int(topology.BaseLevel))
	awaitBusiest(3)
	c.finish(current)
}

// The first start names the Kafka configs that a directory stored without applying them.
func testStoredConfigsAreAnnounced(t *testing.T, old, current release) {
	const warning = "stored topic configs start to apply"
	options := harness.Options{Binary: old.binary, Dir: t.TempDir(), Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}}
	b := harness.Start(t, options)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Addr(harness.KafkaPort)))
	mustAll(t, err)
	defer cl.Close()
	_, err = kadm.NewClient(cl).CreateTopic(t.Context(), 1, -1, map[string]*string{"message.timestamp.before.max.ms": new("60000")}, "strict")
	mustAll(t, err)
	b.CreateTopic(t, "plain", 1, "")
	stop := func() {
		_, err := b.Stop(time.Minute)
		mustAll(t, err)
	}
	stop()

	options.Binary = current.binary
	b = harness.Start(t, options)
	awaitLog(t, b, "message.timestamp.before.max.ms=60000")
	stop()
	if n := strings.Count(b.Log(), warning); n != 1 {
		t.Errorf("the first start warns about %d topics, want 1", n)
	}

	b = harness.Start(t, options)
	wantBody(t, b, "/v1/topics/strict", "message.timestamp.before.max.ms")
	stop()
	if strings.Contains(b.Log(), warning) {
		t.Error("the second start warns again")
	}
}

// The release commits an entry that it cannot store, after which a partition of its topic log is stuck.
// The upgrade heals that.
func testStuckCatalogHeals(t *testing.T, old, current release) {
	b := harness.Start(t, harness.Options{Binary: old.binary, Env: datasetEnv})
	restartAs := func(r release) {
		b.Kill()
		b = harness.Start(t, harness.Options{Binary: r.binary, Dir: b.Dir, Env: datasetEnv})
	}
	restoreLargeEntry(t, b, "stuck", 504)
	restartAs(old)
	if r, err := b.Do("DELETE", port, "/v1/topics/stuck", nil); !strings.Contains(r.Body, "too large") {
		t.Fatalf("the release is not stuck: %d %s, %v", r.Status, r.Body, err)
	}

	restartAs(current)
	wantBody(t, b, "/v1/topics/stuck", `"margins":[[[1000000,1000001],`)
	b.MustProduce(t, "stuck", "k", "1")
	b.Must(t, 200, "PATCH", port, "/v1/topics/stuck", `{"config":{"segmentMs":3600000}}`)
	b.Must(t, 204, "DELETE", port, "/v1/topics/stuck", "")
}
