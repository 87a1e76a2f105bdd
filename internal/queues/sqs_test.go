//go:build integration

package queues_test

import (
	"context"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/queues"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// slowTopics lets other requests overtake the deletion of a topic.
type slowTopics struct {
	queues.SQSTopics
	overtake func()
}

func (s slowTopics) DeleteByID(ctx context.Context, name string, id uuid.UUID) error {
	s.overtake()
	return s.SQSTopics.DeleteByID(ctx, name, id)
}

func TestSlowSQSDeletionSparesANewQueue(t *testing.T) {
	f := start(t, 1)
	client := sqstest.Client{Endpoint: f.URL}
	call := func(operation string) *sqstest.Response {
		t.Helper()
		r := sqstest.Request{"QueueName": "q", "QueueUrl": "q", "MessageBody": "new", "WaitTimeSeconds": 20}
		response, err := client.Call(t.Context(), operation, r)
		f.must(err)
		return response
	}
	call("CreateQueue")
	recreate := func() {
		call("DeleteQueue")
		call("CreateQueue")
		call("SendMessage")
	}
	slow := f.Core.SQSQueues.(*queues.SQS).WithTopics(func(topics queues.SQSTopics) queues.SQSTopics {
		return slowTopics{topics, recreate}
	})
	f.must(slow.DeleteSQSQueue(t.Context(), core.Caller{}, "q"))
	if got := call("ReceiveMessage").Messages; len(got) != 1 {
		t.Errorf("the new queue has the messages %+v", got)
	}
}

func TestCoordinatorsSelectTheSourcesOfADeadLetterQueue(t *testing.T) {
	f := start(t, 1)
	for _, name := range []string{"a", "b"} {
		f.Create(name, 1)
		f.Do("PUT /v1/queues/"+name, `{"topics":["`+name+`"],"deadLetterTopic":"dead-`+name+`"}`, nil)
	}
	list, err := f.Core.SQSQueues.ListSQSQueues(t.Context(), core.Caller{}, "dead-b")
	if err != nil || len(list) != 1 || list[0].Name != "b" {
		t.Errorf("got %+v, %v; want only b", list, err)
	}
}
