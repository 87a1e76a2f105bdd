//go:build integration

package retention

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// shortWeek stands for the default retention of seven days. These tests set nothing on their topics.
const shortWeek = "--retention-age=2s"

// createPlainQueue creates a queue with the default settings.
func (c *cluster) createPlainQueue(name, topic string) {
	c.ok("PUT /v1/queues/"+name, fmt.Sprintf(`{"from":"earliest","topics":[%q]}`, topic))
}

func (c *cluster) queue(name string) topology.QueueStatus {
	return nodetest.Decode[topology.QueueStatus](c.t, c.ok("GET /v1/queues/"+name, ""))
}

func TestAgeDeletesNoUnfinishedJob(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		configs := map[string]string{"kept": "", "deleted": "", "expiring": `"retainUnsettled":false`}
		for name, config := range configs {
			c.createTopic(name, config)
			c.createPlainQueue(name, name)
			c.produce(name)
		}
		c.createTopic("stream", "")
		c.produce("stream")

		c.awaitDeletion("stream", 1)
		c.awaitDeletion("expiring", 1)
		c.restart(func() {})
		c.wantNoDeletion("kept")
		q := c.queue("kept")
		if q.Backlog != 1 || q.Lost != 0 || q.RetentionUsed != 0 || !q.Partitions[0].Retaining {
			c.t.Errorf("the waiting queue has the status %+v", q)
		}
		r := c.retention("kept")
		if !r.RetainUnsettled || len(r.Queues) != 1 || r.Queues[0].Job != "kept:0:0" {
			c.t.Errorf("the report is %+v", r)
		}
		for _, topic := range []string{"stream", "expiring"} {
			if r := c.retention(topic); r.RetainUnsettled || r.Bytes != 0 {
				c.t.Errorf("the report of %s is %+v", topic, r)
			}
		}

		c.ack("kept")
		c.ok("DELETE /v1/queues/deleted", "")
		c.awaitDeletion("kept", 1)
		c.awaitDeletion("deleted", 1)
	}, shortWeek)
}

func TestDelayMayExceedTheRetentionOnceAQueueReadsTheTopic(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		const enqueue = "POST /v1/topic/reminders/messages?delay=1m"
		c.createTopic("reminders", "")
		for range c.Size() {
			if r := c.api.Want(400, enqueue, "1"); !strings.Contains(r.Body, "create its queue first") {
				c.t.Errorf("without a queue: %s", r.Body)
			}
		}

		c.createPlainQueue("reminders", "reminders")
		for range c.Size() {
			c.ok(enqueue, "1")
		}
		c.ok("POST /v1/transactions", `{"topic":"reminders","value":1,"headers":{"skein-delay":"1m"}}`)
		c.api.Want(400, "POST /v1/topic/reminders/messages?delay=3651d", "1")
		c.wantNoDeletion("reminders")
		c.ok("POST /v1/queues/reminders/jobs/reminders:0:0/retry?delay=30s", "")
		time.Sleep(time.Minute)
		for range c.Size() + 1 {
			c.ack("reminders")
		}
	}, shortWeek)
}

// The other protocols' queues lose their jobs on time, even while a queue beside them keeps the records.
func TestSQSQueuesAndShareGroupsExpire(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		for _, name := range []string{"alone", "beside"} {
			c.sqs("CreateQueue", sqstest.Request{"QueueName": name, "Attributes": map[string]string{"MessageRetentionPeriod": "60"}})
		}
		c.createPlainQueue("native", "beside")
		c.createTopic("shared", "")
		member := c.Kafka(kgo.ShareGroup("share"), kgo.ConsumeTopics("shared"))
		c.await("the share group", func() bool {
			return strings.Contains(c.api.Do("GET /v1/queues/share", "").Body, `"partition":0`)
		})
		member.Close()
		c.restart(func() {})

		c.produce("shared")
		for _, name := range []string{"alone", "beside"} {
			c.sqs("SendMessage", sqstest.Request{"QueueUrl": name, "MessageBody": "job"})
		}
		c.awaitDeletion("shared", 1)
		time.Sleep(time.Minute)
		for _, name := range []string{"alone", "beside", "share"} {
			c.await("the expiry in "+name, func() bool { return c.queue(name).Lost == 1 })
		}
		if got := c.sqs("ReceiveMessage", sqstest.Request{"QueueUrl": "beside"}).Messages; len(got) > 0 {
			c.t.Errorf("an expired message was received: %+v", got)
		}
		c.api.Want(200, "POST /v1/queues/native/receive?wait=20s&topic=beside", "")
	}, shortWeek)
}

