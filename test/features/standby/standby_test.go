//go:build integration

package standby

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

func onOneAndThree(t *testing.T, test func(t *testing.T, primary site)) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint("brokers=", size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) { test(t, startPrimary(t, size)) })
		})
	}
}

func TestFailoverResumesTheJobs(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, primary site) {
		primary.createTopic("jobs", 3)
		primary.createTopic("dlq.q", 1)
		primary.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"],"ordering":"key","lease":"1h"}`)
		standby := primary.startStandby(true)
		for _, value := range []string{"acked", "canceled", "dead", "postponed", "running", "running"} {
			primary.enqueue(value, "")
		}
		for _, j := range primary.receive() {
			switch j.Value {
			case "acked":
				primary.Want(204, "POST /v1/queues/q/ack?receipt="+j.Receipt, "")
			case "canceled":
				primary.Want(200, "POST /v1/queues/q/jobs/"+j.ID+"/cancel?force=true", "")
			case "dead":
				primary.Want(204, "POST /v1/queues/q/nack?dead=true&receipt="+j.Receipt, "")
			case "postponed":
				primary.Want(204, "POST /v1/queues/q/nack?delay=1h&receipt="+j.Receipt, "")
			}
		}
		standby.awaitCopy()
		standby.expect(503, "POST /v1/queues/q/receive?topic=jobs", "", "standby of link main")
		asked := time.Now()
		standby.expect(503, "GET /v1/queues/q/jobs/jobs:0:0", "", "standby of link main")
		if took := time.Since(asked); took > time.Second {
			t.Errorf("the standby took %s to reject a request for a job", took)
		}

		// The delay of a job that no queue has examined counts from its arrival, not from its timestamp.
		primary.enqueue("new", "")
		backdated := fmt.Sprintf(`{"value":"delayed","timestamp":%d}`, time.Now().Add(-2*time.Hour).UnixMilli())
		primary.createTopic("reminders", 1)
		primary.Want(200, "POST /v1/topic/reminders/messages?delay=1h", backdated, "Content-Type", "application/vnd.skein.records+json")
		standby.awaitCopy()
		primary.kill()
		standby.restart()
		standby.open("failover", "{}")

		standby.work("new", "running")
		standby.work("running") // it has waited for its key
		standby.Want(204, "POST /v1/queues/reminding/receive?topic=reminders&wait=1s", "")
		standby.expect(200, "GET /v1/queues/reminding", "", `"delayed":1`)
		standby.expect(200, "POST /v1/queues/q/dead-letters/retry?all=true", "", `"retried":1`)
		standby.enqueue("later", "")
		standby.work("dead", "later")
		q := standby.queue("q")
		if q.Acked != 6 || q.Canceled != 1 || q.Delayed != 1 || q.Backlog != 0 || q.Lost != 0 {
			t.Errorf("the counts are %+v", q.QueueCounts)
		}
	})
}

func TestEachTickFiresOnOneSide(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, primary site) {
		primary.createTopic("ticks", 1)
		primary.Want(201, "PUT /v1/schedules/s", `{"topic":"ticks","value":1,"every":"1s"}`)
		standby := primary.startStandby(true)
		standby.awaitCopy()
		standby.Want(200, "POST /v1/links/main/sync", "")
		time.Sleep(2500 * time.Millisecond) // the records overtake the copy of the schedule
		waiting := nodetest.Decode[topology.Schedule](t, standby.Want(200, "GET /v1/schedules/s", ""))
		if waiting.Error != "" {
			t.Errorf("the standby's schedule is failing: %s", waiting.Error)
		}
		standby.expect(200, "GET /v1/schedules/s", "", `"standbyOf":"main"`)
		standby.expect(200, "GET /v1/schedules", "", `"standbyOf":"main"`)
		primary.kill()
		standby.open("failover", "{}")
		opened := time.Now()
		time.Sleep(4 * time.Second)
		active := nodetest.Decode[topology.Schedule](t, standby.Want(200, "GET /v1/schedules/s", ""))
		if active.StandbyOf != "" {
			t.Errorf("after the failover, the schedule is a standby of %s", active.StandbyOf)
		}

		records := standby.Want(200, "GET /v1/topic/ticks/partitions/0/records?offset=0", "").Body
		var ticks []time.Time
		for _, match := range regexp.MustCompile(`skein-scheduled-at","([^"]+)`).FindAllStringSubmatch(records, -1) {
			tick, err := time.Parse(time.RFC3339Nano, match[1])
			if err != nil {
				t.Fatal(err)
			}
			ticks = append(ticks, tick)
		}
		if !slices.ContainsFunc(ticks, opened.Before) || !slices.ContainsFunc(ticks, opened.After) {
			t.Fatalf("want ticks before and after %v in %s", opened, records)
		}
		for i := 1; i < len(ticks); i++ {
			if ticks[i].Sub(ticks[i-1]) != time.Second {
				t.Fatalf("a tick is repeated or missing: %v", ticks)
			}
		}
	})
}

