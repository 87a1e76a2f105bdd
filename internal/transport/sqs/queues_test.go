//go:build integration

package sqs_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

func TestAttributesReadBackEqual(t *testing.T) {
	inBothProtocols(t, testAttributesReadBackEqual, "--sqs-encrypted-volumes")
}

func testAttributesReadBackEqual(t *testing.T, b *broker) {
	b.createQueue("dead.fifo", attributes{"FifoQueue": "true"})
	given := attributes{
		"FifoQueue": "true", "VisibilityTimeout": "0", "MessageRetentionPeriod": "600", "DelaySeconds": "3",
		"ReceiveMessageWaitTimeSeconds": "7", "MaximumMessageSize": "2048", "RedrivePolicy": redriveTo("dead.fifo", "4"),
		"ContentBasedDeduplication": "true", "DeduplicationScope": "messageGroup", "FifoThroughputLimit": "perMessageGroupId",
		"KmsDataKeyReusePeriodSeconds": "90", "SqsManagedSseEnabled": "true", "RedriveAllowPolicy": `{"redrivePermission":"allowAll"}`,
	}
	url := b.createQueue("jobs.fifo", given)
	if want := b.URL + "/000000000000/jobs.fifo"; url != want {
		t.Errorf("the URL is %s, want %s", url, want)
	}
	check := func() {
		t.Helper()
		got := b.attributes(url)
		for name, want := range given {
			if got[name] != want {
				t.Errorf("%s is %q, want %q", name, got[name], want)
			}
		}
	}
	check()
	b.createQueue("jobs.fifo", given)
	b.createQueue("jobs.fifo", attributes{"FifoQueue": "true"})
	b.fails("QueueAlreadyExists", "CreateQueue", request{"QueueName": "jobs.fifo", "Attributes": attributes{"FifoQueue": "true", "DelaySeconds": "4"}})

	changed := attributes{"VisibilityTimeout": "1", "MessageRetentionPeriod": "900", "RedrivePolicy": "", "DelaySeconds": "0"}
	b.call("SetQueueAttributes", request{"QueueUrl": url, "Attributes": changed})
	maps.Copy(given, changed)
	check()

	b.Do("PATCH /v1/queues/jobs.fifo", `{"lease":"45s","maxDeliveries":2,"deadLetterTopic":"other"}`, nil)
	given["VisibilityTimeout"] = "45"
	given["RedrivePolicy"] = `{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:other","maxReceiveCount":2}`
	check()
}

func TestRejectedQueuesLeaveNothing(t *testing.T) { inBothProtocols(t, testRejectedQueuesLeaveNothing) }

func testRejectedQueuesLeaveNothing(t *testing.T, b *broker) {
	b.createQueue("dead.fifo", attributes{"FifoQueue": "true"})
	for _, c := range []struct{ code, attribute, value string }{
		{"InvalidAttributeName", "Colour", "red"},
		{"InvalidAttributeName", "ContentBasedDeduplication", "true"},
		{"InvalidAttributeValue", "VisibilityTimeout", "43201"},
		{"InvalidAttributeValue", "VisibilityTimeout", "30s"},
		{"InvalidAttributeValue", "MessageRetentionPeriod", "59"},
		{"InvalidAttributeValue", "Policy", `{"Statement":[]}`},
		{"InvalidAttributeValue", "RedriveAllowPolicy", `{"redrivePermission":"byQueue"}`},
		{"InvalidAttributeValue", "KmsMasterKeyId", "alias/key"},
		{"InvalidAttributeValue", "SqsManagedSseEnabled", "true"},
		{invalidValue, "FifoQueue", "true"},
		{invalidValue, "RedrivePolicy", "[]"},
		{invalidValue, "RedrivePolicy", redriveTo("missing", "1")},
		{invalidValue, "RedrivePolicy", redriveTo("dead.fifo", "1")},
		{invalidValue, "RedrivePolicy", redriveTo("dead.fifo", "0")},
	} {
		b.fails(c.code, "CreateQueue", request{"QueueName": "jobs", "Attributes": attributes{c.attribute: c.value}})
	}
	tags := attributes{}
	for i := range topology.MaxSQSTags + 1 {
		tags[fmt.Sprint("tag", i)] = "x"
	}
	b.fails(invalidValue, "CreateQueue", request{"QueueName": "jobs", "tags": tags})
	for _, name := range []string{"a b", "a.b", "jobs.fifo", strings.Repeat("x", 81), "__consumer_offsets"} {
		b.fails(invalidValue, "CreateQueue", request{"QueueName": name})
	}

	b.Create("other", 1)
	b.Join("jobs", "member", "other") // a consumer group has the name
	b.fails(invalidValue, "CreateQueue", request{"QueueName": "jobs"})
	b.fails(noQueue, "GetQueueUrl", request{"QueueName": "jobs"})
	if b.hasTopic("jobs") {
		t.Error("a rejected request has created a topic")
	}
}

