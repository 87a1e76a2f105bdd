//go:build integration

package retention

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// endings are the ways in which a job finishes. Each has a topic and a queue of its name.
var endings = []struct {
	name   string
	dies   bool
	finish func(c *cluster, queue string)
}{
	{"ack", false, (*cluster).ack},
	{"nack", true, (*cluster).kill},
	{"expiry", true, func(c *cluster, q string) { c.receive(q) }},
	{"cancel", false, (*cluster).cancel},
	{"purge", false, (*cluster).purge},
	{"seek", false, (*cluster).seek},
	{"transaction", false, func(c *cluster, q string) { c.transact(q, "results") }},
	{"chain", false, func(c *cluster, q string) { c.transact(q, q) }},
	{"kafka-accept", false, func(c *cluster, q string) { c.share(q, kgo.AckAccept) }},
	{"kafka-reject", true, func(c *cluster, q string) { c.share(q, kgo.AckReject) }},
	{"sqs-delete", false, func(c *cluster, q string) {
		message := c.sqs("ReceiveMessage", sqstest.Request{"QueueUrl": q, "WaitTimeSeconds": 20}).Messages[0]
		c.sqs("DeleteMessage", sqstest.Request{"QueueUrl": q, "ReceiptHandle": message.ReceiptHandle})
	}},
	{"sqs-timeout", true, func(c *cluster, q string) {
		c.sqs("ReceiveMessage", sqstest.Request{"QueueUrl": q, "WaitTimeSeconds": 20, "VisibilityTimeout": 1})
	}},
}

func (c *cluster) cancel(q string) {
	c.ok("POST /v1/queues/"+q+"/jobs/"+q+":0:0/cancel?force=true", "")
}
func (c *cluster) purge(q string) { c.ok("POST /v1/queues/"+q+"/purge?retrying=true", "") }

func (c *cluster) seek(q string) {
	c.ok("POST /v1/groups/"+q+"/seek", fmt.Sprintf(`{"topic":%q,"to":"latest","force":true}`, q))
}

func (c *cluster) transact(queue, output string) {
	c.api.Want(200, "POST /v1/transactions?queue="+queue+"&"+c.receive(queue), fmt.Sprintf(`{"topic":%q,"value":1}`, output))
}

