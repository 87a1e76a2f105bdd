package upgrade

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// writeFormat7 stores the additions of that version, apart from those of writeRemovedCap.
func writeFormat7(t *testing.T, dir string) {
	withAuth(t, dir, func(t *testing.T, b *harness.Broker) {
		b.Must(t, 204, "POST", port, "/v1/acls", `{"acls":[{"principal":"alice","resource":"schedule","name":"reserved","operation":"write"}]}`)
	})
	env := maps.Clone(datasetEnv)
	env["SKEIN_LINKS_FILE"] = startPrimary(t)
	b := harness.Start(t, harness.Options{Dir: dir, Env: env})
	wantBody(t, b, "/v1/queues/standing", `"canceled":1`)
	wantBody(t, b, "/v1/links", `"end":2`)
	writeFailures(t, b)
	writeManualRuns(t, b)
	writeSQSHistory(t, b)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
}

func checkScheduleACL(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/acls", `"resource":"schedule"`)
}

func checkFormat7(t *testing.T, b *harness.Broker) {
	checkStandby(t, b)
	checkFailures(t, b)
	checkManualRuns(t, b)
	checkSQSHistory(t, b)
}

const formerID = "00000000-0000-4000-8000-000000000007"

// startPrimary starts a broker with a restored topic that has a canceled job and a ready one. It returns
// the links file of its standby.
func startPrimary(t *testing.T) string {
	b := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	b.Must(t, 200, "POST", port, "/v1/restore/metadata",
		`{"source":"cuts/a","document":{"topics":[{"name":"mirrored","id":"`+formerID+`","partitions":1,"config":{"retentionMs":-1}}]}}`)
	b.Must(t, 204, "POST", port, "/v1/restore/topics/mirrored/finish", fmt.Sprintf(`{"topicId":%q,"ends":[0]}`, b.Topic(t, "mirrored").ID))
	b.Must(t, 201, "PUT", port, "/v1/queues/standing", `{"topics":["mirrored"]}`)
	b.Must(t, 200, "POST", port, "/v1/topic/mirrored/messages", `"canceled"`)
	b.Must(t, 200, "POST", port, "/v1/topic/mirrored/messages", `"ready"`)
	b.Must(t, 200, "POST", port, "/v1/queues/standing/jobs/mirrored:0:0/cancel", "")

	const link = "links: [{name: primary, servers: %q, http-servers: %q, topics: mirrored, jobs: true, schema-registry: false}]"
	file := filepath.Join(t.TempDir(), "links.yaml")
	mustAll(t, os.WriteFile(file, fmt.Appendf(nil, link, b.Addr(harness.KafkaPort), b.URL(port, "")), 0o600))
	return file
}

func checkStandby(t *testing.T, b *harness.Broker) {
	const receive = "/v1/queues/standing/receive?topic=mirrored&maxRecords=10"
	wantBody(t, b, "/v1/topics/mirrored", `"formerIds":"`+formerID+`","jobs":true`)
	b.Must(t, 200, "POST", port, "/v1/links/primary/failover", "{}")
	var jobs []receivedJob
	b.MustJSON(t, &jobs, "POST", port, receive+"&wait=20s", "")
	if len(jobs) != 1 || jobs[0].Value != "ready" {
		t.Errorf("received %+v after the failover", jobs)
	}
}

// writeFailures leaves a nacked job and a dead one, both with the place of their failure.
func writeFailures(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, "failures", 1, `{"retentionMs":-1}`)
	for _, outcome := range []string{"delay=100h", "dead=true"} {
		var jobs []receivedJob
		b.Must(t, 200, "POST", port, "/v1/topic/failures/messages", `"job"`)
		b.MustJSON(t, &jobs, "POST", port, "/v1/queues/failing/receive?topic=failures&wait=20s", "")
		b.Must(t, 204, "POST", port, "/v1/queues/failing/nack?reason=x&location=a.py:1&trace=frames&"+outcome+"&receipt="+jobs[0].Receipt, "")
	}
	wantBody(t, b, "/v1/queues/failing/dead-letters", "failures:0:1")
}