func TestConcurrentCreationsAgree(t *testing.T) {
	b := startBroker(t)
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			r := request{"QueueName": "jobs", "Attributes": attributes{"VisibilityTimeout": "90"}}
			if _, err := b.client.Call(t.Context(), "CreateQueue", r); err != nil {
				t.Error(err)
			}
		})
	}
	workers.Wait()
	b.call("DeleteQueue", request{"QueueUrl": "jobs"})
	if b.hasTopic("jobs") {
		t.Error("the queue did not own its topic")
	}
}

func TestDeletionEndsPollsAndStaysDeleted(t *testing.T) {
	integration.Test(t)
	inBothProtocols(t, testDeletionEndsPollsAndStaysDeleted)
}

func testDeletionEndsPollsAndStaysDeleted(t *testing.T, b *broker) {
	b.Create("older", 3)
	for _, name := range []string{"owned", "older"} {
		url := b.createQueue(name, nil)
		b.send(url, "first")
		b.receiveOne(url, nil)

		var pollers sync.WaitGroup
		for range 4 {
			pollers.Go(func() {
				var err error
				for err == nil || sqstest.CodeOf(err) == "ServiceUnavailable" {
					_, err = b.client.Call(t.Context(), "ReceiveMessage", request{"QueueUrl": url, "WaitTimeSeconds": 20})
				}
				if sqstest.CodeOf(err) != noQueue {
					t.Errorf("a poll of %s ended with %v", name, err)
				}
			})
		}
		b.wantCounts(url, "0 1 0")
		b.call("DeleteQueue", request{"QueueUrl": url})
		pollers.Wait()
		b.fails(noQueue, "SendMessage", request{"QueueUrl": url, "MessageBody": "late"})
		b.fails(noQueue, "DeleteQueue", request{"QueueUrl": url})
	}
	if urls := b.call("ListQueues", nil).QueueURLs; urls != nil {
		t.Errorf("the queues %v exist", urls)
	}
	if b.hasTopic("owned") || b.Count("older") != 1 {
		t.Errorf("owned exists: %t; older has %d records", b.hasTopic("owned"), b.Count("older"))
	}
	b.wantCounts(b.createQueue("owned", nil), "0 0 0")
}

func TestOtherTopicsAreSpared(t *testing.T) { inBothProtocols(t, testOtherTopicsAreSpared) }

func testOtherTopicsAreSpared(t *testing.T, b *broker) {
	b.createQueue("shared", nil)
	b.Do("PUT /v1/queues/audit", `{"from":"earliest","topics":["shared"]}`, nil)
	b.call("DeleteQueue", request{"QueueUrl": "shared"})
	if !b.hasTopic("shared") {
		t.Error("a topic that another queue reads was deleted")
	}
	b.fails(noQueue, "GetQueueUrl", request{"QueueName": "audit"})

	b.Create("older", 1)
	b.Do("PATCH /v1/topics/older", `{"config":{"retentionMs":3600000}}`, nil)
	retention := attributes{"MessageRetentionPeriod": "60"}
	b.fails("InvalidAttributeValue", "CreateQueue", request{"QueueName": "older", "Attributes": retention})
	b.createQueue("older", nil)
	b.fails("InvalidAttributeValue", "SetQueueAttributes", request{"QueueUrl": "older", "Attributes": retention})
}

func TestCreationCompletesAnInterruptedDeletion(t *testing.T) {
	inBothProtocols(t, testCreationCompletesAnInterruptedDeletion)
}

func testCreationCompletesAnInterruptedDeletion(t *testing.T, b *broker) {
	b.createQueue("jobs", attributes{"DelaySeconds": "600"})
	b.Do("DELETE /v1/topics/jobs", "", nil)
	b.fails(noQueue, "GetQueueUrl", request{"QueueName": "jobs"})
	if urls := b.call("ListQueues", nil).QueueURLs; urls != nil {
		t.Errorf("the queues %v exist", urls)
	}

	url := b.createQueue("jobs", nil)
	b.send(url, "undelayed")
	b.receiveOne(url, nil)
	b.call("DeleteQueue", request{"QueueUrl": url})
	if b.hasTopic("jobs") {
		t.Error("the queue did not own its new topic")
	}
}

func TestListsAndTags(t *testing.T) {
	inBothProtocols(t, testListsAndTags, "--sqs-url=https://sqs.example/")
}