func (c *cluster) share(queue string, status kgo.AckStatus) {
	member := c.Kafka(kgo.ShareGroup(queue), kgo.ConsumeTopics(queue))
	defer member.Close()
	fetches := member.PollFetches(c.t.Context())
	if err := fetches.Err(); err != nil {
		c.t.Fatal(err)
	}
	fetches.Records()[0].Ack(status)
	if err := member.FlushAcks(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) sqs(operation string, request sqstest.Request) *sqstest.Response {
	r, err := c.api.SQS(operation, request)
	if err != nil {
		c.t.Fatalf("%s: %v", operation, err)
	}
	return r
}

func (c *cluster) wantFull(topic string) {
	c.t.Helper()
	c.api.Want(507, "POST /v1/topic/"+topic+"/messages", "1", "Idempotency-Key", "ordinary")
	c.api.Want(507, "POST /v1/transactions", fmt.Sprintf(`{"topic":%q,"value":1}`, topic))
}

// limits are reached after each queue has got one job.
var limits = []struct {
	name  string
	flags []string
	reach func(*cluster)
}{
	{name: "disk", reach: func(c *cluster) {
		c.setFreeSpace(0, 7<<20)
		c.wantFull("results")
	}},
	{name: "all but one disk, filled by another process", reach: func(c *cluster) {
		c.setFreeSpace(c.Size()/2, 0)
		c.wantFull("results")
	}},
	{name: "retentionBytes and maxRecordBytes", reach: func(c *cluster) {
		full := []string{"results"}
		c.produce("results")
		for _, e := range endings {
			c.createTopic("dlq."+e.name, keepsJobs+`,"maxRecordBytes":16`)
			c.produce("dlq." + e.name)
			full = append(full, e.name, "dlq."+e.name)
		}
		for _, topic := range full {
			c.configure(topic, `"retentionBytes":1`)
		}
		time.Sleep(2 * time.Second) // the leaders read their floors
		for _, topic := range full {
			c.wantFull(topic)
		}
	}},
	{name: "max-partitions", flags: []string{"--max-partitions=24"}, reach: func(c *cluster) {
		c.ok("POST /v1/topics", fmt.Sprintf(`{"name":"rest","partitions":%d}`, 24-len(endings)-1))
		c.api.Want(409, "POST /v1/topics", `{"name":"more","partitions":1}`)
	}},
}

func TestEveryEndingPassesEveryLimit(t *testing.T) {
	integration.Simulation(t)
	for _, limit := range limits {
		t.Run(limit.name, func(t *testing.T) {
			onOneAndThree(t, func(c *cluster) {
				c.createTopic("results", keepsJobs)
				for _, e := range endings {
					c.createQueue(e.name, keepsJobs)
					c.produce(e.name)
				}
				limit.reach(c)
				for _, e := range endings {
					e.finish(c, e.name)
				}
				for _, e := range endings {
					c.awaitDeletion(e.name, 1)
					if e.dies {
						c.wantLetters(e.name, 1)
						c.ok("POST /v1/queues/"+e.name+"/dead-letters/discard?all=true", "") // writes a marker
					}
					c.wantLetters(e.name, 0)
				}
			}, limit.flags...)
		})
	}
}

func (c *cluster) wantLetters(queue string, want int64) {
	c.t.Helper()
	if got := c.letters(queue); got != want {
		c.t.Errorf("queue %s has %d dead letters, want %d", queue, got, want)
	}
}

func (c *cluster) lettersAreBlocked(queue string) bool {
	return strings.Contains(c.ok("GET /v1/queues/"+queue, "").Body, "disk is full")
}

// Beyond the allowance, acks still work, and each of an operator's actions frees the records.
func TestAllowanceIsBounded(t *testing.T) {
	integration.Simulation(t)
	const allowance = 4 << 20
	remedies := map[string]func(*cluster, string){"cancel": (*cluster).cancel, "purge": (*cluster).purge, "seek": (*cluster).seek}
	onOneAndThree(t, func(c *cluster) {
		c.createTopic("letters", "")
		jobs := map[string]int{"flood": 40, "cancel": 1, "purge": 1, "seek": 1}
		for q, n := range jobs {
			c.createQueue(q, `"retainUnsettled":true`)
			c.ok("PATCH /v1/groups/"+q+"/config", `{"deadLetterTopic":"letters"}`)
			for range n {
				c.produceLarge(q)
			}
		}
		leader := int(*c.log("letters").Leader)
		for i := range c.Size() {
			if i != leader || c.Size() == 1 {
				c.Machine(i).SetFreeSpace(7 << 20)
			}
		}
		time.Sleep(5 * time.Second)
		for !c.lettersAreBlocked("flood") {
			c.kill("flood")
			time.Sleep(time.Second)
		}
		written := c.letters("flood") * largeBytes
		if written < allowance-2*largeBytes || written > allowance+2*largeBytes {
			c.t.Errorf("%d bytes of letters were written, want about %d", written, allowance)
		}
		receipt := c.receive("flood")
		c.api.Want(507, "POST /v1/transactions?queue=flood&"+receipt, `{"topic":"letters","value":1}`)
		c.ok("POST /v1/queues/flood/ack?"+receipt, "")

		for q, remedy := range remedies {
			c.kill(q)
			c.await("a blocked letter", func() bool { return c.lettersAreBlocked(q) })
			remedy(c, q)
			c.configure(q, keepsJobs)
		}
		for q := range remedies {
			c.awaitDeletion(q, 1)
			c.wantLetters(q, 0)
		}
		c.purge("flood")
		c.configure("flood", keepsJobs)
		c.await("writes to resume", func() bool { return c.produceLarge("letters") == http.StatusOK })
	})
}
