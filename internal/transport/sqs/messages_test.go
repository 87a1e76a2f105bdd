//go:build integration

package sqs_test

import (
	"fmt"
	"net/http"
	"reflect"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

type messageAttributes = map[string]sqstest.Attribute

func TestMessagesArriveAsSent(t *testing.T) { inBothProtocols(t, testMessagesArriveAsSent) }

func testMessagesArriveAsSent(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	const body = " ]]></Body>&amp;%2B+\t\r\nline\n\"quoted\" \\ <ü> \U0001F600 \uFFFD"
	given := messageAttributes{
		"größe":        {DataType: "String", StringValue: "a"},
		"size.bytes":   {DataType: "Number.int", StringValue: "-12"},
		"size.preview": {DataType: "Binary", BinaryValue: []byte{0, 255}},
	}
	sent := b.call("SendMessage", request{
		"QueueUrl": url, "MessageBody": body, "MessageAttributes": given, "MessageGroupId": "tenant",
		"MessageSystemAttributes": messageAttributes{"AWSTraceHeader": {DataType: "String", StringValue: "Root=1"}},
	})
	got := b.receiveOne(url, request{"VisibilityTimeout": 0})
	if got.Body != body || got.MessageID != sent.MessageID || !reflect.DeepEqual(got.MessageAttributes, given) {
		t.Errorf("sent %+v, received %+v", sent, got)
	}
	if got.MD5OfBody != sent.MD5OfMessageBody || got.MD5OfMessageAttributes != sent.MD5OfMessageAttributes {
		t.Errorf("the checksums differ: sent %+v, received %+v", sent, got)
	}
	for name, want := range map[string]string{"ApproximateReceiveCount": "1", "MessageGroupId": "tenant", "AWSTraceHeader": "Root=1"} {
		if got.Attributes[name] != want {
			t.Errorf("%s is %q, want %q", name, got.Attributes[name], want)
		}
	}

	// The timeout of 0 has left it visible.
	got = b.receiveOne(url, request{
		"WaitTimeSeconds": 0, "MessageAttributeNames": []string{"size.*"},
		"MessageSystemAttributeNames": nil, "AttributeNames": []string{"ApproximateReceiveCount"},
	})
	delete(given, "größe")
	if !reflect.DeepEqual(got.MessageAttributes, given) || !reflect.DeepEqual(got.Attributes, attributes{"ApproximateReceiveCount": "2"}) {
		t.Errorf("the second delivery is %+v", got)
	}
}

func TestLargestMessage(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testLargestMessage)
}

func testLargestMessage(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	body := strings.Repeat("<", 1<<20) // the client escapes each of them
	b.fails(invalidValue, "SendMessage", request{"QueueUrl": url, "MessageBody": body + "x"})
	b.send(url, body)
	if got := b.receiveOne(url, nil); got.Body != body {
		t.Errorf("received %d bytes", len(got.Body))
	}
}

func TestVisibilityAndDeadLetters(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testVisibilityAndDeadLetters)
}

func testVisibilityAndDeadLetters(t *testing.T, b *broker) {
	dead := b.createQueue("dead", nil)
	url := b.createQueue("jobs", attributes{"RedrivePolicy": redriveTo("dead", "2"), "VisibilityTimeout": "600"})
	id := b.send(url, "poison")
	visibility := func(m sqstest.Message, seconds int) request {
		return request{"QueueUrl": url, "ReceiptHandle": m.ReceiptHandle, "VisibilityTimeout": seconds}
	}

	first := b.receiveOne(url, nil)
	b.call("ChangeMessageVisibility", visibility(first, 1))
	second := b.receiveOne(url, nil)
	b.call("ChangeMessageVisibility", visibility(first, 600))
	b.call("ChangeMessageVisibility", visibility(second, 0))

	letter := b.receiveOne(dead, nil)
	want := attributes{
		"ApproximateReceiveCount": "3", "SentTimestamp": first.Attributes["SentTimestamp"],
		"DeadLetterQueueSourceArn": "arn:aws:sqs:us-east-1:000000000000:jobs",
	}
	for name := range want {
		if letter.Attributes[name] != want[name] {
			t.Errorf("%s is %q, want %q", name, letter.Attributes[name], want[name])
		}
	}
	if letter.MessageID != id || letter.Body != "poison" || letter.MessageAttributes != nil {
		t.Errorf("the dead letter of %s is %+v", id, letter)
	}

	// A native retry removes the message, and its marker is none.
	b.Do("POST /v1/queues/jobs/dead-letters/retry", `{"ids":["`+id+`"]}`, nil)
	if again := b.receiveOne(url, nil); again.MessageID != id {
		t.Errorf("the retry delivered %+v", again)
	}
	b.wantCounts(dead, "0 0 0")
}

