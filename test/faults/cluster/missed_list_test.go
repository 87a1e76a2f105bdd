//go:build cluster

package cluster

import (
	"encoding/json"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
)

// TestBrokerThatMissedAScaleUp checks that a broker connects to a decommissioning peer that was in
// none of its lists.
func TestBrokerThatMissedAScaleUp(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3, Most: 4, Env: patient})
	awaitLeaving := func(observer int) {
		t.Helper()
		harness.Eventually(t, 30*time.Second, "broker 3 responds to its peer", func() bool {
			var view struct{ Brokers []topology.BrokerStatus }
			r, err := c.Broker(observer).Do("GET", harness.AdminPort, "/v1/cluster", nil)
			return err == nil && json.Unmarshal([]byte(r.Body), &view) == nil && slices.ContainsFunc(view.Brokers, func(b topology.BrokerStatus) bool {
				return b.Host == c.Hosts[3] && b.Leaving
			})
		})
	}
	c.Stop(t, 0)
	c.List(t, 4)
	c.Start(t, 3)
	harness.Eventually(t, time.Minute, "broker 3 leads a range", func() bool {
		var open []topology.Generation
		c.Broker(1).MustJSON(t, &open, "GET", harness.AdminPort, "/v1/generations", "")
		return slices.ContainsFunc(open, func(g topology.Generation) bool { return g.Leader == 3 })
	})
	c.Kill(2) // broker 3 cannot leave while a remaining broker is down
	c.List(t, 3)
	awaitLeaving(1)
	c.Start(t, 0)
	awaitLeaving(0)
	c.Broker(3).Must(t, 200, "GET", harness.AdminPort, "/ui/cluster/plan", "") // it has no entry in the list
	c.Resize(t, 3, 2*time.Minute)
}
