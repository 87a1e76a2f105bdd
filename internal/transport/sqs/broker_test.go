//go:build integration

package sqs_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

type (
	request    = sqstest.Request
	attributes = map[string]string
)

const (
	noQueue      = "AWS.SimpleQueueService.NonExistentQueue"
	invalidValue = "InvalidParameterValue"
)

// broker is a real broker with an SQS client. Its methods fail the test on an unexpected response.
type broker struct {
	*nodetest.Broker
	t      *testing.T
	client sqstest.Client
}

func startBroker(t *testing.T, flags ...string) *broker {
	t.Parallel()
	b := nodetest.Start(t, flags...)
	return &broker{Broker: b, t: t, client: sqstest.Client{Endpoint: b.URL}}
}

// inBothProtocols runs a scenario with a JSON client and with a query client, each on a broker of its own.
func inBothProtocols(t *testing.T, scenario func(*testing.T, *broker), flags ...string) {
	t.Parallel()
	for _, protocol := range []string{"json", "query"} {
		t.Run(protocol, func(t *testing.T) {
			b := startBroker(t, flags...)
			b.client.Query = protocol == "query"
			scenario(t, b)
		})
	}
}

func (b *broker) call(operation string, r request) *sqstest.Response {
	b.t.Helper()
	response, err := b.client.Call(b.t.Context(), operation, r)
	if err != nil {
		b.t.Fatalf("%s %.300v: %v", operation, r, err)
	}
	return response
}

// fails checks that a call gets an error with the given code.
func (b *broker) fails(code, operation string, r request) {
	b.t.Helper()
	_, err := b.client.Call(b.t.Context(), operation, r)
	if sqstest.CodeOf(err) != code {
		b.t.Errorf("%s %.100v: got %v, want %s", operation, r, err, code)
	}
}

func (b *broker) createQueue(name string, a attributes) string {
	b.t.Helper()
	return b.call("CreateQueue", request{"QueueName": name, "Attributes": a}).QueueURL
}

func (b *broker) send(queue, body string) (id string) {
	b.t.Helper()
	return b.call("SendMessage", request{"QueueUrl": queue, "MessageBody": body}).MessageID
}

// receive waits for messages, and asks for all of their attributes unless options say otherwise.
func (b *broker) receive(queue string, options request) []sqstest.Message {
	b.t.Helper()
	r := request{
		"QueueUrl": queue, "WaitTimeSeconds": 20, "MaxNumberOfMessages": 10,
		"MessageSystemAttributeNames": []string{"All"}, "MessageAttributeNames": []string{"All"},
	}
	maps.Copy(r, options)
	return b.call("ReceiveMessage", r).Messages
}

func (b *broker) receiveOne(queue string, options request) sqstest.Message {
	b.t.Helper()
	messages := b.receive(queue, options)
	if len(messages) != 1 {
		b.t.Fatalf("received %+v from %s, want one message", messages, queue)
	}
	return messages[0]
}

// wantBodies receives once, and checks the bodies, given as in "a b". For none it does not wait.
func (b *broker) wantBodies(queue string, options request, want string) []sqstest.Message {
	b.t.Helper()
	r := request{}
	maps.Copy(r, options)
	if want == "" {
		r["WaitTimeSeconds"] = 0
	}
	messages := b.receive(queue, r)
	var bodies []string
	for _, m := range messages {
		bodies = append(bodies, m.Body)
	}
	if got := strings.Join(bodies, " "); got != want {
		b.t.Fatalf("received %q from %s, want %q", got, queue, want)
	}
	return messages
}

func (b *broker) delete(queue string, messages ...sqstest.Message) {
	b.t.Helper()
	for _, m := range messages {
		b.call("DeleteMessage", request{"QueueUrl": queue, "ReceiptHandle": m.ReceiptHandle})
	}
}

func (b *broker) setVisibility(queue string, seconds int, messages ...sqstest.Message) {
	b.t.Helper()
	for _, m := range messages {
		b.call("ChangeMessageVisibility", request{"QueueUrl": queue, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": seconds})
	}
}

func (b *broker) set(queue, attribute, value string) {
	b.t.Helper()
	b.call("SetQueueAttributes", request{"QueueUrl": queue, "Attributes": attributes{attribute: value}})
}

func (b *broker) attributes(queue string) attributes {
	b.t.Helper()
	return b.call("GetQueueAttributes", request{"QueueUrl": queue, "AttributeNames": []string{"All"}}).Attributes
}

// wantCounts checks the visible, in-flight and delayed messages, given as in "1 0 2".
func (b *broker) wantCounts(queue, want string) {
	b.t.Helper()
	const prefix = "ApproximateNumberOfMessages"
	a := b.attributes(queue)
	if got := a[prefix] + " " + a[prefix+"NotVisible"] + " " + a[prefix+"Delayed"]; got != want {
		b.t.Errorf("%s has the counts %s, want %s", queue, got, want)
	}
}

func (b *broker) hasTopic(name string) bool {
	b.t.Helper()
	var list struct{ Topics []struct{ Name string } }
	b.Do("GET /v1/topics", "", &list)
	for _, topic := range list.Topics {
		if topic.Name == name {
			return true
		}
	}
	return false
}

func redriveTo(queue, maxReceiveCount string) string {
	return `{"deadLetterTargetArn":"arn:aws:sqs:eu-west-1:123456789012:` + queue + `","maxReceiveCount":` + maxReceiveCount + `}`
}