func outcomes(r *sqstest.Response) string {
	var list []string
	for _, entry := range r.Successful {
		list = append(list, entry.ID)
	}
	for _, entry := range r.Failed {
		list = append(list, entry.ID+":"+entry.Code)
	}
	return strings.Join(list, " ")
}

func TestBatchEntriesFailSingly(t *testing.T) { inBothProtocols(t, testBatchEntriesFailSingly) }

func testBatchEntriesFailSingly(t *testing.T, b *broker) {
	url := b.createQueue("jobs", attributes{"MessageRetentionPeriod": "60"})
	check := func(operation, want string, entries ...request) {
		t.Helper()
		if got := outcomes(b.call(operation, request{"QueueUrl": url, "Entries": entries})); got != want {
			t.Errorf("%s: got %s, want %s", operation, got, want)
		}
	}
	check("SendMessageBatch", "a d b:InvalidMessageContents c:InvalidParameterValue",
		request{"Id": "a", "MessageBody": "a"},
		request{"Id": "b", "MessageBody": "\x00"},
		request{"Id": "c", "MessageBody": "outlasts the retention", "DelaySeconds": 900},
		request{"Id": "d", "MessageBody": "d"})
	// The queue must reject that delay itself, because the topic does not during an outage.
	_, err := b.client.Call(t.Context(), "SendMessage", request{"QueueUrl": url, "MessageBody": "late", "DelaySeconds": 900})
	if err == nil || !strings.Contains(err.Error(), "the retention of queue jobs") {
		t.Errorf("a delay beyond the retention: %v", err)
	}
	messages := b.receive(url, nil)
	if len(messages) != 2 {
		t.Fatalf("received %+v", messages)
	}
	check("ChangeMessageVisibilityBatch", "a b:InvalidParameterValue c:ReceiptHandleIsInvalid",
		request{"Id": "a", "ReceiptHandle": messages[0].ReceiptHandle, "VisibilityTimeout": 100},
		request{"Id": "b", "ReceiptHandle": messages[1].ReceiptHandle, "VisibilityTimeout": 43201},
		request{"Id": "c", "ReceiptHandle": "truncated", "VisibilityTimeout": 100})
	check("DeleteMessageBatch", "a c b:ReceiptHandleIsInvalid",
		request{"Id": "a", "ReceiptHandle": messages[0].ReceiptHandle},
		request{"Id": "b", "ReceiptHandle": "truncated"},
		request{"Id": "c", "ReceiptHandle": messages[1].ReceiptHandle})
	b.wantCounts(url, "0 0 0")

	url = b.createQueue("jobs.fifo", attributes{"FifoQueue": "true", "ContentBasedDeduplication": "true"})
	check("SendMessageBatch", "a d b:InvalidMessageContents c:InvalidParameterValue",
		request{"Id": "a", "MessageGroupId": "1", "MessageBody": "a"},
		request{"Id": "b", "MessageGroupId": "1", "MessageBody": "\x00"},
		request{"Id": "c", "MessageGroupId": "1", "MessageBody": "would overtake b"},
		request{"Id": "d", "MessageGroupId": "2", "MessageBody": "d"})
}