func checkFailures(t *testing.T, b *harness.Broker) {
	for offset := range 2 {
		wantBody(t, b, fmt.Sprint("/v1/queues/failing/jobs/failures:0:", offset), `"location":"a.py:1","trace":"frames"`)
	}
}

func writeManualRuns(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, "invoices", 1, `{"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, "/v1/schedules/monthly", `{"topic":"invoices","value":1,"cron":"0 3 L * *","skipIfUnfinished":true,"paused":true}`)
	for offset := range 2 {
		b.Must(t, 202, "POST", port, "/v1/schedules/monthly/run", "")
		wantBody(t, b, "/v1/schedules/monthly", fmt.Sprint("invoices:0:", offset))
	}
}

func checkManualRuns(t *testing.T, b *harness.Broker) {
	for _, want := range []string{`"cron":"0 3 L * *"`, `"skipIfUnfinished":true`, `"manual":true`, "invoices:0:0", "invoices:0:1"} {
		wantBody(t, b, "/v1/schedules/monthly?outcomes=true", want)
	}
}

const moveSource = `{"SourceArn":"arn:aws:sqs:r:0:parked"}`

// writeSQSHistory leaves a FIFO batch that has timed out, a move task, and the tombstone of a queue.
func writeSQSHistory(t *testing.T, b *harness.Broker) {
	create := func(name, attributes string) {
		callSQS(t, b, nil, 200, "CreateQueue", fmt.Sprintf(`{"QueueName":%q,"Attributes":{%s}}`, name, attributes))
		b.Must(t, 200, "PATCH", port, "/v1/topics/"+name, `{"config":{"retentionMs":-1}}`)
	}
	create("batch.fifo", `"FifoQueue":"true","ContentBasedDeduplication":"true"`)
	for _, body := range []string{"a1", "a2", "a3"} {
		callSQS(t, b, nil, 200, "SendMessage", `{"QueueUrl":"batch.fifo","MessageGroupId":"a","MessageBody":"`+body+`"}`)
	}
	callSQS(t, b, nil, 200, "ReceiveMessage", `{"QueueUrl":"batch.fifo","MaxNumberOfMessages":10,"VisibilityTimeout":0,"WaitTimeSeconds":20}`)

	create("parked", "")
	create("redriven", fmt.Sprintf(`"RedrivePolicy":%q`, `{"deadLetterTargetArn":"arn:aws:sqs:r:0:parked","maxReceiveCount":1}`))
	callSQS(t, b, nil, 200, "StartMessageMoveTask", moveSource)

	create("removed", "")
	callSQS(t, b, nil, 200, "SendMessage", `{"QueueUrl":"removed","MessageBody":"old"}`)
	b.Must(t, 204, "DELETE", port, "/v1/queues/removed", "")
}

func checkSQSHistory(t *testing.T, b *harness.Broker) {
	first := callSQS(t, b, nil, 200, "ReceiveMessage", `{"QueueUrl":"batch.fifo","AttributeNames":["All"],"WaitTimeSeconds":20,"VisibilityTimeout":3600}`).Messages
	if len(first) != 1 || first[0].Body != "a1" || first[0].Attributes["ApproximateReceiveCount"] != "2" {
		t.Errorf("the FIFO batch resumes with %+v", first)
	}
	tasks := callSQS(t, b, nil, 200, "ListMessageMoveTasks", moveSource).Results
	if len(tasks) != 1 {
		t.Errorf("the move tasks are %+v", tasks)
	}
	callSQS(t, b, nil, 200, "CreateQueue", `{"QueueName":"removed"}`)
	for _, queue := range []string{"batch.fifo", "removed"} {
		messages := callSQS(t, b, nil, 200, "ReceiveMessage", `{"QueueUrl":"`+queue+`"}`).Messages
		if len(messages) > 0 {
			t.Errorf("%s delivers %+v", queue, messages)
		}
	}
}
