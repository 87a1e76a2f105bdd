package upgrade

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

type receivedJob struct {
	Receipt, Value string
	Deliveries     int
}

func receiveJobs(t *testing.T, b *harness.Broker, query string) (jobs []receivedJob) {
	t.Helper()
	b.MustJSON(t, &jobs, "POST", port, "/v1/queues/workers/receive?topic=jobs&wait=20s&"+query, "")
	return jobs
}

// writeQueues leaves a queue with key order that has an acknowledged record, a nacked one with a
// successor, and one that is delayed until the year 2200.
func writeQueues(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, "jobs", 1, `{"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, "/v1/queues/workers", `{"topics":["jobs"],"ordering":"key","maxDeliveries":7}`)
	b.Must(t, 200, "POST", port, "/v1/topic/jobs/messages?deliverAt=2200-01-01T00:00:00Z", `"delayed"`)
	for _, value := range []string{"a1", "b1", "b2"} {
		b.Must(t, 200, "POST", port, "/v1/topic/jobs/messages?partitionKey="+value[:1], `"`+value+`"`)
	}
	jobs := receiveJobs(t, b, "maxRecords=10")
	b.Must(t, 204, "POST", port, "/v1/queues/workers/ack?receipt="+jobs[0].Receipt, "")
	b.Must(t, 204, "POST", port, "/v1/queues/workers/nack?delay=0s&reason=failed&receipt="+jobs[1].Receipt, "")
}

func checkQueues(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/queues/workers", `"maxDeliveries":7`)
	wantBody(t, b, "/v1/queues/workers/records?state=waiting", `"due":"2200-01-01T00:00:00Z"`)
	for _, want := range []receivedJob{{Value: "b1", Deliveries: 2}, {Value: "b2", Deliveries: 1}} {
		jobs := receiveJobs(t, b, "maxRecords=10")
		if want.Receipt = jobs[0].Receipt; len(jobs) != 1 || jobs[0] != want {
			t.Fatalf("received %+v, want %+v", jobs, want)
		}
		b.Must(t, 204, "POST", port, "/v1/queues/workers/ack?receipt="+want.Receipt, "")
	}
}

// writeParkedJobs leaves expired records that a queue retains. Its ledger has parked entries, which the
// forward seek stores, and then a change of settings that keeps them.
func writeParkedJobs(t *testing.T, dir string) {
	const job = `{"value":1,"headers":[["skein-deliver-at","2200-01-01T00:00:00Z"]]}` + "\n"
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	b.CreateTopic(t, "reminders", 1, `{"retentionMs":-1}`)
	b.Must(t, 200, "POST", port, "/v1/topic/reminders/messages", strings.Repeat(job, 1301), "Content-Type", "application/vnd.skein.records+json")
	b.Must(t, 200, "PATCH", port, "/v1/topics/reminders", `{"config":{"retentionMs":1000,"retainUnsettled":true}}`)
	b.Must(t, 204, "POST", port, "/v1/queues/reminding/receive?topic=reminders", "")
	b.Must(t, 200, "POST", port, "/v1/groups/reminding/seek", `{"topic":"reminders","partition":0,"to":"offset","offset":1,"force":true}`)
	b.Must(t, 200, "PATCH", port, "/v1/queues/reminding", `{"maxDeliveries":8}`)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
}

func checkParkedJobs(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/topics/reminders", `"retainUnsettled":true`)
	wantBody(t, b, "/v1/queues/reminding", `"delayed":1300`)
	wantBody(t, b, "/v1/queues/reminding", `"maxDeliveries":8`)
}

// writeJobOperations leaves a queue with limits whose jobs are acknowledged, dead, canceled and rescheduled,
// and a paused schedule.
func writeJobOperations(t *testing.T, b *harness.Broker) {
	const queue = "/v1/queues/printing"
	b.CreateTopic(t, "prints", 1, `{"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, queue, `{"topics":["prints"],"maxPerKey":2,"maxRate":"100/1s","deadLetterTopic":""}`)
	for _, settle := range []string{"/ack?", "/nack?dead=true&"} {
		var jobs []receivedJob
		b.Must(t, 200, "POST", port, "/v1/topic/prints/messages?partitionKey=a", `"page"`)
		b.MustJSON(t, &jobs, "POST", port, queue+"/receive?topic=prints&wait=20s", "")
		b.Must(t, 204, "POST", port, queue+settle+"receipt="+jobs[0].Receipt, "")
	}
	for _, action := range []string{"prints:0:2/cancel", "prints:0:3/retry?delay=87600h"} {
		b.Must(t, 200, "POST", port, "/v1/topic/prints/messages?partitionKey=a", `"page"`)
		b.Must(t, 200, "POST", port, queue+"/jobs/"+action, "")
	}
	b.Must(t, 201, "PUT", port, "/v1/schedules/nightly", `{"topic":"prints","value":1,"cron":"0 3 * * *","timeZone":"Europe/Berlin","paused":true}`)
}

func checkJobOperations(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/queues/printing", `"maxPerKey":2`)
	wantBody(t, b, "/v1/queues/printing", `"maxRate":"100/1s"`)
	for offset, state := range []string{"acked", "dead", "canceled", "waiting"} {
		wantBody(t, b, fmt.Sprint("/v1/queues/printing/jobs/prints:0:", offset), `"state":"`+state+`"`)
	}
	wantBody(t, b, "/v1/schedules/nightly", `"timeZone":"Europe/Berlin"`)
}

const tenantJobs = 800 // more than a tenant has lanes

// writeRemovedCap leaves a queue whose maxPerKey was removed while jobs waited in a tenant's lanes.
func writeRemovedCap(t *testing.T, dir string) {
	const queue = "/v1/queues/uncapped"
	const job = `{"key":"tenant","value":"job"}` + "\n"
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	b.CreateTopic(t, "renders", 1, `{"retentionMs":-1}`)
	b.Must(t, 201, "PUT", port, queue, `{"topics":["renders"],"maxPerKey":1}`)
	b.Must(t, 200, "POST", port, "/v1/topic/renders/messages", strings.Repeat(job, tenantJobs), "Content-Type", "application/vnd.skein.records+json")
	var jobs []receivedJob
	b.MustJSON(t, &jobs, "POST", port, queue+"/receive?topic=renders&wait=20s&maxRecords=10", "")
	b.Must(t, 204, "POST", port, queue+"/ack?receipt="+jobs[0].Receipt, "")
	b.Must(t, 200, "PATCH", port, queue, `{"maxPerKey":null}`)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
}

func checkRemovedCap(t *testing.T, b *harness.Broker) {
	const queue = "/v1/queues/uncapped"
	for done := 1; done < tenantJobs; {
		var jobs []receivedJob
		b.MustJSON(t, &jobs, "POST", port, queue+"/receive?topic=renders&wait=20s&maxRecords=500", "")
		var receipts []string
		for _, job := range jobs {
			receipts = append(receipts, job.Receipt)
		}
		b.Must(t, 204, "POST", port, queue+"/ack", `{"receipts":["`+strings.Join(receipts, `","`)+`"]}`)
		done += len(jobs)
	}
	wantBody(t, b, queue, fmt.Sprint(`"acked":`, tenantJobs))
	b.Must(t, 204, "POST", port, queue+"/receive?topic=renders", "")
}
