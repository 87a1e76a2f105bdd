//go:build integration || console

package console_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// startQueue returns a broker whose queue q has the jobs job-0 and so on, at the same offsets of topic t.
func startQueue(t *testing.T, jobs int) (*nodetest.Broker, *visitor) {
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"retryDelay":"1h"}`, nil)
	records := make([]client.Record, jobs)
	for i := range records {
		records[i].Value = fmt.Append(nil, "job-", i)
	}
	b.Add("t", 0, records...)
	return b, visit(t, b)
}

// work receives the next n jobs. Unless verb is empty, it settles them with that route and query.
func work(t *testing.T, b *nodetest.Broker, n int, verb string) {
	t.Helper()
	for range n {
		var leased []struct{ Receipt string }
		b.Do("POST /v1/queues/q/receive?topic=t&wait=10s&lease=1h", "", &leased)
		if len(leased) != 1 {
			t.Fatalf("received %d jobs, want 1", len(leased))
		}
		if verb != "" {
			b.Do("POST /v1/queues/q/"+verb+"&receipt="+url.QueryEscape(leased[0].Receipt), "", nil)
		}
	}
}

// review sends a form and checks the question. It returns the request that confirms it.
func (v *visitor) review(path, form, question string) string {
	v.t.Helper()
	page := v.want("POST "+path+" "+form, 200, question)
	fields := hiddenFields(page)
	if button := confirmButton.FindStringSubmatch(page); button != nil {
		fields.Set("confirmed", button[1])
	}
	return "POST " + path + " " + fields.Encode()
}

func (v *visitor) await(path, text string) {
	v.t.Helper()
	nodetest.Await(v.t, text, func() bool { return strings.Contains(v.want("GET "+path, 200, ""), text) })
}

const listedJob = `class="payload">job-(\d+)<`

func numbers(from, to int) (list []string) {
	for i := from; i < to; i++ {
		list = append(list, fmt.Sprint(i))
	}
	return list
}

func TestJobListsShowEachJobOnce(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1160)
	b.Add("t", 0, client.Record{Value: []byte("job-1160"), Headers: []client.Header{client.Delay(time.Hour)}})
	work(t, b, 2, "ack?")
	work(t, b, 2, "nack?reason=status+503+after+12s")
	work(t, b, 1, "nack?reason=disk+full")
	work(t, b, 1, "")
	for query, want := range map[string][]string{
		"state=ready&after=t:0:1055": numbers(1055, 1160),
		"state=completed":            numbers(0, 2),
		"state=retrying":             numbers(2, 5),
		"state=running":              {"5"},
		"state=leased&worker=other":  nil,
		"state=scheduled":            {"1160"},
		"q=DISK":                     {"4"},
		"q=job-115":                  append([]string{"115"}, numbers(1150, 1160)...),

		"state=retrying&error=status+503+after+*": numbers(2, 4),
	} {
		if got, _ := v.collect("/ui/queue/jobs?queue=q&"+query, listedJob); !slices.Equal(got, want) {
			t.Errorf("%s lists %v, want %v", query, got, want)
		}
	}
	v.want("GET /ui/queue/jobs?queue=q&state=lost", 400, "must be ready")
	v.want("GET /ui/queue/jobs?queue=q&q=t:0:1", 200, "A worker has acknowledged it")
	v.want("GET /ui/queues/find?id=t:0:4", 200, "disk full")
	v.want("GET /ui/queues/find?id=t:0:4:1", 404, "another timestamp")
	v.want("GET /ui/queues/find?id=other:0:4", 404, "no queue that you may see")
	v.want("GET /ui/queues/find?id=17", 400, "TOPIC:PARTITION:OFFSET")
	v.want("GET /ui/queue/jobs?queue=other", 404, "other")
}

func TestRunNowDoesNotRepeatAJobThatFinishedDuringTheReview(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 2)
	work(t, b, 2, "nack?reason=busy")
	const jobs = "/ui/queue/jobs?queue=q"
	both := v.review(jobs, "do=run&selected=t:0:0&selected=t:0:1&selected=t:0:9", "ends the wait of 2 jobs")
	v.want(v.review(jobs, "do=run&selected=t:0:0", "ends the wait of 1 job"), 200, "The wait of 1 job has ended")
	work(t, b, 1, "ack?")
	v.want(both, 200, "since your review, and its state is acked")
	v.want("GET /ui/queue/job?queue=q&id=t:0:0", 200, "A worker has acknowledged it")
	v.want("POST "+jobs+" do=cancel", 400, "select at least one job")
	v.want("POST "+jobs+" do=cancel&selected=t:0:1&confirmed=", 403, "cross-origin", "Sec-Fetch-Site", "cross-site")
}

func TestLetterActionsTakeOnlyReviewedLetters(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 53)
	const letters = "/ui/queue/dead-letters?queue=q"
	work(t, b, 52, "nack?dead=true&reason=corrupt")
	v.await(letters, "All errors (52)")
	got, pages := v.collect(letters, listedJob)
	if want := numbers(0, 52); pages != 2 || !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		t.Errorf("%d pages list %v, want 2 and %v", pages, got, want)
	}

	v.want(v.review(letters, "do=discard&selected=t:0:0&selected=t:0:52", "found for 1 selected job"), 200, "Discarded 1 dead letter.")
	all := v.review(letters, "do=discard-all", "discards 51 dead letters")
	work(t, b, 1, "nack?dead=true&reason=later")
	v.await(letters, "later (1)")
	v.want(all, 200, "Discarded 51 dead letters")
	v.want(all, 200, "Another request has discarded 51 dead letters")
	v.want("GET "+letters, 200, "All errors (1)")
	v.want("POST "+letters+"&error=corrupt do=retry-all", 200, "Nothing was changed")

	b.Do("DELETE /v1/topics/t", "", nil)
	v.want("POST "+letters+" do=retry-all", 200, "1 dead letter cannot be retried")
	v.want("GET /ui/queue/job?queue=q&id=t:0:52", 200, "the dead letter's copy")
	b.Create("t", 1)
	b.Do("PATCH /v1/queues/q", `{"topics":["t"]}`, nil)
	v.want(v.review(letters, "do=retry-all", "gets a copy of 1 job"), 200, "Retried 1 job.")
	v.want("GET /ui/queue/jobs?queue=q", 200, "job-52")
}

func TestQueueSettingsChangeOnlyReviewedFields(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	const settings = "/ui/queue/settings?queue=q"
	v.want("POST "+settings+" maxRate=100", 400, "number of jobs and a period")
	v.want("POST "+settings+" maxLeased=many", 400, `value="many"`)
	confirm := v.review(settings, "lease=30s&maxRate=10/s&deadLetterTopic=none", "dlq.q → None")
	b.Do("PATCH /v1/queues/q", `{"lease":"2m"}`, nil)
	v.want(confirm, 200, "Settings saved")
	var got struct{ Lease, MaxRate, DeadLetterTopic string }
	b.Do("GET /v1/queues/q", "", &got)
	if got.Lease != "2m" || got.MaxRate != "10/1s" || got.DeadLetterTopic != "" {
		t.Errorf("settings = %+v", got)
	}
	v.want("GET /ui/queue/dead-letters?queue=q", 200, "drops dead jobs")
	v.want(v.review("/ui/queue/delete?queue=q", "", "including the finished ones"), 200, "No queues yet")
}

func TestSchedulesArePagedAndFailuresNeedAttention(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	for i := range 52 {
		b.Do(fmt.Sprintf("PUT /v1/schedules/s%02d", i), `{"topic":"t","value":1,"every":"1h"}`, nil)
	}
	b.Do("PUT /v1/schedules/orphan", `{"topic":"gone","value":1,"every":"1s"}`, nil)
	b.Do("DELETE /v1/topics/gone", "", nil)
	for path, want := range map[string]int{"queues/schedules": 53, "queues/schedules?q=S": 52, "queue/schedules?queue=q": 52} {
		names, pages := v.collect("/ui/"+path, `name="schedule" value="(.*?)"`)
		if len(names) != want || len(slices.Compact(names)) != want || pages != 2 {
			t.Errorf("%s lists %v on %d pages, want %d on 2", path, names, pages, want)
		}
	}
	v.await("/ui/queues/schedules?q=orphan", "Failing")
	if page := v.want("GET /ui/", 200, "Schedule</span> orphan"); strings.Contains(page, "no queue reads its topic") {
		t.Error("the overview does not name the schedule's own error")
	}
	b.Create("unread", 1)
	b.Do("PUT /v1/schedules/unread", `{"topic":"unread","value":1,"every":"1h"}`, nil)
	v.want("GET /ui/", 200, "no queue reads its topic")
}

func TestQueuePagesNeedPermissions(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	admin := visit(t, b)
	const definition = `{"from":"earliest","topics":["t"],"retryDelay":"1h"}`
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", definition, nil)
	b.Do("PUT /v1/queues/private", definition, nil)
	b.Do("PUT /v1/schedules/s", `{"topic":"t","value":"payload","every":"1h"}`, nil)
	for range 2 {
		admin.want("POST /ui/topic/produce?topic=t value=payload", 200, "Record produced")
	}
	work(t, b, 1, "nack?reason=busy")
	work(t, b, 1, "nack?dead=true")
	admin.await("/ui/queue/dead-letters?queue=q", "payload")
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"t","operation":"describe"},
		{"principal":"ann","resource":"group","name":"q","operation":"describe"}]}`, nil)
	v.want("POST /ui/sign-in?next=/ui/queues user=ann&password=pw", 200, "queue=q")

	for path, status := range map[string]int{
		"queues?": 200, "queues/schedules?": 200, "queue?": 200, "queue/failures?": 200, "queue/workers?": 200, "queue/settings?": 200,
		"queue/jobs?": 403, "queue/job?id=t:0:0&": 403, "queues/find?id=t:0:0&": 403, "queue/dead-letters?": 403,
	} {
		page := v.want("GET /ui/"+path+"queue=q", status, "")
		for _, hidden := range []string{"payload", "private", "busy", `name="do"`} {
			if strings.Contains(page, hidden) {
				t.Errorf("/ui/%s shows %s", path, hidden)
			}
		}
	}
	v.want("GET /ui/queue/jobs?queue=q", 403, "t:0:0")
	for _, change := range []string{
		"queue?queue=q do=pause", "queue?queue=q do=purge", "queue/jobs?queue=q do=cancel&selected=t:0:0", "queue/job?queue=q do=run&selected=t:0:0",
		"queue/dead-letters?queue=q do=discard-all", "queue/settings?queue=q lease=1m", "queue/delete?queue=q x=",
		"queues/schedules schedule=s&do=pause", "queue/schedules?queue=q schedule=s&do=delete",
	} {
		v.want("POST /ui/"+change+"&confirmed=", 403, "User:ann needs")
	}
}

