//go:build integration

package retention

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func (c *cluster) retention(topic string, header ...string) core.TopicRetention {
	return nodetest.Decode[core.TopicRetention](c.t, c.ok("GET /v1/topics/"+topic+"/retention", "", header...))
}

func TestHeldMetricsReturnSoonAfterARestart(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createQueue("held", keepsJobs)
		c.produce("held")
		c.Start(int(*c.log("held").Leader))
		c.AwaitSettled()
		time.Sleep(3 * time.Second)
		leader := c.Broker(int(*c.log("held").Leader))
		if bytes := leader.Metric(`skein_topic_held_bytes{topic="held"}`); bytes <= 0 {
			c.t.Errorf("the metric shows %v bytes", bytes)
		}
	})
}

func TestReportNamesTheJobThatFillsATopic(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		const limit = 4 * largeBytes
		c.createTopic("unread", keepsJobs)
		c.produce("unread")
		time.Sleep(time.Second) // sizes are those of the leader's disk, which can trail a commit
		if r := c.retention("unread"); r.Bytes == 0 || len(r.Queues) > 0 {
			c.t.Errorf("without a queue: %+v", r)
		}

		c.createQueue("mixed", keepsJobs+`,"retentionBytes":"1MiB"`)
		c.ok("POST /v1/topic/mixed/messages?delay=365d", "1")
		for range 4 {
			c.produceLarge("mixed")
			c.ack("mixed")
		}
		time.Sleep(passes)
		c.wantFull("mixed")
		for range c.Size() { // at each broker
			r := c.retention("mixed")
			if r.LimitBytes != limit || r.Bytes/largeBytes != 4 || len(r.Queues) != 1 || r.UnreportedPartitions > 0 {
				c.t.Fatalf("got %+v", r)
			}
			if q := r.Queues[0]; q.Queue != "mixed" || q.Job != "mixed:0:0" || q.State != topology.StateWaiting || q.Bytes != r.Bytes {
				c.t.Errorf("got %+v", q)
			}
		}
		leader := c.Broker(int(*c.log("mixed").Leader))
		bytes := leader.Metric(`skein_topic_held_bytes{topic="mixed"}`)
		ratio := leader.Metric(`skein_topic_held_limit_ratio{topic="mixed"}`)
		if bytes <= limit || ratio <= 1 {
			c.t.Errorf("the metrics show %v bytes, and %v of the limit", bytes, ratio)
		}
		if page := c.ok("GET /ui/topic/partitions?topic=mixed", "").Body; !strings.Contains(page, ">mixed:0:0<") {
			c.t.Errorf("the console does not name the job:\n%s", page)
		}

		c.cancel("mixed")
		if r := c.retention("mixed"); r.Bytes > 0 || len(r.Queues) > 0 {
			c.t.Errorf("after the cancel: %+v", r)
		}
		c.await("writes to resume", func() bool { return c.produceLarge("mixed") == http.StatusOK })
	})
}
