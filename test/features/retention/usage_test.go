//go:build integration

package retention

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

type usage struct {
	Bytes            int64
	RecordsPerSecond float64
}

// usageAt returns the usage of the only topic, or nil if it is unknown.
func (c *cluster) usageAt(broker int) *usage {
	r := c.api.At(c.URL(broker)).Want(200, "GET /v1/topics?usage=true", "")
	return nodetest.Decode[struct{ Topics []struct{ Usage *usage } }](c.t, r).Topics[0].Usage
}

func TestTopicSizeAndRateAreListedOrUnknown(t *testing.T) {
	integration.Simulation(t)
	run(t, 3, func(c *cluster) {
		const records = 6
		c.createTopic("orders", "")
		for range records {
			c.produceLarge("orders")
		}
		time.Sleep(time.Second)
		size := c.log("orders").Bytes
		for i := range c.Size() {
			if got := c.usageAt(i); got == nil || *got != (usage{size, records / 60.0}) {
				t.Errorf("broker %d lists %+v, want %d bytes and %d records a minute", i, got, size, records)
			}
			for _, metric := range []string{"skein_topic_stored_bytes", "skein_topic_written_bytes_total"} {
				if got := c.Broker(i).Metric(metric + `{topic="orders"}`); got != float64(size) {
					t.Errorf("%s is %v at broker %d, want %d", metric, got, i, size)
				}
			}
		}

		leader := int(*c.log("orders").Leader)
		survivor := (leader + 1) % c.Size()
		c.Kill(leader)
		c.Kill((leader + 2) % c.Size())
		if got := c.usageAt(survivor); got != nil {
			t.Errorf("without a leader, the usage is %+v", got)
		}
	})
}
