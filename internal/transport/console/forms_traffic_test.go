//go:build console

package console_test

import (
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// TestEveryFormUnderTraffic has two users review each form. Producers, failing workers, a consumer and a
// colleague act before each of them confirms, so the second also finds the first one's work done.
func TestEveryFormUnderTraffic(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		f := &trafficFixture{fixture: startFixture(t), seen: map[string]bool{}}
		f.reset()
		b := newBrowser(t, f.Cluster, f.typed)
		for _, tr := range b.crawl("/ui/") {
			if !strings.HasSuffix(tr.String(), "Sign out") {
				f.compare(tr.String(), func(b *browser) action { return b.open(tr) })
			}
		}
		// The crawl tries each button on one object only.
		for _, button := range [][2]string{
			{"/ui/queue?queue=q", "Purge backlog"},
			{"/ui/queue/jobs?queue=q&state=all", "Run again"},
			{"/ui/queue/jobs?queue=q&state=retrying", "Run now"},
			{"/ui/queue/jobs?queue=q", "Cancel jobs"},
			{"/ui/queue/seek?queue=q&topic=jobs&to=earliest", "Move offsets"},
			{"/ui/group/seek?group=mail&topic=events&to=earliest", "Move offsets"},
			{"/ui/queue/jobs?queue=sync&state=acked", "Run again"},
			{"/ui/queue/dead-letters?queue=sync", "Retry all"},
		} {
			f.compareButton(button[0], button[1])
		}
		f.isConsumerStopped = true
		f.compareButton("/ui/group/seek?group=mail&topic=events&to=earliest", "Move offsets")
		for _, e := range effects {
			if !f.seen[e.name] {
				t.Errorf("no form has had the effect %q", e.name)
			}
		}
	})
}

// facts are what the API says of the fixture.
type facts struct {
	state     map[string]string
	jobs      map[string]topology.QueueState // by queue and id
	letters   map[string]int                 // open ones, by queue or group
	committed map[string]int                 // by group
}

// effect is something that forms do, and the words in which they count it.
type effect struct {
	name           string
	review, result string // patterns with N for the count; all their matches add up
	isBound        bool   // the result gives an upper bound
	count          func(before, after facts) int
}

var effects = []effect{
	{
		name: "canceled", review: `(?:This cancels|Also cancel|Force: cancel) N`, result: `Canceled N`,
		count: jobsThat(isUnfinished, is(topology.StateCanceled)),
	},
	{
		name: "run again", review: `This (?:runs|retries) N|Replays up to N`, result: `(?:Queued|Retried) N|replays up to N job`,
		count: jobsThat(topology.QueueState.IsFinished, isUnfinished),
	},
	{
		name: "wait ended", review: `ends the wait of N`, result: `The wait of N`,
		count: jobsThat(is(topology.StateWaiting), is(topology.StateReady)),
	},
	{
		name: "replaced", review: `closes N dead letters? without a retry`, result: `Closed N dead letters? without a retry`,
		count: jobsThat(isNot(topology.StateReplaced), is(topology.StateReplaced)),
	},
	{
		name: "letters closed", review: `(?:retries|redelivers|discards|closes) N dead`, result: `(?:Retried|Scheduled|Discarded|Closed) N`,
		count: func(before, after facts) int { return decrease(before.letters, after.letters) },
	},
	{
		name: "replayed", review: `Replays up to N`, result: `replays up to N record`, isBound: true,
		count: func(before, after facts) int { return decrease(before.committed, after.committed) },
	},
	{
		name: "skipped", review: `Skips up to N|gives up N`, result: `skips up to N|(?:Skipped the|The) record at offset`, isBound: true,
		count: func(before, after facts) int {
			return decrease(after.committed, before.committed) + jobsThat(isUnfinished, is(topology.StateSettled))(before, after)
		},
	},
}

type stateTest = func(topology.QueueState) bool

func isUnfinished(s topology.QueueState) bool { return !s.IsFinished() }

func is(want topology.QueueState) stateTest {
	return func(s topology.QueueState) bool { return s == want }
}

func isNot(other topology.QueueState) stateTest {
	return func(s topology.QueueState) bool { return s != other }
}

func jobsThat(were, are stateTest) func(before, after facts) int {
	return func(before, after facts) (n int) {
		for id, state := range before.jobs {
			if now, exists := after.jobs[id]; exists && were(state) && are(now) {
				n++
			}
		}
		return n
	}
}

