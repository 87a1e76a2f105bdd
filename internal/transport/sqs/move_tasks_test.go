package sqs_test

import (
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
