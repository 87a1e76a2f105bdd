//go:build integration

package retention

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kgo"
)

// wantBody checks that the response to a GET has a text, or lacks it.
func (c *cluster) wantBody(path, text string, has bool) {
	c.t.Helper()
	if body := c.ok("GET "+path, "").Body; strings.Contains(body, text) != has {
		c.t.Errorf("%s has %q: %t, want %t:\n%s", path, text, !has, has, body)
	}
}

// wantUnknown checks every view of the group "g" for the sign of an unknown lag.
func (c *cluster) wantUnknown(isUnknown bool) {
	c.t.Helper()
	c.wantBody("/v1/groups", `"lagUnknown":true`, isUnknown)
	c.wantBody("/v1/groups/g", `"lagUnknown":true`, isUnknown)
	c.wantBody("/v1/groups/g/lag", `"status":"UNKNOWN"`, isUnknown)
	c.wantBody("/ui/group?group=g", "has never committed", isUnknown)
	if c.exports("skein_lag_unknown", "g") {
		c.t.Error("the metrics would raise the alert for a range without a leader")
	}
}

func (c *cluster) wantTotalsExported(want bool) {
	c.t.Helper()
	for _, metric := range []string{"skein_lag_records", "skein_lag_seconds", "skein_lag_status"} {
		if got := c.exports(metric, "g"); got != want {
			c.t.Errorf("%s is exported: %t, want %t", metric, got, want)
		}
	}
}

func TestLagIsUnknownUntilAKafkaMemberCommits(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		const samples = 20 * time.Second
		const burrow = "/v3/kafka/skein/consumer/g/status"
		c.ok("POST /v1/topics", `{"name":"t","partitions":2}`)
		c.ok("POST /v1/topics", `{"name":"u","partitions":1}`)
		join := func() *kgo.Client {
			member := c.Kafka(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t", "u"), kgo.DisableAutoCommit())
			time.Sleep(samples)
			return member
		}
		member := join()
		commit := func(topic string) {
			if err := member.CommitRecords(c.t.Context(), &kgo.Record{Topic: topic, LeaderEpoch: -1}); err != nil {
				c.t.Fatal(err)
			}
			time.Sleep(samples)
		}

		c.t.Log("empty partitions have no lag")
		c.wantLag("g", lag.OK, 0)
		c.wantUnknown(false)

		c.t.Log("the group has no commit at all")
		c.writeToEach("t", 0, 1)
		c.writeToEach("u", 0, 1)
		time.Sleep(samples)
		c.wantLag("g", lag.Unknown, 0)
		c.wantUnknown(true)
		c.wantBody("/ui/groups", ">Unknown<", true)
		c.wantTotalsExported(false)
		c.api.Want(404, "GET "+burrow, "")

		c.t.Log("it has caught up in one topic")
		commit("t")
		c.wantLag("g", lag.Unknown, 0)
		c.wantUnknown(true)
		c.wantBody("/ui/groups", "Healthy", false)
		c.wantTotalsExported(false)
		c.wantBody(burrow, `"status":"OK"`, true)

		c.t.Log("it is stuck in that topic, which still alerts")
		c.writeToEach("t", 0, 1)
		time.Sleep(2 * samples)
		c.wantLag("g", lag.Err, 1)
		c.wantUnknown(true)
		c.wantBody("/ui/groups", "≥ 1", true)
		c.wantTotalsExported(true)

		c.t.Log("no member holds the partition")
		member.Close()
		time.Sleep(samples)
		c.wantUnknown(false)

		c.t.Log("it has committed in both topics")
		member = join()
		c.wantUnknown(true)
		commit("u")
		c.wantUnknown(false)
	}, "--lag-refresh=2s", "--lag-stop-most=30s")
}