func TestBadRequestsStoreNothing(t *testing.T) {
	b := startBroker(t)
	b.createQueue("jobs", nil)
	const prefix = "AWS.SimpleQueueService."
	withAttribute := func(attribute string) string {
		return `{"QueueUrl":"jobs","MessageBody":"x","MessageAttributes":{` + attribute + `}}`
	}
	batch := func(entries string) string { return `{"QueueUrl":"jobs","Entries":[` + entries + `]}` }
	half := `"MessageBody":"` + strings.Repeat("x", 1<<19+1) + `"`
	for _, c := range []struct{ code, operation, body string }{
		{"MalformedInput", "SendMessage", `{"QueueUrl":"jobs","MessageBody":"x"`},
		{"MalformedInput", "SendMessage", `{"QueueUrl":"jobs","MessageBody":7}`},
		{"MalformedInput", "SendMessage", "{\"QueueUrl\":\"jobs\",\"MessageBody\":\"Latin-1 \xfc\"}"},
		{"MalformedInput", "SendMessage", `{"QueueUrl":"jobs","MessageBody":"x","MessageBody":"y"}`},
		{"MalformedInput", "SendMessageBatch", batch(`{"Id":"a","id":"b","MessageBody":"x"}`)},
		{"InvalidAttributeValue", "SetQueueAttributes",
			`{"QueueUrl":"jobs","Attributes":{"RedriveAllowPolicy":"{\"redrivePermission\":\"denyAll\",\"redrivePermission\":\"allowAll\"}"}}`},
		{"InvalidMessageContents", "SendMessage", `{"QueueUrl":"jobs","MessageBody":"\ud83d"}`},
		{"MissingParameter", "SendMessage", `{"QueueUrl":"jobs"}`},
		{"MissingParameter", "SendMessage", `{"MessageBody":"x"}`},
		{noQueue, "SendMessage", `{"QueueUrl":"other","MessageBody":"x"}`},
		{invalidValue, "SendMessage", `{"QueueUrl":"jobs","MessageBody":"x","MessageDeduplicationId":"1"}`},
		{invalidValue, "SendMessage", withAttribute(`"Skein-Delay":{"DataType":"String","StringValue":"1h"}`)},
		{invalidValue, "SendMessage", withAttribute(`"__skein.dlq":{"DataType":"String","StringValue":"1"}`)},
		{invalidValue, "SendMessage", withAttribute(`"n":{"DataType":"Number","StringValue":"many"}`)},
		{invalidValue, "SendMessage", withAttribute(`"n":{"DataType":"Binary","StringValue":"x"}`)},
		{invalidValue, "SendMessageBatch", batch(strings.Repeat("{},", 100_000) + "{}")},
		{prefix + "EmptyBatchRequest", "SendMessageBatch", batch("")},
		{prefix + "TooManyEntriesInBatchRequest", "SendMessageBatch", batch(strings.Repeat("{},", 10) + "{}")},
		{prefix + "BatchEntryIdsNotDistinct", "SendMessageBatch", batch(`{"Id":"a","MessageBody":"x"},{"Id":"a","MessageBody":"x"}`)},
		{prefix + "InvalidBatchEntryId", "SendMessageBatch", batch(`{"Id":"a b","MessageBody":"x"}`)},
		{prefix + "BatchRequestTooLong", "SendMessageBatch", batch(`{"Id":"a",` + half + `},{"Id":"b",` + half + `}`)},
		{invalidValue, "ReceiveMessage", `{"QueueUrl":"jobs","MaxNumberOfMessages":11}`},
		{invalidValue, "ReceiveMessage", `{"QueueUrl":"jobs","WaitTimeSeconds":21}`},
		{prefix + "UnsupportedOperation", "AddPermission", `{"QueueUrl":"jobs"}`},
		{"MissingParameter", "StartMessageMoveTask", `{}`},
		{"InvalidAction", "Publish", `{}`},
	} {
		_, err := b.client.CallRaw(t.Context(), c.operation, []byte(c.body))
		if sqstest.CodeOf(err) != c.code {
			t.Errorf("%s %.100s: got %v, want %s", c.operation, c.body, err, c.code)
		}
	}

	oversized, err := http.NewRequest(http.MethodPost, b.URL, strings.NewReader(strings.Repeat(" ", 8<<20+1)))
	if err != nil {
		t.Fatal(err)
	}
	oversized.Header.Set("X-Amz-Target", "AmazonSQS.SendMessage")
	oversized.Header.Set("Expect", "100-continue") // so that the response cannot race with the upload
	if _, err := b.client.Do(oversized); sqstest.CodeOf(err) != invalidValue {
		t.Errorf("an oversized body got %v", err)
	}
	if stored := b.Count("jobs"); stored != 0 || b.hasTopic("other") {
		t.Errorf("%d records are stored; topic other exists: %t", stored, b.hasTopic("other"))
	}
}

func TestForeignPagesAreRejected(t *testing.T) {
	b := startBroker(t)
	r, err := http.NewRequest(http.MethodPost, b.URL, strings.NewReader(`{"QueueName":"jobs"}`))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Amz-Target", "AmazonSQS.CreateQueue")
	r.Header.Set("Origin", "https://foreign.example")
	if _, err := b.client.Do(r); err == nil || b.hasTopic("jobs") {
		t.Errorf("a foreign page has created a queue: %v", err)
	}
}

