//go:build integration

package sqs_test

import (
	"fmt"
	"strings"
	"testing"
)

// Applications and other projects' test suites match on these codes and messages of Amazon SQS.
func TestErrorsHaveTheWordingOfSQS(t *testing.T) { inBothProtocols(t, testErrorsHaveTheWordingOfSQS) }

func testErrorsHaveTheWordingOfSQS(t *testing.T, b *broker) {
	b.createQueue("q", nil)
	b.createQueue("q.fifo", attributes{"FifoQueue": "true"})
	b.send("q", "deleted")
	receipt := b.receiveOne("q", nil).ReceiptHandle
	b.call("DeleteMessage", request{"QueueUrl": "q", "ReceiptHandle": receipt})
	tags := attributes{}
	for i := range 51 {
		tags[fmt.Sprint("tag", i)] = "value"
	}

	const badName = "InvalidParameterValue: Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length"
	for _, c := range []struct {
		operation string
		request   request
		want      string // the end of the error
	}{
		{"CreateQueue", request{"QueueName": ""}, badName},
		{"CreateQueue", request{"QueueName": "a/b"}, badName},
		{"TagQueue", request{"QueueUrl": "q", "Tags": tags}, "InvalidParameterValue: Too many tags added for queue q."},
		{"UntagQueue", request{"QueueUrl": "q"}, "InvalidParameterValue: Tag keys must be between 1 and 128 characters in length."},
		{
			"SetQueueAttributes", request{"QueueUrl": "q", "Attributes": attributes{"FifoQueue": "true"}},
			"InvalidAttributeName: Unknown Attribute FifoQueue.",
		},
		{
			"SendMessage", request{"QueueUrl": "q.fifo", "MessageBody": "m", "MessageGroupId": "g", "MessageDeduplicationId": "d", "DelaySeconds": 5},
			"Reason: The request include parameter that is not valid for this queue type.",
		},
		{
			"ChangeMessageVisibility", request{"QueueUrl": "q", "ReceiptHandle": receipt, "VisibilityTimeout": 5},
			"Reason: Message does not exist or is not available for visibility timeout change.",
		},
	} {
		_, err := b.client.Call(t.Context(), c.operation, c.request)
		if err == nil || !strings.HasSuffix(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %s", c.operation, err, c.want)
		}
	}
}

// Celery's option fetch_message_attributes sends this spelling.
func TestALLSelectsEveryAttribute(t *testing.T) { inBothProtocols(t, testALLSelectsEveryAttribute) }

func testALLSelectsEveryAttribute(t *testing.T, b *broker) {
	b.createQueue("q", nil)
	color := request{"color": request{"DataType": "String", "StringValue": "red"}}
	b.call("SendMessage", request{"QueueUrl": "q", "MessageBody": "m", "MessageAttributes": color})
	all := []string{"ALL"}
	m := b.receiveOne("q", request{"MessageSystemAttributeNames": all, "MessageAttributeNames": all})
	if m.Attributes["ApproximateReceiveCount"] != "1" || m.MessageAttributes["color"].StringValue != "red" {
		t.Errorf("received %+v", m)
	}
}