// Every record has expired by age, but only the excess over the size limit goes.
func TestSizeLimitDeletesOnlyItsExcess(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("capped", `"retentionBytes":"1MiB"`)
		c.createPlainQueue("capped", "capped")
		for range 10 {
			c.produceLarge("capped")
		}
		c.awaitDeletion("capped", 6)
		time.Sleep(passes)
		q := c.queue("capped")
		if c.log("capped").Start != 6 || q.Lost != 6 || q.Backlog != 4 {
			c.t.Errorf("the log starts at %d, and the queue has %+v", c.log("capped").Start, q.QueueCounts)
		}
	}, shortWeek)
}

func TestForgottenQueueStopsOnlyItsOwnPartitions(t *testing.T) {
	integration.Simulation(t)
	for _, disks := range []struct{ brokers, small int }{{1, 1}, {3, 3}, {3, 2}} {
		t.Run(fmt.Sprintf("%d small of %d", disks.small, disks.brokers), func(t *testing.T) {
			run(t, disks.brokers, func(c *cluster) { testForgottenQueue(c, disks.small) }, shortWeek)
		})
	}
}

func testForgottenQueue(c *cluster, smallDisks int) {
	for _, name := range []string{"orders", "mails"} {
		c.createTopic(name, "")
		c.createPlainQueue(name, name)
	}
	c.createPlainQueue("typo", "orders")
	c.createTopic("stream", "")
	leader := int(*c.log("orders").Leader)
	for i := range smallDisks { // the leader's disk is the last to be small
		c.Machine((leader + 1 + i) % c.Size()).SetFreeSpace(48 << 20)
	}
	useOthers := func() {
		c.produce("stream")
		c.produce("mails")
		c.ack("mails")
		time.Sleep(500 * time.Millisecond)
	}

	for c.produceLarge("orders") == http.StatusOK {
		c.ack("orders")
		useOthers()
	}
	for range 40 {
		c.produceLarge("orders") // a producer keeps trying
		useOthers()
	}
	for _, url := range c.URLs() {
		broker := c.api.At(url)
		for _, r := range []nodetest.Response{
			broker.Want(507, "POST /v1/topic/orders/messages", "1"),
			broker.Want(507, "POST /v1/topic/orders/messages", "1", "Idempotency-Key", "a"),
			broker.Want(507, "POST /v1/transactions", `{"topic":"orders","value":1}`),
		} {
			if strings.Contains(r.Body, "typo") || !strings.Contains(r.Body, "broker topics retention") {
				c.t.Errorf("a producer must learn the command, but not the queue: %s", r.Body)
			}
		}
		if status := broker.Want(200, "GET /v1/cluster", "").Body; !strings.Contains(status, "typo") {
			c.t.Errorf("the queue is not named in %s", status)
		}
	}
	if !c.queue("typo").Partitions[0].BacklogFull || c.queue("orders").Partitions[0].BacklogFull {
		c.t.Errorf("the wrong queue is blamed: %+v and %+v", c.queue("typo").Partitions, c.queue("orders").Partitions)
	}

	c.ok("DELETE /v1/queues/typo", "")
	time.Sleep(passes)
	for range 40 {
		if status := c.produceLarge("orders"); status != http.StatusOK {
			c.t.Fatalf("status %d after the deletion", status)
		}
		c.ack("orders")
		useOthers()
	}
	if status := c.ok("GET /v1/cluster", "").Body; strings.Contains(status, "typo") {
		c.t.Errorf("the status still names the queue: %s", status)
	}
}