func TestAReadyJobNamesWhatHoldsItBack(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 2)
	const job = "GET /ui/queue/job?queue=q&id=t:0:1"
	b.Do("PATCH /v1/queues/q", `{"maxLeased":1}`, nil)
	work(t, b, 1, "")
	v.want(job, 200, "held back by the limit maxLeased")
	b.Do("PATCH /v1/queues/q", `{"paused":true}`, nil)
	v.want(job, 200, "The queue is paused.")
}

func TestReplacedJobs(t *testing.T) {
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"ordering":"latest"}`, nil)
	b.Do("PUT /v1/queues/plain", `{"from":"earliest","topics":["t"]}`, nil)
	for i := range 3 {
		b.Add("t", 0, client.Record{Key: []byte("k"), Value: fmt.Append(nil, "job-", i)})
	}
	work(t, b, 1, "ack?")
	v := visit(t, b)

	v.await("/ui/queue?queue=q", "0 canceled, 2 replaced.")
	v.want("GET /ui/queue/jobs?queue=q&q=t:0:0", 200, "A later job of its key has taken its place.")
	if got, _ := v.collect("/ui/queue/jobs?queue=q&state=replaced", `</span> job-(\d+)<`); !slices.Equal(got, numbers(0, 2)) {
		t.Errorf("the replaced jobs are %v", got)
	}
	v.want("POST /ui/queue/jobs?queue=q&state=all do=rerun&selected=t:0:1", 200, "would not run, because its key has the later job t:0:2")
	for id, want := range map[string]bool{"t:0:1": false, "t:0:2": true} {
		if isOffered := strings.Contains(v.want("GET /ui/queue/job?queue=q&id="+id, 200, ""), "Run again"); isOffered != want {
			t.Errorf("the page of %s offers to run it again: %t", id, isOffered)
		}
	}
	v.want("GET /ui/queue/settings?queue=q", 200, "only the latest job of a key runs")
	for queue, isLatest := range map[string]bool{"q": true, "plain": false} {
		hasFilter := strings.Contains(v.want("GET /ui/queue/jobs?queue="+queue, 200, ""), "state=replaced")
		hasCap := strings.Contains(v.want("GET /ui/queue/settings?queue="+queue, 200, ""), "maxPerKey")
		if hasFilter != isLatest || hasCap == isLatest {
			t.Errorf("queue %s offers the filter: %t, and maxPerKey: %t", queue, hasFilter, hasCap)
		}
	}
}
