//go:build integration || cluster

package sqs

import (
	"fmt"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const noSuchQueue = "AWS.SimpleQueueService.NonExistentQueue"

// Clients reach the brokers through one address, so each of their requests can go to another one.
func TestEveryBrokerFollowsCreationAndDeletion(t *testing.T) {
	nodetest.Bubble(t, testCreationAndDeletion)
}

func testCreationAndDeletion(t *testing.T) {
	c := nodetest.StartCluster(t, 3)
	call := func(broker int, operation string, request sqstest.Request) (*sqstest.Response, error) {
		request["QueueName"] = "jobs"
		request["QueueUrl"] = "jobs"
		return c.API(t).At(c.URL(broker%3)).SQS(operation, request)
	}
	must := func(broker int, operation string, request sqstest.Request) *sqstest.Response {
		t.Helper()
		response, err := call(broker, operation, request)
		if err != nil {
			t.Fatalf("%s at broker %d: %v", operation, broker%3, err)
		}
		return response
	}

	for round := range 3 {
		var creators sync.WaitGroup
		for broker := range 3 {
			creators.Go(func() {
				if _, err := call(broker, "CreateQueue", sqstest.Request{}); err != nil {
					t.Errorf("CreateQueue at broker %d: %v", broker, err)
				}
			})
		}
		creators.Wait()
		body := fmt.Sprint("round ", round)
		must(round+1, "SendMessage", sqstest.Request{"MessageBody": body})
		messages := must(round+2, "ReceiveMessage", sqstest.Request{"WaitTimeSeconds": 20, "MaxNumberOfMessages": 10}).Messages
		if len(messages) != 1 || messages[0].Body != body {
			t.Fatalf("%s: received %+v", body, messages)
		}

		var pollers sync.WaitGroup
		for broker := range 3 {
			pollers.Go(func() {
				var err error
				for err == nil {
					_, err = call(broker, "ReceiveMessage", sqstest.Request{"WaitTimeSeconds": 20})
				}
				if sqstest.CodeOf(err) != noSuchQueue {
					t.Errorf("a poll at broker %d ended with %v", broker, err)
				}
			})
		}
		must(round, "DeleteQueue", sqstest.Request{})
		pollers.Wait()
		for broker := range 3 {
			if _, err := call(broker, "GetQueueUrl", sqstest.Request{}); sqstest.CodeOf(err) != noSuchQueue {
				t.Fatalf("%s: after the deletion, GetQueueUrl at broker %d gets %v", body, broker, err)
			}
		}
	}
}
