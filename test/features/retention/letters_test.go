//go:build integration

package retention

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestJobOutlastsAnOutageOfAnHour(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createTopic("mails", "")
		c.createPlainQueue("mails", "mails")
		c.produce("mails")
		for began := time.Now(); time.Since(began) < time.Hour; {
			r := c.ok("POST /v1/queues/mails/receive?wait=20s&topic=mails", "")
			if r.Status == http.StatusOK {
				c.ok("POST /v1/queues/mails/nack?receipt="+nodetest.Decode[[]struct{ Receipt string }](c.t, r)[0].Receipt, "")
			}
		}
		if q := c.queue("mails"); q.Dead != 0 || q.Retrying != 1 {
			c.t.Errorf("after the outage: %+v", q.QueueCounts)
		}
	})
}

func TestRepeatedCreationKeepsTheStoredDeliveries(t *testing.T) {
	run(t, 1, func(c *cluster) {
		c.createTopic("mails", "")
		c.ok("PUT /v1/queues/mails", `{"topics":["mails"],"maxDeliveries":5}`)
		c.createPlainQueue("mails", "mails")
		if got := c.queue("mails").MaxDeliveries; got != 5 {
			c.t.Errorf("the queue has %d deliveries", got)
		}
		c.api.Want(409, "PUT /v1/queues/mails", `{"topics":["mails"],"maxDeliveries":30}`)
	})
}

func TestDeadLetterOutlivesItsJobAndCanBeRetried(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("mails", "")
		c.createPlainQueue("mails", "mails")
		c.createPlainQueue("audit", "mails")
		c.produce("mails")
		c.kill("mails")
		audited := c.api.Want(200, "POST /v1/queues/audit/receive?wait=20s&topic=mails", "")
		c.ok("POST /v1/queues/audit/ack?receipt="+nodetest.Decode[[]struct{ Receipt string }](c.t, audited)[0].Receipt, "")
		c.awaitDeletion("mails", 1)
		time.Sleep(passes)
		c.wantLetters("mails", 1)

		result := nodetest.Decode[core.DeadLetterResult](c.t, c.ok("POST /v1/queues/mails/dead-letters/retry?all=true", ""))
		if result.Produced != 1 || result.Skipped != 0 {
			c.t.Fatalf("the retry has done %+v", result)
		}
		c.ack("mails")
		c.wantLetters("mails", 0)
		c.api.Want(204, "POST /v1/queues/audit/receive?wait=2s&topic=mails", "")
	}, shortWeek)
}

// The topics are created first, as stored ones and those that users choose are.
func TestExistingDeadLetterTopicExpiresOnlyIfItSaysSo(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("dlq.mails", "")
		c.createTopic("chosen", "")
		c.createTopic("limited", `"retentionMs":2000`)
		c.createTopic("dlq.billing", "")
		c.createTopic("dlq.nobody", "")
		for queue, letters := range map[string]string{"mails": "dlq.mails", "sms": "chosen", "calls": "limited"} {
			c.createTopic(queue, "")
			c.ok("PUT /v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],"deadLetterTopic":%q}`, queue, letters))
		}
		c.createTopic("orders", "")
		c.ok("POST /v1/groups/billing/seek", `{"topic":"orders","to":"earliest"}`)
		c.restart(func() {})
		time.Sleep(time.Minute)

		kept := []string{"dlq.mails", "chosen", "dlq.billing"}
		expiring := []string{"limited", "dlq.nobody"}
		for _, topic := range append(kept, expiring...) {
			c.produce(topic)
		}
		for _, topic := range expiring {
			c.awaitDeletion(topic, 1)
		}
		for _, topic := range kept {
			c.wantNoDeletion(topic)
		}
	}, shortWeek)
}

// A worker gives up on every job. Its letters never expire, but they stop only its own topic.
func TestDeadLettersDoNotFillTheDisk(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("mails", "")
		c.createPlainQueue("mails", "mails")
		c.createTopic("stream", "")
		c.setFreeSpace(0, 48<<20)
		for rejected := 0; rejected < 20; {
			if c.produceLarge("mails") == http.StatusOK {
				c.kill("mails")
				rejected = 0
			} else {
				rejected++
			}
			c.produce("stream")
			time.Sleep(time.Second)
		}
		if status := c.ok("GET /v1/cluster", "").Body; !strings.Contains(status, "are filling topic dlq.mails") {
			c.t.Errorf("the status does not name the letters: %s", status)
		}
		if !c.queue("mails").Partitions[0].BacklogFull {
			c.t.Error("the queue's status does not show the rejections")
		}

		c.configure("dlq.mails", `"retentionMs":2000`)
		c.await("writes to resume", func() bool { return c.produceLarge("mails") == http.StatusOK })
	}, shortWeek)
}

func TestCopyOfADeadJobNeedsWriteOnItsTopic(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createTopic("mails", "")
		c.createPlainQueue("mails", "mails")
		c.produce("mails")
		c.kill("mails")
		c.awaitDeletion("mails", 1)
		c.addUser("support")
		c.allow("support", "all", "group", "mails")
		c.allow("support", "all", "topic", "dlq.mails")
		c.allow("support", "read", "topic", "mails")
		retry := func() core.DeadLetterResult {
			return nodetest.Decode[core.DeadLetterResult](c.t, c.ok("POST /v1/queues/mails/dead-letters/retry?all=true", "", as("support")...))
		}

		if result := retry(); result.Skipped != 1 || result.SkippedLetters[0].Reason != core.SkipGone {
			c.t.Errorf("without the permission: %+v", result)
		}
		c.allow("support", "write", "topic", "mails")
		if result := retry(); result.Produced != 1 {
			c.t.Errorf("with the permission: %+v", result)
		}
	}, withAccounts(t, shortWeek)...)
}
