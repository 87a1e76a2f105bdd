//go:build integration

package client

import (
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// sqsSteps all name the queue "s", unless they name another.
var sqsSteps = []step{
	{op: "CreateQueue", waits: announces},
	{op: "GetQueueUrl"},
	{op: "SetQueueAttributes", body: `{"Attributes":{"VisibilityTimeout":"600"}}`},
	{op: "TagQueue", body: `{"Tags":{"a":"b"}}`},
	{op: "ListQueueTags"},
	{op: "UntagQueue", body: `{"TagKeys":["a"]}`},
	{op: "ListQueues"},
	{op: "ListDeadLetterSourceQueues"},
	{op: "SendMessage", body: `{"MessageBody":"1"}`},
	{op: "SendMessageBatch", body: `{"Entries":[{"Id":"a","MessageBody":"2"},{"Id":"b","MessageBody":"3"}]}`},
	{op: "GetQueueAttributes", body: `{"AttributeNames":["All"]}`},
	{op: "ReceiveMessage", body: `{"WaitTimeSeconds":5}`, keep: "ReceiptHandle"},
	{op: "ChangeMessageVisibility", body: `{"ReceiptHandle":"$ReceiptHandle","VisibilityTimeout":60}`},
	{op: "DeleteMessage", body: `{"ReceiptHandle":"$ReceiptHandle"}`},
	{op: "ReceiveMessage", keep: "ReceiptHandle"},
	{op: "ChangeMessageVisibilityBatch", body: `{"Entries":[{"Id":"a","ReceiptHandle":"$ReceiptHandle","VisibilityTimeout":60}]}`},
	{op: "DeleteMessageBatch", body: `{"Entries":[{"Id":"a","ReceiptHandle":"$ReceiptHandle"}]}`},
	{op: "PurgeQueue"},
	{op: "DeleteQueue", waits: announces},

	{op: "CreateQueue", body: `{"QueueName":"s.fifo","Attributes":{"FifoQueue":"true"}}`, waits: announces},
	{op: "SendMessage", body: `{"QueueUrl":"s.fifo","MessageBody":"1","MessageGroupId":"g","MessageDeduplicationId":"1"}`},
	{op: "ReceiveMessage", body: `{"QueueUrl":"s.fifo"}`, keep: "ReceiptHandle"},
	{op: "DeleteMessage", body: `{"QueueUrl":"s.fifo","ReceiptHandle":"$ReceiptHandle"}`},
	{op: "ReceiveMessage", body: `{"QueueUrl":"s.fifo","ReceiveRequestAttemptId":"1"}`},

	{op: "CreateQueue", body: `{"QueueName":"t.fifo","Attributes":{"FifoQueue":"true","RedrivePolicy":"{\"deadLetterTargetArn\":\"arn:aws:sqs:r:0:s.fifo\"}"}}`, waits: announces},
	{op: "StartMessageMoveTask", body: `{"SourceArn":"arn:aws:sqs:r:0:s.fifo"}`},
	{op: "ListMessageMoveTasks", body: `{"SourceArn":"arn:aws:sqs:r:0:s.fifo"}`},
}

func (r *slowPeerRun) runSQS() {
	r.run(sqsSteps, func(op, body string) (string, error) {
		request := sqstest.Request{"QueueName": "s", "QueueUrl": "s"}
		noError(r.t, json.Unmarshal([]byte(cmp.Or(body, "{}")), &request))
		response, err := r.api.SQS(op, request)
		if err != nil {
			return "", err
		}
		if len(response.Failed) > 0 {
			return "", fmt.Errorf("entries failed: %+v", response.Failed)
		}
		text, err := json.Marshal(response)
		return string(text), err
	})
}
