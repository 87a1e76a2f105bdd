//go:build integration

package sqs_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const (
	arnPrefix  = "arn:aws:sqs:us-east-1:000000000000:"
	noResource = "ResourceNotFoundException"
)

// awaitMove waits until the latest task of a queue has a status.
func (b *broker) awaitMove(source, status string) (task sqstest.MoveTask) {
	b.t.Helper()
	nodetest.Await(b.t, "a task that is "+status, func() bool {
		task = b.call("ListMessageMoveTasks", request{"SourceArn": arnPrefix + source}).Results[0]
		return task.Status == status
	})
	return task
}

func TestMoveTaskReturnsEachLetter(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testMoveTaskReturnsEachLetter)
}

func testMoveTaskReturnsEachLetter(t *testing.T, b *broker) {
	b.failMessages("first.fifo", "dead.fifo", "a1 a2 a3")
	b.failMessages("second.fifo", "dead.fifo", "a4")
	handle := b.call("StartMessageMoveTask", request{"SourceArn": arnPrefix + "dead.fifo"}).TaskHandle
	task := b.awaitMove("dead.fifo", "COMPLETED")
	if task.Moved != 4 || task.ToMove != 4 || task.TaskHandle != "" {
		t.Errorf("the task is %+v", task)
	}
	b.wantCounts("dead.fifo", "0 0 0")
	b.wantOpenLetters("first.fifo", 0)
	b.wantBodies("first.fifo", nil, "a1 a2 a3")
	moved := b.wantBodies("second.fifo", nil, "a4")[0].Attributes
	if moved["ApproximateReceiveCount"] != "1" || moved["MessageGroupId"] != "a" || moved["DeadLetterQueueSourceArn"] != "" {
		t.Errorf("a moved message has %v", moved)
	}
	b.fails(noResource, "CancelMessageMoveTask", request{"TaskHandle": handle})
}

func TestMoveTaskStopsAtARejectedFIFOMessage(t *testing.T) {
	b := startBroker(t)
	b.failMessages("jobs.fifo", "dead.fifo", "a1 "+strings.Repeat("a", 3000)+" a3")
	b.Do("PATCH /v1/topics/jobs.fifo", `{"config":{"maxRecordBytes":2048}}`, nil)
	b.call("StartMessageMoveTask", request{"SourceArn": arnPrefix + "dead.fifo"})
	b.awaitMove("dead.fifo", "FAILED")
	b.wantBodies("jobs.fifo", nil, "a1")
	b.wantCounts("dead.fifo", "2 0 0")
}

// drain deletes the messages of a queue, and returns their bodies in the order of delivery.
func (b *broker) drain(queue string) (bodies []string) {
	b.t.Helper()
	for b.attributes(queue)["ApproximateNumberOfMessages"] != "0" {
		messages := b.receive(queue, request{"VisibilityTimeout": 600})
		for _, m := range messages {
			bodies = append(bodies, m.Body)
		}
		b.delete(queue, messages...)
	}
	return bodies
}

func (b *broker) wantDrained(queue, want string) {
	b.t.Helper()
	if got := strings.Join(b.drain(queue), " "); got != want {
		b.t.Errorf("%s had %.300q, want %.300q", queue, got, want)
	}
}

// sendDirectly sends messages that are no dead letters, in the group a.
func (b *broker) sendDirectly(queue string, count int) {
	b.t.Helper()
	for i := range count {
		b.sendBatch(queue, fmt.Sprint("a-direct-", i))
	}
}

func TestMoveTaskPassesDirectMessages(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	large := strings.Repeat("a", 100<<10) // a list of jobs omits it
	for _, suffix := range []string{"", ".fifo"} {
		for _, direct := range []int{1, 12} {
			for _, rate := range []int{5, 500} {
				t.Run(fmt.Sprintf("dead%s,direct=%d,rate=%d", suffix, direct, rate), func(t *testing.T) {
					b := startBroker(t)
					jobs, dead := "jobs"+suffix, "dead"+suffix
					b.failMessages(jobs, dead, "a1")
					b.sendDirectly(dead, direct)
					b.failMessages("other"+suffix, dead, large)
					b.sendBatch(jobs, "a2 a3")
					b.setVisibility(jobs, 0, b.wantBodies(jobs, request{"VisibilityTimeout": 600}, "a2 a3")...)
					b.awaitLetters(jobs)

					b.call("StartMessageMoveTask", request{"SourceArn": arnPrefix + dead, "MaxNumberOfMessagesPerSecond": rate})
					task := b.awaitMove(dead, "FAILED")
					if task.Moved != 4 || task.FailureReason != "CouldNotDetermineMessageSource" {
						t.Errorf("the task is %+v", task)
					}
					b.wantCounts(dead, fmt.Sprint(direct, " 0 0"))
					b.wantOpenLetters(jobs, 0)
					b.wantDrained("other"+suffix, large)
					moved := b.drain(jobs)
					if suffix == "" {
						slices.Sort(moved)
					}
					if !slices.Equal(moved, []string{"a1", "a2", "a3"}) {
						t.Errorf("moved %v", moved)
					}
				})
			}
		}
	}
}