func TestOtherProtocolsShareTheQueue(t *testing.T) {
	inBothProtocols(t, testOtherProtocolsShareTheQueue)
}

func testOtherProtocolsShareTheQueue(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	b.Add("jobs", 0, client.Record{Value: []byte{0, 255}, Headers: []client.Header{
		{Name: "type", Value: []byte("old")}, {Name: "type", Value: []byte("image")},
		{Name: "not a name", Value: []byte("x")}, {Name: "skein-sqs", Value: []byte(`{"types":{"type":"Number"}}`)},
	}})
	got := b.receiveOne(url, nil)
	want := messageAttributes{"type": {DataType: "String", StringValue: "image"}, "skein-encoding": {DataType: "String", StringValue: "base64"}}
	if got.Body != "AP8=" || !reflect.DeepEqual(got.MessageAttributes, want) {
		t.Errorf("received %+v", got)
	}
	b.Do("POST /v1/queues/jobs/ack?receipt="+got.ReceiptHandle, "", nil)

	var job topology.Job
	b.Do("POST /v1/queues/jobs/jobs/"+b.send(url, "unwanted")+"/cancel", "", &job)
	if job.State != topology.StateCanceled {
		t.Errorf("the job is %+v", job)
	}

	b.send(url, `{"to":"native"}`)
	var jobs []struct{ Value struct{ To string } }
	b.Do("POST /v1/queues/jobs/receive?topic=jobs&maxRecords=10", "", &jobs)
	if len(jobs) != 1 || jobs[0].Value.To != "native" {
		t.Errorf("a native worker received %+v", jobs)
	}
	if n := b.Metric(`skein_http_requests_total{code="200",door="client",method="POST",route="sqs:CreateQueue"}`); n != 1 {
		t.Errorf("the metric counts %v creations", n)
	}
}

func TestPeekingHidesNoMessage(t *testing.T) { inBothProtocols(t, testPeekingHidesNoMessage) }

func testPeekingHidesNoMessage(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	for sent := 1; sent <= 8; sent++ {
		b.send(url, "message")
		if got := b.receive(url, request{"VisibilityTimeout": 0}); len(got) != sent {
			t.Fatalf("a receive shows %d of %d messages", len(got), sent)
		}
	}
}

func TestErrorsNameCommonMistakes(t *testing.T) { inBothProtocols(t, testErrorsNameCommonMistakes) }

func testErrorsNameCommonMistakes(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	_, err := b.client.Call(t.Context(), "SendMessage", request{"QueueUrl": url + "\n", "MessageBody": "x"})
	if sqstest.CodeOf(err) != noQueue || !strings.Contains(err.Error(), `"jobs\n"`) {
		t.Errorf("a URL with a line break gets %v", err)
	}
	for _, port := range []int{b.Settings.ProducerPort, b.Settings.ConsumerPort} {
		misdirected := sqstest.Client{Endpoint: fmt.Sprint("http://127.0.0.1:", port)}
		_, err := misdirected.Call(t.Context(), "ListQueues", nil)
		if sqstest.CodeOf(err) == "" || !strings.Contains(err.Error(), "client port") {
			t.Errorf("port %d responds with %v", port, err)
		}
	}
}

func TestLateDeletesDelete(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testLateDeletesDelete)
}

func testLateDeletesDelete(t *testing.T, b *broker) {
	b.createQueue("dead", nil)
	url := b.createQueue("jobs", attributes{"RedrivePolicy": redriveTo("dead", "2")})
	for _, lastTimeout := range []int{0, 1, 600} {
		b.send(url, "slow")
		first := b.receiveOne(url, request{"VisibilityTimeout": 0})
		b.receiveOne(url, request{"VisibilityTimeout": lastTimeout})
		if lastTimeout == 1 {
			nodetest.Await(t, "the timeout", func() bool { return b.attributes(url)["ApproximateNumberOfMessages"] == "1" })
		}
		b.delete(url, first)
		b.wantCounts(url, "0 0 0")
	}

	b.send(url, "moved")
	b.receiveOne(url, request{"VisibilityTimeout": 0})
	last := b.receiveOne(url, request{"VisibilityTimeout": 0})
	b.wantBodies(url, nil, "")
	b.delete(url, last)
	b.wantBodies("dead", nil, "moved")
	if n := b.Metric("skein_sqs_late_deletes_total"); n != 1 {
		t.Errorf("the metric counts %v deletions without effect, want 1", n)
	}
}