func testListsAndTags(t *testing.T, b *broker) {
	b.createQueue("dead", nil)
	var want []string
	for _, name := range []string{"job-a", "job-b", "job-c"} {
		b.createQueue(name, attributes{"RedrivePolicy": redriveTo("dead", `"3"`)})
		want = append(want, "https://sqs.example/000000000000/"+name)
	}
	for operation, r := range map[string]request{
		"ListQueues":                 {"QueueNamePrefix": "job", "MaxResults": 2},
		"ListDeadLetterSourceQueues": {"QueueUrl": "dead", "MaxResults": 2},
	} {
		first := b.call(operation, r)
		r["NextToken"] = first.NextToken
		last := b.call(operation, r)
		if got := slices.Concat(first.QueueURLs, last.QueueURLs); !slices.Equal(got, want) || last.NextToken != "" {
			t.Errorf("%s lists %v and then the token %q", operation, got, last.NextToken)
		}
	}

	b.call("TagQueue", request{"QueueUrl": "dead", "Tags": attributes{"team": "<b>ü</b>", "old": ""}})
	b.call("UntagQueue", request{"QueueUrl": "dead", "TagKeys": []string{"old", "absent"}})
	if got := b.call("ListQueueTags", request{"QueueUrl": "dead"}).Tags; !maps.Equal(got, attributes{"team": "<b>ü</b>"}) {
		t.Errorf("the tags are %v", got)
	}
}

func TestPurgeIncludesEveryState(t *testing.T) { inBothProtocols(t, testPurgeIncludesEveryState) }

func testPurgeIncludesEveryState(t *testing.T, b *broker) {
	url := b.createQueue("jobs", nil)
	b.send(url, "in flight")
	inFlight := b.receiveOne(url, nil)
	b.send(url, "visible")
	b.call("SendMessage", request{"QueueUrl": url, "MessageBody": "delayed", "DelaySeconds": 900})
	b.wantCounts(url, "1 1 1")

	b.call("PurgeQueue", request{"QueueUrl": url})
	b.wantCounts(url, "0 0 0")
	b.call("DeleteMessage", request{"QueueUrl": url, "ReceiptHandle": inFlight.ReceiptHandle})
	b.send(url, "later")
	if got := b.receiveOne(url, nil); got.Body != "later" {
		t.Errorf("received %q after the purge", got.Body)
	}
}

func TestRecreatedQueueStartsEmpty(t *testing.T) {
	b := startBroker(t)
	deleteQueue := func(name string) { b.call("DeleteQueue", request{"QueueUrl": name}) }
	for name, remove := range map[string]func(name string){
		"native.fifo": func(name string) { b.Do("DELETE /v1/queues/"+name, "", nil) },
		"queue.fifo": func(name string) {
			b.Do("PUT /v1/queues/audit", `{"from":"earliest","topics":["`+name+`"]}`, nil)
			deleteQueue(name)
		},
		"group.fifo": func(name string) {
			b.Join("readers", "member", name)
			deleteQueue(name)
		},
	} {
		b.createQueue(name, fifo)
		b.sendBatch(name, "a1 a2")
		remove(name)
		b.fails(noQueue, "DeleteQueue", request{"QueueUrl": name})
		if kept := b.Count(name); kept != 2 {
			t.Errorf("topic %s has %d records", name, kept)
		}
		b.Do("POST /v1/topic/"+name+"/messages", `1`, nil)

		b.createQueue(name, attributes{"FifoQueue": "true", "ContentBasedDeduplication": "true", "MessageRetentionPeriod": "600"})
		b.sendBatch(name, "a1")
		b.wantBodies(name, nil, "1 a1")
	}
	deleteQueue("native.fifo")
	if b.hasTopic("native.fifo") {
		t.Error("the second queue did not own the topic of the first")
	}
}

func TestCreationOnAProducersTopicOnlyRaisesItsRetention(t *testing.T) {
	b := startBroker(t)
	for _, seconds := range []string{"60", "1209600"} {
		name := "jobs" + seconds
		b.Do("POST /v1/topic/"+name+"/messages", `1`, nil)
		for range 2 {
			b.createQueue(name, attributes{"MessageRetentionPeriod": seconds})
		}
		b.wantBodies(name, nil, "1")
		var topic topology.Topic
		b.Do("GET /v1/topics/"+name, "", &topic)
		if isChanged := topic.Config.RetentionMS != nil; isChanged != (seconds != "60") {
			t.Errorf("for %s seconds, the topic's retention is changed: %t", seconds, isChanged)
		}
	}
}
