//go:build cluster

package sqs

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

const noSuchQueue = "AWS.SimpleQueueService.NonExistentQueue"

// Clients reach the brokers through one address, so each of their requests can go to another one.
func TestEveryBrokerFollowsCreationAndDeletion(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{Size: 3})
	c.WaitWhole(t, time.Minute)
	call := func(broker int, operation string, request sqstest.Request) (*sqstest.Response, error) {
		client := sqstest.Client{Endpoint: c.Broker(broker%3).URL(harness.AdminPort, "")}
		request["QueueName"] = "jobs"
		request["QueueUrl"] = "jobs"
		for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
			response, err := client.Call(t.Context(), operation, request)
			if sqstest.CodeOf(err) != "ServiceUnavailable" || time.Now().After(deadline) {
				return response, err
			}
		}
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
