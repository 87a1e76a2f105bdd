//go:build console

package console_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// fixture is a cluster with an object for each form. Its methods act as another user of that cluster.
type fixture struct {
	*nodetest.Cluster
	t   *testing.T
	api *nodetest.API
	// generation tells apart the objects that have no id: those of one generation differ from the last.
	generation int
	token      string
	reviewed   map[string]bool // by trail, whether its form has a review
}

func startFixture(t *testing.T) *fixture {
	file := t.TempDir() + "/password"
	if err := os.WriteFile(file, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := nodetest.StartCluster(t, 3, "--auth=optional", "--admin-password-file="+file, "--default-partitions=1")
	admin := strings.Replace(c.URL(0), "//", "//admin:secret@", 1)
	return &fixture{Cluster: c, t: t, api: c.API(t).At(admin), reviewed: map[string]bool{}}
}

func (f *fixture) do(request, body string) nodetest.Response {
	f.t.Helper()
	r := f.api.Do(request, body, "Content-Type", "application/json", "Accept", "application/json")
	if r.Status/100 != 2 {
		f.t.Fatalf("%s %s: status %d: %s", request, body, r.Status, r.Body)
	}
	return r
}

func (f *fixture) has(path string) bool { return f.api.Do("GET /v1/"+path, "").Status == 200 }

// settle lets the brokers finish their background work, and a user's time of change advance by its unit.
func (f *fixture) settle() { time.Sleep(1500 * time.Millisecond) }

// typed fills in the forms.
func (f *fixture) typed(action, field string) (string, bool) {
	value, ok := map[string]string{
		"/ui/topics/new topic":              "fresh",
		"/ui/topic/produce value":           "typed",
		"/ui/topic/settings maxRecordBytes": "64KiB",
		"/ui/queue/settings lease":          "45s",
		"/ui/group/seek to":                 "latest",
		"/ui/queue/seek to":                 "latest",
		"/ui/schemas/new schema":            "fresh-value",
		"/ui/schemas/new text":              `"int"`,
		"/ui/access/users user":             "fresh",
		"/ui/access/tokens user":            "ann",
		"/ui/access/acls principal":         "ann",
		"/ui/access/acls name":              "fresh",
		"/ui/access/quotas principal":       "ann",
		"/ui/access/quotas fetch":           "9MiB",
		"/ui/sign-in user":                  "admin",
		"/ui/sign-in password":              "secret",
		"/ui/sign-in token":                 f.token,
	}[action+" "+field]
	return value, ok
}

// clear deletes what populate and the forms create. Some of it does not exist.
func (f *fixture) clear() {
	for _, request := range []string{
		"POST /v1/consumer/goodbye?consumerId=stuck", "POST /v1/transactions/tx/abort", "DELETE /v1/schedules/nightly", "DELETE /v1/schedules/paused",
		"DELETE /v1/queues/q", "DELETE /v1/queues/paused", "DELETE /v1/groups/billing", "DELETE /v1/groups/mail",
		"DELETE /v1/topics/jobs", "DELETE /v1/topics/events", "DELETE /v1/topics/dlq.q", "DELETE /v1/topics/dlq.mail", "DELETE /v1/topics/fresh",
		"DELETE /v1/users/ann", "DELETE /v1/users/fresh", "DELETE /registry/subjects/fresh-value",
	} {
		f.api.Do(request, "")
	}
	for _, session := range nodetest.Decode[struct{ Tokens []struct{ ID string } }](f.t, f.do("GET /v1/tokens", "")).Tokens {
		f.do("DELETE /v1/tokens/"+session.ID, "")
	}
	f.settle()
}

func (f *fixture) populate() {
	f.generation++
	f.populateQueues()
	f.populateGroups()
	f.do("PUT /v1/schedules/nightly", fmt.Sprintf(`{"topic":"jobs","value":%d,"every":"24h"}`, f.generation))
	f.do("PUT /v1/schedules/paused", fmt.Sprintf(`{"topic":"jobs","value":%d,"every":"24h","paused":true}`, f.generation))

	f.do("PUT /v1/users/ann", `{"password":"pw"}`)
	f.token = nodetest.Decode[struct{ Secret string }](f.t, f.do("POST /v1/tokens", `{"user":"ann"}`)).Secret
	f.do("POST /v1/acls", fmt.Sprintf(`{"acls":[{"principal":"ann","resource":"topic","name":"t%d","operation":"read"}]}`, f.generation))
	f.do("PUT /v1/quotas", fmt.Sprintf(`{"principal":"ann","connections":%d}`, 100+f.generation))

	producer := f.Kafka(kgo.TransactionalID("tx"), kgo.TransactionTimeout(10*time.Minute), kgo.AllowAutoTopicCreation())
	defer producer.Close()
	err := producer.BeginTransaction()
	if err == nil {
		err = producer.ProduceSync(f.t.Context(), &kgo.Record{Topic: "ledger"}).FirstErr()
	}
	if err != nil {
		f.t.Fatal(err)
	}
	f.settle()
}

// populateQueues gives q an acked, a dead, a retrying and a ready job.
func (f *fixture) populateQueues() {
	f.do("POST /v1/topics", `{"name":"jobs"}`)
	f.do("PUT /v1/queues/q", `{"topics":["jobs"],"retryDelay":"1h"}`)
	f.do("PUT /v1/queues/paused", `{"from":"earliest","topics":["jobs"],"paused":true}`)
	f.do("POST /v1/topic/jobs/messages?split=array", "[1,2,3,4]")
	for _, verb := range []string{"ack?", "nack?dead=true&reason=corrupt", "nack?reason=busy"} {
		f.work("maxRecords=1&wait=10s", verb)
	}
}

func (f *fixture) work(query, verb string) {
	if !f.has("queues/q") { // receiving would create it
		return
	}
	r := f.api.Do("POST /v1/queues/q/receive?topic=jobs&"+query, "", "Accept", "application/json")
	var leased []struct{ Receipt string }
	_ = json.Unmarshal([]byte(r.Body), &leased) // the body is empty without jobs
	for _, job := range leased {
		f.do("POST /v1/queues/q/"+verb+"&receipt="+url.QueryEscape(job.Receipt), "")
	}
}

// populateGroups gives mail a dead letter, a backlog and no members, and billing a blocked record.
func (f *fixture) populateGroups() {
	f.do("POST /v1/topics", `{"name":"events"}`)
	f.do("POST /v1/topic/events/messages", "1")
	f.do("PUT /v1/consumer/register?group=mail&consumerId=mailer&topic=events", "")
	f.do("PATCH /v1/groups/mail/config", `{"maxDeliveries":3,"deadLetterTopic":"dlq.mail"}`)
	f.do("POST /v1/consumer/poll?consumerId=mailer&wait=10s&format=json", "")
	f.do("POST /v1/consumer/nack?consumerId=mailer", `{"dead":true,"records":[{"topic":"events","partition":0,"offset":0}]}`)
	f.do("POST /v1/consumer/goodbye?consumerId=mailer", "")
	f.do("POST /v1/topic/events/messages?split=array", "[2,3]")

	f.do("PUT /v1/consumer/register?group=billing&consumerId=stuck&topic=events", "")
	f.do("POST /v1/consumer/heartbeat?consumerId=stuck", `{"blocked":[{"topic":"events","partition":0,"offset":0,"attempts":4,"error":"no card"}]}`)
}

// edit changes settings that no form is told to change, and adds a record to each topic.
func (f *fixture) edit() {
	for _, topic := range []string{"jobs", "events", "ledger", "dlq.q", "dlq.mail"} {
		f.do("PATCH /v1/topics/"+topic, `{"config":{"retentionMs":31536000000}}`)
	}
	for _, queue := range []string{"q", "paused"} {
		f.do("PATCH /v1/queues/"+queue, `{"maxLeased":77}`)
	}
	f.produce()
}

func (f *fixture) produce() {
	for _, topic := range []string{"jobs", "events"} {
		if f.has("topics/" + topic) {
			f.do("POST /v1/topic/"+topic+"/messages", `"later"`)
		}
	}
	f.settle()
}

// checkEdits fails if an object that still exists has lost what edit has done.
func (f *fixture) checkEdits(tr trail) {
	for path, want := range map[string]string{
		"topics/jobs": `"retentionMs":31536000000`, "topics/events": `"retentionMs":31536000000`, "topics/ledger": `"retentionMs":31536000000`,
		"topics/dlq.q": `"retentionMs":31536000000`, "topics/dlq.mail": `"retentionMs":31536000000`,
		"queues/q": `"maxLeased":77`, "queues/paused": `"maxLeased":77`,
		"queues/q/jobs/jobs:0:4": `"state":"ready"`, "queues/paused/jobs/jobs:0:4": `"state":"ready"`,
	} {
		r := f.api.Do("GET /v1/"+path, "")
		if r.Status == 200 && !strings.Contains(r.Body, want) {
			f.t.Errorf("%v: %s has lost %s: %s", tr, path, want, r.Body)
		}
	}
	for _, group := range []string{"mail", "billing"} {
		if body := f.api.Do("GET /v1/groups/"+group, "").Body; strings.Contains(body, `"committed":4`) {
			f.t.Errorf("%v: %s has skipped a record that arrived after the review: %s", tr, group, body)
		}
	}
}

// volatile matches what changes without a form, and the sessions of the sign-in forms.
var volatile = regexp.MustCompile(`,?\{"id":"console-[^}]*\},?|,?"(\w*Seconds|lastUsed|lastSeen|lastReceive|retentionUsed)":[^,}]*`)

// state returns everything that forms can change, by the path of the API that shows it.
func (f *fixture) state() map[string]string {
	f.settle()
	state := map[string]string{}
	for _, path := range []string{
		"/v1/topics", "/v1/topics/jobs", "/v1/topics/events", "/v1/topics/dlq.q", "/v1/topics/dlq.mail",
		"/v1/queues/q", "/v1/queues/paused", "/v1/queues/q/jobs?state=all", "/v1/queues/q/dead-letters",
		"/v1/queues/sync", "/v1/queues/sync/jobs?state=all",
		"/v1/groups/mail", "/v1/groups/billing", "/v1/schedules", "/v1/transactions/tx", "/registry/schemas",
		"/v1/users", "/v1/tokens", "/v1/acls", "/v1/quotas",
	} {
		state[path] = volatile.ReplaceAllString(f.api.Do("GET "+path, "", "Accept", "application/json").Body, "")
	}
	return state
}

func (f *fixture) checkState(tr trail, event string, before map[string]string) (after map[string]string) {
	after = f.state()
	for path, want := range before {
		if after[path] != want {
			f.t.Errorf("%v, %s, has changed %s\nfrom %s\nto   %s", tr, event, path, difference(want, after[path]), difference(after[path], want))
		}
	}
	return after
}

// difference returns the part of text around its first difference from other.
func difference(text, other string) string {
	i := 0
	for i < min(len(text), len(other)) && text[i] == other[i] {
		i++
	}
	return text[max(0, i-60):min(len(text), i+100)]
}