func TestMoveTaskPassesDirectMessagesInEachPartition(t *testing.T) {
	integration.Test(t)
	b := startBroker(t)
	b.Create("dead.fifo", 3)
	b.createQueue("dead.fifo", fifo)
	b.sendBatch("dead.fifo", "a-direct b-direct c-direct d-direct e-direct f-direct")
	b.failMessages("jobs.fifo", "dead.fifo", "a1 b1 c1 d1 e1 f1")
	b.call("StartMessageMoveTask", request{"SourceArn": arnPrefix + "dead.fifo", "MaxNumberOfMessagesPerSecond": 5})
	b.failMessages("later.fifo", "dead.fifo", "a2 b2 c2 d2 e2 f2")
	if task := b.awaitMove("dead.fifo", "FAILED"); task.Moved != 6 {
		t.Errorf("the task is %+v", task)
	}
	b.wantCounts("jobs.fifo", "6 0 0")
	b.wantCounts("dead.fifo", "12 0 0")
}

func TestMoveTaskPassesLettersOfADeletedQueue(t *testing.T) {
	b := startBroker(t)
	b.failMessages("deleted.fifo", "dead.fifo", "a0 a1 a2 a3 a4 a5 a6 a7 a8 a9")
	b.failMessages("jobs.fifo", "dead.fifo", "a10 a11")
	b.call("DeleteQueue", request{"QueueUrl": "deleted.fifo"})
	b.call("StartMessageMoveTask", request{"SourceArn": arnPrefix + "dead.fifo"})
	if task := b.awaitMove("dead.fifo", "FAILED"); task.Moved != 2 || task.FailureReason != noQueue {
		t.Errorf("the task is %+v", task)
	}
	b.wantDrained("jobs.fifo", "a10 a11")
	b.wantCounts("dead.fifo", "10 0 0")
}

func TestFailedMoveTaskLosesNothing(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testFailedMoveTaskLosesNothing)
}

func testFailedMoveTaskLosesNothing(t *testing.T, b *broker) {
	b.createQueue("dead", nil)
	b.createQueue("other.fifo", fifo)
	b.createQueue("jobs", attributes{"RedrivePolicy": redriveTo("dead", "1")})
	const start, dead = "StartMessageMoveTask", arnPrefix + "dead"
	b.fails(invalidValue, start, request{"SourceArn": "dead"})
	b.fails(invalidValue, start, request{"SourceArn": arnPrefix + "jobs"})
	b.fails(invalidValue, start, request{"SourceArn": dead, "MaxNumberOfMessagesPerSecond": 501})
	b.fails(invalidValue, start, request{"SourceArn": dead, "DestinationArn": arnPrefix + "other.fifo"})
	b.fails(noResource, start, request{"SourceArn": dead, "DestinationArn": arnPrefix + "absent"})
	b.fails(invalidValue, "CancelMessageMoveTask", request{"TaskHandle": "garbage"})

	b.send("dead", "direct")
	b.call(start, request{"SourceArn": dead})
	if task := b.awaitMove("dead", "FAILED"); task.FailureReason != "CouldNotDetermineMessageSource" {
		t.Errorf("the task is %+v", task)
	}
	b.wantCounts("dead", "1 0 0")
	b.call(start, request{"SourceArn": dead, "DestinationArn": arnPrefix + "jobs"})
	b.wantBodies("jobs", nil, "direct")
	if tasks := b.call("ListMessageMoveTasks", request{"SourceArn": dead, "MaxResults": 10}).Results; len(tasks) != 2 {
		t.Errorf("the tasks are %+v", tasks)
	}
}