func TestPromotionRepeatsNothing(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(t *testing.T, primary site) {
		const promote, atOnce = "POST /v1/links/main/promote", `{"quiet":"0s"}`
		primary.createTopic("jobs", 3)
		primary.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"],"lease":"1h"}`)
		primary.Want(201, "PUT /v1/schedules/s", `{"topic":"jobs","value":1,"every":"1d"}`)
		primary.enqueue("last", "")
		last := primary.receive()[0]
		primary.enqueue("next", "")
		standby := primary.startStandby(true)
		standby.awaitCopy()

		standby.expect(200, promote, atOnce, "schedule s would fire in both clusters")
		primary.Want(200, "PATCH /v1/schedules/s", `{"paused":true}`)
		standby.expect(200, promote, atOnce, "stop the workers there")
		primary.Want(204, "POST /v1/queues/q/ack?receipt="+last.Receipt, "")
		standby.open("promote", atOnce)
		standby.work("next")

		// The source no longer decides.
		primary.Want(204, "DELETE /v1/queues/q", "")
		standby.Want(200, "PATCH /v1/schedules/s", `{"paused":false}`)
		standby.Want(200, "POST /v1/links/main/sync", "")
		standby.expect(200, "GET /v1/schedules/s", "", `"paused":false`)
		standby.expect(200, "GET /v1/queues/q", "", `"acked":2`)
	})
}

func TestDefinitionsFollowTheSource(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		const sync = "POST /v1/links/main/sync"
		primary := startPrimary(t, 1)
		primary.createTopic("jobs", 1)
		for _, name := range []string{"q", "deleted", "taken"} {
			primary.Want(201, "PUT /v1/queues/"+name, `{"from":"earliest","topics":["jobs"]}`)
			primary.Want(201, "PUT /v1/schedules/"+name, `{"topic":"jobs","value":1,"every":"1d"}`)
		}
		primary.enqueue("first", "")
		primary.work("first")

		// Without the setting, a mirror serves queues of its own.
		standby := primary.startStandby(false)
		standby.expect(200, sync, "", "schedules are not copied")
		standby.expect(200, sync, "", "queue deleted, q, taken: progress and settings are not copied")
		standby.expect(200, "POST /v1/queues/q/receive?topic=jobs&wait=10s", "", "first")
		standby.createTopic("local", 1)
		standby.Want(201, "PUT /v1/queues/taken", `{"topics":["local"]}`)
		standby.Want(201, "PUT /v1/schedules/taken", `{"topic":"local","value":1,"every":"1d"}`)

		standby.restart(primary.linksFlag(true))
		standby.expect(200, sync, "", "a queue of this name reads topic local here")
		standby.expect(200, sync, "", "a schedule of this name writes to topic local here")
		standby.expect(200, "GET /v1/queues/taken", "", `"topics":["local"]`)
		standby.Want(204, "DELETE /v1/queues/taken", "")
		standby.Want(204, "DELETE /v1/schedules/taken", "")
		standby.awaitCopy()
		standby.expect(200, "GET /v1/queues/q", "", `"acked":1`)
		standby.Want(200, "GET /v1/queues/deleted", "")

		standby.Want(204, "DELETE /v1/queues/q", "")
		standby.Want(200, sync, "")
		standby.expect(200, "GET /v1/queues/q", "", `"acked":1`)

		primary.Want(204, "DELETE /v1/queues/deleted", "")
		primary.Want(204, "DELETE /v1/schedules/deleted", "")
		primary.Want(200, "PATCH /v1/queues/taken", `{"maxDeliveries":17}`)
		primary.Want(204, "DELETE /v1/queues/q", "")
		primary.Want(201, "PUT /v1/queues/q", `{"topics":["jobs"],"ordering":"key","from":"latest"}`)
		primary.enqueue("second", "")
		standby.awaitCopy()
		standby.Want(404, "GET /v1/queues/deleted", "")
		standby.Want(404, "GET /v1/schedules/deleted", "")
		standby.expect(200, "GET /v1/queues/taken", "", `"maxDeliveries":17`)

		standby.open("failover", "{}")
		standby.work("second")
	})
}

func TestFIFOQueueFailsOver(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		call := func(s site, operation string, request sqstest.Request) *sqstest.Response {
			t.Helper()
			response, err := s.SQS(operation, request)
			if err != nil {
				t.Fatalf("%s: %v", operation, err)
			}
			return response
		}
		const queue = "orders.fifo"
		primary := startPrimary(t, 1)
		call(primary, "CreateQueue", sqstest.Request{"QueueName": queue, "Attributes": map[string]string{"FifoQueue": "true"}})
		for _, body := range []string{"a", "b"} {
			call(primary, "SendMessage", sqstest.Request{"QueueUrl": queue, "MessageBody": body, "MessageGroupId": "g", "MessageDeduplicationId": body})
		}
		first := call(primary, "ReceiveMessage", sqstest.Request{"QueueUrl": queue}).Messages[0]
		call(primary, "DeleteMessage", sqstest.Request{"QueueUrl": queue, "ReceiptHandle": first.ReceiptHandle})
		standby := primary.startStandby(true)
		standby.awaitCopy()
		primary.kill()
		standby.open("failover", "{}")

		left := call(standby, "ReceiveMessage", sqstest.Request{"QueueUrl": queue, "MaxNumberOfMessages": 10}).Messages
		if len(left) != 1 || left[0].Body != "b" {
			t.Errorf("received %+v", left)
		}
		call(standby, "DeleteQueue", sqstest.Request{"QueueUrl": queue})
		standby.Want(404, "GET /v1/topics/"+queue, "")
	})
}