// decrease sums the decreases of the values that both maps have.
func decrease(before, after map[string]int) (n int) {
	for name, value := range before {
		if now, exists := after[name]; exists {
			n += max(0, value-now)
		}
	}
	return n
}

// claimed adds up the counts that a pattern finds in a text. A match without a count stands for 1.
func claimed(pattern, text string) (sum int) {
	for _, match := range regexp.MustCompile(strings.ReplaceAll(pattern, "N", `(\d+)`)).FindAllStringSubmatch(text, -1) {
		n, err := strconv.Atoi(strings.Join(match[1:], ""))
		if err != nil {
			n = 1
		}
		sum += n
	}
	return sum
}

// trafficFixture adds the objects and the clients that change things between a review and its confirmation.
type trafficFixture struct {
	*fixture
	receipts []string        // of the jobs that workers were running at the review
	seen     map[string]bool // the effects that some form has had

	isConsumerStopped bool
}

// fallsDue is the delay of a job that is still delayed at the review, but no longer at the confirmation.
const fallsDue = 5 * time.Second

func (f *trafficFixture) reset() {
	for _, path := range []string{"queues/sync", "topics/updates", "topics/dlq.sync"} {
		f.api.Do("DELETE /v1/"+path, "")
	}
	f.clear()
	f.populate()

	// Of the key a, only the latest job may run again, and likewise of the dead jobs of b.
	f.do("POST /v1/topics", `{"name":"updates"}`)
	f.do("PUT /v1/queues/sync", `{"topics":["updates"],"ordering":"latest"}`)
	for _, job := range [][2]string{{"a", "ack?"}, {"a", "ack?"}, {"b", "nack?dead=true"}, {"b", "nack?dead=true"}} {
		f.do("POST /v1/topic/updates/messages?partitionKey="+job[0], "1")
		f.do("POST /v1/queues/sync/"+job[1]+"&receipt="+f.lease("sync", "updates", 1)[0], "")
	}

	// q gets a second dead job and two leased ones, and keeps a ready one.
	f.do("POST /v1/topic/jobs/messages?split=array", "[5,6,7]")
	f.work("maxRecords=1&wait=10s", "nack?dead=true&reason=corrupt")
	f.receipts = f.lease("q", "jobs", 2)
	f.consume()
	f.settle()
	f.do("POST /v1/topic/jobs/messages?delay="+fallsDue.String(), "8")
}

func (f *trafficFixture) lease(queue, topic string, n int) (receipts []string) {
	r := f.do(fmt.Sprintf("POST /v1/queues/%s/receive?topic=%s&maxRecords=%d&wait=10s&lease=1h", queue, topic, n), "")
	for _, job := range nodetest.Decode[[]struct{ Receipt string }](f.t, r) {
		receipts = append(receipts, url.QueryEscape(job.Receipt))
	}
	return receipts
}

// consume lets a member of mail finish a record.
func (f *trafficFixture) consume() {
	if !f.has("groups/mail") || !f.has("topics/events") {
		return
	}
	f.do("PUT /v1/consumer/register?group=mail&consumerId=mailer&topic=events", "")
	poll := f.do("POST /v1/consumer/poll?consumerId=mailer&ack=none&wait=10s&format=json&maxRecords=1", "")
	if id := poll.Header.Get("Skein-Poll-Id"); id != "" {
		f.do("POST /v1/consumer/commit?consumerId=mailer&ack="+url.QueryEscape(id), "")
	}
	f.do("POST /v1/consumer/goodbye?consumerId=mailer", "")
}

// traffic ignores the responses to requests for objects that a form may have changed or deleted.
func (f *trafficFixture) traffic() {
	f.api.Do("POST /v1/consumer/heartbeat?consumerId=stuck", "")
	for _, receipt := range f.receipts {
		f.api.Do("POST /v1/queues/q/nack?reason=timeout&receipt="+receipt, "")
	}
	f.receipts = nil
	if f.has("topics/jobs") {
		f.work("maxRecords=100&wait=0s", "nack?reason=timeout")
	}
	f.api.Do("POST /v1/queues/q/dead-letters/retry?id=jobs:0:3", "")
	if !f.isConsumerStopped {
		f.consume()
	}
	f.produce()
}

