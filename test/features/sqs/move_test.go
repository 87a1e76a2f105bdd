//go:build integration || cluster

package sqs

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const (
	deadName = "dead.fifo"
	deadARN  = "arn:aws:sqs:us-east-1:000000000000:" + deadName

	letterGroups, lettersPerGroup = 3, 30
	letters                       = letterGroups * lettersPerGroup
)

func (q *fifoQueue) mustCall(operation string, request sqstest.Request) *sqstest.Response {
	q.t.Helper()
	response, err := q.call(operation, request)
	q.must(err)
	return response
}

func (q *fifoQueue) hasVisible(queue string, n int64) bool {
	r := q.mustCall("GetQueueAttributes", sqstest.Request{"QueueUrl": queue, "AttributeNames": []string{"All"}})
	return r.Attributes["ApproximateNumberOfMessages"] == fmt.Sprint(n)
}

func (q *fifoQueue) failBatch() {
	q.mustCall("ReceiveMessage", sqstest.Request{"MaxNumberOfMessages": 10, "VisibilityTimeout": 0, "WaitTimeSeconds": 1})
}

func (q *fifoQueue) latestTask() sqstest.MoveTask {
	time.Sleep(200 * time.Millisecond) // the callers poll
	return q.mustCall("ListMessageMoveTasks", sqstest.Request{"SourceArn": deadARN}).Results[0]
}

// createRedriven creates the queue and its dead-letter queue.
func createRedriven(t *testing.T, c *nodetest.Cluster, maxReceiveCount int) *fifoQueue {
	q := createFIFO(t, c.API(t), c.AwaitReady)
	q.mustCall("CreateQueue", sqstest.Request{"QueueName": deadName, "Attributes": map[string]string{"FifoQueue": "true"}})
	q.mustCall("SetQueueAttributes", sqstest.Request{"Attributes": map[string]string{
		"RedrivePolicy":          fmt.Sprintf(`{"deadLetterTargetArn":%q,"maxReceiveCount":%d}`, deadARN, maxReceiveCount),
		"MessageRetentionPeriod": "3600",
	}})
	return q
}

// failNumbered lets the numbered messages fail. The dead-letter queue has that many other messages.
func (q *fifoQueue) failNumbered(others int64) {
	for n := range letters {
		_, err := q.sendNumbered(n%letterGroups, n/letterGroups)
		q.must(err)
	}
	nodetest.AwaitWithin(q.t, fifoPatience, "the dead letters", func() bool {
		q.failBatch()
		return q.hasVisible(deadName, letters+others)
	})
}

// startMove lets the numbered messages fail, and starts a task that moves them back.
func startMove(t *testing.T, c *nodetest.Cluster, perSecond int) (_ *fifoQueue, handle string) {
	q := createRedriven(t, c, 1)
	q.failNumbered(0)
	request := sqstest.Request{"SourceArn": deadARN, "MaxNumberOfMessagesPerSecond": perSecond}
	return q, q.mustCall("StartMessageMoveTask", request).TaskHandle
}

func (q *fifoQueue) killEachBrokerDuringMove(c *nodetest.Cluster, size int) {
	for broker := range size {
		before := q.latestTask().Moved
		nodetest.AwaitWithin(q.t, fifoPatience, "progress", func() bool { return q.latestTask().Moved > before })
		c.Kill(broker)
		time.Sleep(3 * time.Second)
		c.Start(broker)
		c.AwaitReady()
	}
}

func TestMoveTaskSurvivesTheLossOfEachBroker(t *testing.T) {
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := nodetest.StartCluster(t, size)
				q, _ := startMove(t, c, 2)
				q.killEachBrokerDuringMove(c, size)
				nodetest.AwaitWithin(t, 2*fifoPatience, "its completion", func() bool { return q.latestTask().Status == "COMPLETED" })
				q.must(q.consume(t.Context(), letters, fifoPatience))
				q.checkDelivered(letterGroups, lettersPerGroup, 2*letters)
			})
		})
	}
}

// sendDirectly puts messages that are no letters at the head of each group of the dead-letter queue.
func (q *fifoQueue) sendDirectly(perGroup int) (sent int64) {
	for n := range letterGroups * perGroup {
		q.mustCall("SendMessage", sqstest.Request{
			"QueueUrl": deadName, "MessageBody": "direct", "MessageGroupId": fmt.Sprint(n % letterGroups), "MessageDeduplicationId": fmt.Sprint(n),
		})
		sent++
	}
	return sent
}

