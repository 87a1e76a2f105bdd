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

// maxLargeRecords is twice what fits the small disks of these tests.
const maxLargeRecords = 400

func (c *cluster) mustProduceLarge(topic string) {
	c.t.Helper()
	if status := c.produceLarge(topic); status != http.StatusOK {
		c.t.Fatalf("write to %s: status %d", topic, status)
	}
}

// fillUntilStuck takes one step a second until letters are stuck, even after retention has freed what it can.
func (c *cluster) fillUntilStuck(areStuck func() bool, step func()) {
	c.t.Helper()
	for range maxLargeRecords {
		step()
		time.Sleep(time.Second)
		if !areStuck() {
			continue
		}
		time.Sleep(passes)
		if areStuck() {
			return
		}
	}
	c.t.Fatal("no dead letter was rejected")
}

func (c *cluster) wantStatus(part string) {
	c.t.Helper()
	c.await("a status with "+part, func() bool { return strings.Contains(c.ok("GET /v1/cluster", "").Body, part) })
}

// A worker gives up on every job. Its letters never expire, so their topic is stopped and the jobs wait.
func TestJobsWaitForAStoppedDeadLetterTopic(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("mails", "")
		c.createPlainQueue("mails", "mails")
		c.setFreeSpace(0, 32<<20)
		var dead int64
		failJob := func() {
			c.mustProduceLarge("mails")
			c.kill("mails")
			dead++
		}
		c.fillUntilStuck(func() bool { return c.lettersAreBlocked("mails") }, failJob)
		failJob()
		time.Sleep(2 * time.Second)

		c.wantStatus("Producers of dlq.mails get 507, and any dead letters that go there wait")
		const stopsTopics = `"fails":"topics"`
		c.wantStatus(stopsTopics)
		written := c.letters("mails")
		q := c.queue("mails")
		if written+int64(q.StuckDeadLetters) != dead || !strings.Contains(q.DeadLetterError, "dlq.mails") {
			c.t.Errorf("%d jobs have died and %d have letters, but the queue has %+v", dead, written, q.QueueCounts)
		}
		c.ok("POST /v1/queues/mails/dead-letters/discard?all=true", "") // writes markers
		c.wantLetters("mails", 0)
		c.produce("mails")
		c.transact("mails", "dlq.mails")

		c.setFreeSpace(0, 1<<30)
		c.await("the remaining letters", func() bool { return c.letters("mails") == dead-written })
		c.await("a status without failures", func() bool { return !strings.Contains(c.ok("GET /v1/cluster", "").Body, stopsTopics) })
	}, shortWeek)
}

func TestReaderCannotStopATopicWithDeadLetters(t *testing.T) {
	integration.Simulation(t)
	run(t, 1, func(c *cluster) {
		c.createTopic("orders", "")
		c.addUser("reader")
		c.allow("reader", "read", "topic", "orders")
		c.allow("reader", "all", "group", "rd")
		reader := as("reader")
		c.ok("PUT /v1/consumer/register?consumerId=c&group=rd&topic=orders&onNewGroup=startFromEarliest", "", reader...)
		c.ok("PATCH /v1/groups/rd/config", `{"maxDeliveries":1}`, reader...)
		c.setFreeSpace(0, 40<<20)

		ack := "none"
		rejectRecord := func() {
			c.mustProduceLarge("orders")
			ack = c.ok("POST /v1/consumer/poll?consumerId=c&wait=20s&ack="+ack, "", reader...).Header.Get("Skein-Poll-Id")
			c.ok("POST /v1/consumer/nack?consumerId=c", fmt.Sprintf(`{"ack":%q,"dead":true}`, ack), reader...)
		}
		namesCause := func() bool { return strings.Contains(c.ok("GET /v1/groups/rd", "").Body, "disk is full") }
		for steps := 0; !namesCause(); steps++ {
			if steps == maxLargeRecords {
				c.t.Fatal("no dead letter was rejected")
			}
			rejectRecord()
			time.Sleep(time.Second)
		}
		for range 40 { // more than the disk has left
			rejectRecord()
			time.Sleep(2 * time.Second) // records expire meanwhile
		}
		rejectRecord()
		c.wantStatus("Producers of dlq.rd get 507")
	}, withAccounts(t, shortWeek)...)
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