func (f *trafficFixture) observe() facts {
	now := facts{state: f.state(), jobs: map[string]topology.QueueState{}, letters: map[string]int{}, committed: map[string]int{}}
	for _, queue := range []string{"q", "paused", "sync"} {
		if r := f.api.Do("GET /v1/queues/"+queue+"/jobs?state=all", ""); r.Status == 200 {
			for _, job := range nodetest.Decode[topology.JobPage](f.t, r).Jobs {
				now.jobs[queue+" "+job.ID] = job.State
			}
		}
	}
	for topic, path := range map[string]string{"dlq.q": "queues/q", "dlq.sync": "queues/sync", "dlq.mail": "groups/mail"} {
		if r := f.api.Do("GET /v1/"+path+"/dead-letters/errors", ""); r.Status == 200 && f.has("topics/"+topic) {
			now.letters[path] = nodetest.Decode[struct{ Total int }](f.t, r).Total
		}
	}
	for _, group := range []string{"mail", "billing"} {
		if r := f.api.Do("GET /v1/groups/"+group, ""); r.Status == 200 {
			for _, p := range nodetest.Decode[topology.GroupDetail](f.t, r).Partitions {
				if p.Committed != nil {
					now.committed[group] = int(*p.Committed)
				}
			}
		}
	}
	return now
}

// hasReview reports whether sending a form shows a review first.
func hasReview(a action) bool {
	switch a.label {
	case "Create topic", "Produce record", "Create user", "Set password", "Create token", "Add ACL",
		"Pause", "Resume", "Pause queue", "Resume queue", "Move offsets":
		return false
	}
	return true
}

func (f *trafficFixture) compareButton(page, label string) {
	f.compare(page+" → "+label, func(b *browser) action {
		a, ok := b.do(action{url: page}).find(func(a action) bool { return a.label == label })
		if !ok {
			f.t.Fatalf("%s has no button %q", page, label)
		}
		return a
	})
}

func (f *trafficFixture) compare(name string, open func(*browser) action) {
	f.reset()
	b := newBrowser(f.t, f.Cluster, f.typed)
	var confirmations []action
	for range 2 {
		a := open(b)
		if hasReview(a) {
			d := b.do(a)
			var ok bool
			if a, ok = d.confirmation(); !ok {
				f.t.Errorf("%s: want a review, got %v", name, d)
				return
			}
		}
		a.fields.Del("grow") // it accepts more than the review
		confirmations = append(confirmations, a)
	}
	time.Sleep(fallsDue)
	for i, a := range confirmations {
		f.traffic()
		before := f.observe()
		d := b.do(a)
		f.judge(fmt.Sprintf("%s, user %d", name, i+1), a.text, d, before, f.observe())
	}
}

// judge compares a review, the page that its confirmation has led to, and the true effect.
func (f *trafficFixture) judge(name, review string, d document, before, after facts) {
	var changes []string
	for path, state := range after.state {
		if old := before.state[path]; state != old {
			changes = append(changes, path+": "+difference(old, state)+" → "+difference(state, old))
		}
	}
	hasChanged := len(changes) > 0
	switch {
	case d.status >= 500:
		f.t.Errorf("%s: %v", name, d)
	case hasChanged && d.outcome == "":
		f.t.Errorf("%s reports no change, but has made one: %v\n%s", name, d, strings.Join(changes, "\n"))
	case !hasChanged && d.outcome != "":
		f.t.Errorf("%s reports a success, but has changed nothing: %v", name, d)
	case !hasChanged && d.problems == "":
		f.t.Errorf("%s does not say why it has changed nothing: %v", name, d)
	}
	isQueueSeek := strings.Contains(name, "/ui/queue/seek")
	for _, e := range effects {
		if isQueueSeek && e.name == "wait ended" { // the jobs of a seek start over
			continue
		}
		if e.name == "letters closed" && strings.Contains(review, "closes the open dead letter of each") {
			continue
		}
		actual, reviewed, reported := e.count(before, after), claimed(e.review, review), claimed(e.result, d.outcome)
		f.seen[e.name] = f.seen[e.name] || actual > 0
		if actual > reviewed {
			f.t.Errorf("%s: %s: %d, but its review said %d", name, e.name, actual, reviewed)
		}
		isTrue := actual == reported
		if e.isBound || isQueueSeek {
			isTrue = actual <= reported
		}
		if !isTrue {
			f.t.Errorf("%s: %s: %d, but its result says %d: %v", name, e.name, actual, reported, d)
		}
	}
}