func TestMoveTaskWaitsForLettersInFlight(t *testing.T) {
	for direct, wantStatus := range []string{"COMPLETED", "FAILED"} {
		t.Run(wantStatus, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				q := createRedriven(t, nodetest.StartCluster(t, 1), 1)
				others := q.sendDirectly(direct)
				q.failNumbered(others)
				look := sqstest.Request{"QueueUrl": deadName, "MaxNumberOfMessages": 5, "VisibilityTimeout": 90, "WaitTimeSeconds": 20}
				q.mustCall("ReceiveMessage", look)
				q.mustCall("StartMessageMoveTask", sqstest.Request{"SourceArn": deadARN})

				time.Sleep(time.Minute)
				task := q.latestTask()
				if task.Status != "RUNNING" || task.Moved != letters-lettersPerGroup || task.ToMove != letters+others {
					t.Errorf("while one group is in flight, the task is %+v", task)
				}
				nodetest.AwaitWithin(t, fifoPatience, "its end", func() bool { return q.latestTask().Status != "RUNNING" })
				task = q.latestTask()
				if task.Status != wantStatus || task.Moved != letters || !q.hasVisible(deadName, others) {
					t.Errorf("the task has ended as %+v", task)
				}
				q.must(q.consume(t.Context(), letters, fifoPatience))
				q.checkDelivered(letterGroups, lettersPerGroup, 2*letters)
			})
		})
	}
}

func TestMoveTaskPassesDirectMessagesAcrossFailovers(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		q := createRedriven(t, c, 1)
		others := q.sendDirectly(12) // more than a batch
		q.failNumbered(others)
		q.mustCall("StartMessageMoveTask", sqstest.Request{"SourceArn": deadARN, "MaxNumberOfMessagesPerSecond": 2})
		q.killEachBrokerDuringMove(c, 3)
		nodetest.AwaitWithin(t, 2*fifoPatience, "its end", func() bool { return q.latestTask().Status != "RUNNING" })
		if task := q.latestTask(); task.FailureReason != "CouldNotDetermineMessageSource" || !q.hasVisible(deadName, others) {
			t.Errorf("the task has ended as %+v", task)
		}
		q.must(q.consume(t.Context(), letters, fifoPatience))
		q.checkDelivered(letterGroups, lettersPerGroup, 2*letters)
	})
}

func TestMoveTaskLeavesMessagesThatFailAgain(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		q, _ := startMove(t, nodetest.StartCluster(t, 1), 10)
		nodetest.AwaitWithin(t, fifoPatience, "its completion", func() bool {
			q.failBatch()
			return q.latestTask().Status == "COMPLETED" && q.hasVisible(deadName, letters)
		})
		if end := q.partition().End; end != 2*letters {
			t.Errorf("%d of %d messages were moved", end-letters, letters)
		}
	})
}

func TestCanceledMoveTaskStops(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		q, handle := startMove(t, nodetest.StartCluster(t, 1), 5)
		_, err := q.call("StartMessageMoveTask", sqstest.Request{"SourceArn": deadARN})
		if sqstest.CodeOf(err) != "InvalidParameterValue" {
			t.Errorf("a second task got %v", err)
		}
		time.Sleep(5 * time.Second)
		q.mustCall("CancelMessageMoveTask", sqstest.Request{"TaskHandle": handle})
		time.Sleep(5 * time.Second)
		task := q.latestTask()
		if task.Status != "CANCELLED" || task.Moved < 20 || task.Moved > 30 {
			t.Errorf("after five seconds at five messages each, the task is %+v", task)
		}
		if !q.hasVisible(fifoName, task.Moved) || !q.hasVisible(deadName, letters-task.Moved) {
			t.Errorf("the queues' counts differ from those of %+v", task)
		}
	})
}

func TestRepeatedReceiveSurvivesAFailover(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		q := createFIFO(t, c.API(t), c.AwaitReady)
		for n := range 12 {
			_, err := q.sendNumbered(0, n)
			q.must(err)
		}
		request := sqstest.Request{"MaxNumberOfMessages": 10, "VisibilityTimeout": 600, "WaitTimeSeconds": 5, "ReceiveRequestAttemptId": "a"}
		first := q.mustCall("ReceiveMessage", request).Messages
		c.Kill(int(*q.partition().Leader))
		for range c.Running() {
			again := q.mustCall("ReceiveMessage", request).Messages
			if len(first) != 10 || !reflect.DeepEqual(again, first) {
				t.Fatalf("received %+v, and then %+v", first, again)
			}
		}
	})
}
