//go:build integration

package retention

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/skeinmq/skein/internal/base/integration"
)

func TestReaderCannotSwitchOffRetention(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		for _, user := range []string{"reader", "write", "alter"} {
			c.addUser(user)
			c.allow(user, "all", "group", "*")
			c.allow(user, "read", "topic", "*")
		}
		c.allow("reader", "write", "topic", "own")
		c.allow("write", "write", "topic", "*")
		c.allow("alter", "alter", "topic", "*")
		c.createTopic("own", "")
		c.createTopic("foreign", `"retentionMs":2000`)
		c.produce("foreign")
		c.ok("PUT /v1/queues/mine", `{"topics":["own"]}`, as("reader")...)

		for _, attempt := range [][2]string{
			{"POST /v1/queues/q/receive?topic=foreign", ""},
			{"POST /v1/queues/mine/receive?topic=own&topic=foreign", ""},
			{"POST /v1/queues/mine/receive?topic=own&topic=future", ""},
			{"PUT /v1/queues/q", `{"topics":["foreign"]}`},
			{"PATCH /v1/queues/mine", `{"topics":["own","foreign"]}`},
		} {
			for range c.Size() { // at each broker
				r := c.api.Want(403, attempt[0], attempt[1], as("reader")...)
				if !strings.Contains(r.Body, "declare the queue") {
					c.t.Errorf("%s: the error names no remedy: %s", attempt[0], r.Body)
				}
			}
		}
		c.awaitDeletion("foreign", 1)

		// Once somebody else has attached the queue, read suffices to work on it and to declare it again.
		for _, user := range []string{"write", "alter"} {
			declaration := `{"topics":["` + user + `"]}`
			c.createTopic(user, "")
			c.ok("PUT /v1/queues/"+user, declaration, as(user)...)
			c.produce(user)
			c.ok("PUT /v1/queues/"+user, declaration, as("reader")...)
			c.api.Want(200, "POST /v1/queues/"+user+"/receive?wait=10s&topic="+user, "", as("reader")...)
		}
	}, withAccounts(t)...)
}

func TestReaderMayAttachOnlyAShareGroupThatKeepsNothing(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.addUser("reader")
		c.allow("reader", "read", "group", "*")
		c.allow("reader", "read", "topic", "*")
		c.createTopic("expiring", "")
		c.createTopic("keeping", `"retainUnsettled":true`)
		login := scram.Auth{User: "reader", Pass: password}.AsSha256Mechanism()
		for topic, want := range map[string]int{"expiring": 200, "keeping": 404} {
			member := c.Kafka(kgo.SASL(login), kgo.ShareGroup(topic), kgo.ConsumeTopics(topic))
			ctx, cancel := context.WithTimeout(c.t.Context(), 10*time.Second)
			member.PollFetches(ctx)
			cancel()
			member.Close()
			c.api.Want(want, "GET /v1/queues/"+topic, "")
		}
	}, withAccounts(t)...)
}
