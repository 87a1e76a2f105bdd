//go:build integration

package retention

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestRetentionOfADeadJobCountsFromItsDeath(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createQueue("late", `"retainUnsettled":true,"retentionMs":60000`)
		c.ok("POST /v1/topic/late/messages?delay=70s", "1")
		time.Sleep(70 * time.Second)
		c.kill("late")
		c.restart(func() {})
		c.wantNoDeletion("late")
		if r := c.retention("late"); r.DeadBytes == 0 || r.Bytes > 0 {
			c.t.Errorf("the report does not explain the record: %+v", r)
		}
		result := nodetest.Decode[core.DeadLetterResult](c.t, c.ok("POST /v1/queues/late/dead-letters/retry?all=true", ""))
		if result.Retried != 1 {
			c.t.Fatalf("the retry reports %+v", result)
		}
		c.kill("late")
		c.awaitDeletion("late", 1)

		// From then on, its letter's copy can run without the other queues noticing.
		c.ok("PUT /v1/queues/other", `{"topics":["late"],"from":"earliest"}`)
		c.ok("POST /v1/queues/late/dead-letters/retry?all=true&produce=true&onlyThisQueue=true", "")
		c.ack("late")
		c.api.Want(204, "POST /v1/queues/other/receive?topic=late", "")
	})
}

func TestIdempotencyKeysOutliveTheirRecords(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createQueue("jobs", keepsJobs)
		c.createTopic("events", `"retentionMs":2000`)
		topics := []string{"jobs", "events"}
		send := func(key string) {
			for _, topic := range topics {
				c.ok("POST /v1/topic/"+topic+"/messages", "1", "Idempotency-Key", key)
			}
		}
		send("first")
		c.ack("jobs")
		c.awaitDeletion("jobs", 1)
		c.awaitDeletion("events", 1)

		send("second") // a leader that has had no request must save it
		c.restart(func() {})
		c.ack("jobs")
		c.awaitDeletion("jobs", 2)
		c.awaitDeletion("events", 2)
		c.restart(func() {})
		send("first")
		send("second")
		time.Sleep(time.Second) // followers learn of any new record
		for _, topic := range topics {
			if end := c.log(topic).End; end != 2 {
				c.t.Errorf("%s has had %d records, want 2", topic, end)
			}
		}
	})
}
