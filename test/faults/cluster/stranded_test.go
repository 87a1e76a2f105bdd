//go:build cluster

package cluster

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// O20: broker 1 is down while its fellow replicas change leaders and then leave the cluster.
func TestReplicaReturnsAfterItsPeersLeft(t *testing.T) {
	t.Parallel()
	c := start(t, harness.ClusterOptions{Size: 6, Most: 6, Env: map[string]string{"SKEIN_DRAIN_TIMEOUT": "15s"}})
	load := startSteady(t, c, harness.SteadyOptions{Every: 200 * time.Millisecond})
	load.writesGoOn(t, 30*time.Second)
	c.Kill(1, 3)
	c.Start(t, 3)
	load.writesGoOn(t, 30*time.Second)
	waitUntilLeads(t, c, 3, 1)
	c.List(t, 3)
	for i := 3; i < 6; i++ {
		<-c.Broker(i).Done() // the drain times out, because a remaining broker is down
	}
	c.Kill(3, 4, 5)
	b := c.Start(t, 1)
	c.WaitWhole(t, time.Minute)
	if log := b.Log(); !strings.Contains(log, "derived from the current replicas") {
		t.Error("the scenario needed no derived ends")
	}
	c.Kill(0)
	load.writesGoOn(t, 30*time.Second)
	c.Start(t, 0)
	load.stop(t)
}
