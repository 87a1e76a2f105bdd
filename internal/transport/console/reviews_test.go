//go:build integration || console

package console_test

import (
	"fmt"
	"maps"
	"net/url"
	"strings"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// fillIn loads a form of settings, and returns all its fields with the given edits.
func (v *visitor) fillIn(path, edits string) string {
	v.t.Helper()
	fields := hiddenFields(v.want("GET "+path, 200, "Review changes"))
	for name, values := range maps.Clone(fields) {
		if setting, isShown := strings.CutPrefix(name, "was-"); isShown {
			fields[setting] = values
		}
	}
	edited, _ := url.ParseQuery(edits)
	maps.Copy(fields, edited)
	return fields.Encode()
}

// addRecords writes each record in its own batch.
func addRecords(b *nodetest.Broker, topic string, partition, n int) {
	for range n {
		b.Add(topic, partition, client.Record{Key: []byte("k"), Value: []byte("v")})
	}
}

func TestTopicSettingsKeepTheChangesOfOthers(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"retentionMs":"90d"}}`, nil)
	const settings = "/ui/topic/settings?topic=t"

	form := v.fillIn(settings, "maxRecordBytes=512 KiB")
	b.Do("PATCH /v1/topics/t", `{"partitions":2,"config":{"retentionMs":"200d"}}`, nil)
	confirm := v.review(settings, form, "Maximum record size: 1MiB (default) → 512KiB</p>")
	b.Do("PATCH /v1/topics/t", `{"config":{"retentionMs":"365d"}}`, nil)
	v.want(confirm, 200, "Settings saved")
	v.want(confirm, 200, "already have these values")
	var got core.TopicInfo
	b.Do("GET /v1/topics/t", "", &got)
	if *got.Config.RetentionMS != 365*86_400_000 || *got.Config.MaxRecordBytes != 512<<10 || got.Partitions != 2 {
		t.Errorf("topic = %+v", got.Topic)
	}

	confirm = v.review(settings, v.fillIn(settings, "retentionMs=400d"), "365d → 400d")
	v.want(confirm+"&form-back=", 200, `name="retentionMs" value="400d"`)
	b.Do("PATCH /v1/topics/t", `{"config":{"retentionMs":"500d"}}`, nil)
	v.want(confirm, 200, "500d → 400d")
}

func TestAGrownLossIsReviewedAgain(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"],"from":"earliest"}`, nil)
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"earliest"}`, nil)
	b.Create("u", 1)
	add := func(n int) {
		addRecords(b, "t", 0, n)
		addRecords(b, "u", 0, n)
	}
	add(3)
	forms := []struct{ path, fields, done string }{
		{"/ui/topic/settings?topic=u", "retentionBytes=10", "Settings saved"},
		{"/ui/group/delete?group=g", "", "is deleted"},
		{"/ui/queue/delete?queue=q", "", "is deleted"},
		{"/ui/topic/delete?topic=u", "", "is deleted"},
	}
	var stale, fresh []string
	for _, form := range forms {
		stale = append(stale, v.review(form.path, form.fields, "3 "))
	}
	add(4)
	for i, form := range forms {
		v.want(stale[i], 200, "This has changed since your review")
		fresh = append(fresh, v.review(form.path, form.fields, "7 "))
	}
	add(2)
	for i, form := range forms {
		v.want(fresh[i], 200, form.done)
	}
}

func TestAnotherUsersTopicIsNotCreatedAgain(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Do("POST /v1/topics", `{"name":"short","config":{"retentionMs":"1h"}}`, nil)
	b.Do("POST /v1/topics", `{"name":"wide","partitions":37}`, nil)
	v.want("POST /ui/topics/new topic=short", 409, "already exists")
	v.want("POST /ui/topics/new topic=wide", 409, "already exists")
	v.want("POST /ui/topics/new topic=mine", 200, "Topic created")
	v.want("POST /ui/topics/new topic=mine", 409, "already exists")
}

func TestTopicReviewSaysWhatIsLost(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Create("t", 1)
	const settings = "/ui/topic/settings?topic=t"
	harmless := v.review(settings, "retentionBytes=10", "would delete 0 of its 0 records")
	addRecords(b, "t", 0, 3)
	v.want(harmless, 200, "Apply and delete records?")

	for form, want := range map[string]string{
		"retentionBytes=10":     "unlimited (default) → 10B\n\nThis would delete up to 2 of its 3 records.",
		"retentionMs=1 hour":    "7d (default) → 1h\n\nThis would delete 0 of its 3 records.",
		"cleanupPolicy=compact": "Compaction would delete up to 3 records",
		"retentionMs=default":   "already have these values",
	} {
		v.want("POST "+settings+" "+form, 200, want)
	}
	v.want("POST "+settings+" retentionMs=-5d", 400, `invalid value "-5d": must be greater than 0`)
	v.want("POST "+settings+" retentionMs=6M", 400, "a month has no fixed length")
}

func TestQueueSettingsKeepTheChangesOfOthers(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	const settings = "/ui/queue/settings?queue=q"
	form := v.fillIn(settings, "lease=2 minutes")
	b.Do("PATCH /v1/queues/q", `{"maxRate":"10/s"}`, nil)
	v.want(v.review(settings, form, "<p>Lease: 30s → 2m</p>"), 200, "Settings saved")
	var got struct{ Lease, MaxRate string }
	b.Do("GET /v1/queues/q", "", &got)
	if got.Lease != "2m" || got.MaxRate != "10/1s" {
		t.Errorf("settings = %+v", got)
	}
	v.want("POST "+settings+" lease=30", 400, "it has no unit")
}

func TestNewDeadLetterTopicNamesTheOpenLetters(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	const settings = "/ui/queue/settings?queue=q"
	v.want("POST "+settings+" deadLetterTopic=t", 400, "the queue reads that topic")
	withoutLetters := v.review(settings, "deadLetterTopic=other", "dlq.q → other</p>")
	work(t, b, 1, "nack?dead=true&reason=bad-image")
	v.await("/ui/queue/dead-letters?queue=q", "bad-image")
	v.want(withoutLetters, 200, "This leaves 1 open dead letter in dlq.q")
}

func TestDeletionsNameTheirLossAndSpareASuccessor(t *testing.T) {
	t.Parallel()
	for path, c := range map[string]struct{ remove, loss string }{
		"/ui/topic/delete?topic=t": {"topics/t", `• 3 records
• 3 unfinished records of group "g"
• 3 unfinished jobs of queue "q"
• the target of schedule "s"`},
		"/ui/queue/delete?queue=q": {"queues/q", "q, which has 3 unfinished jobs"},
		"/ui/group/delete?group=g": {"groups/g", "g, which has 3 unfinished records"},
	} {
		t.Run(c.remove, func(t *testing.T) {
			t.Parallel()
			b, v := startQueue(t, 3)
			b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"earliest"}`, nil)
			b.Do("PUT /v1/schedules/s", `{"topic":"t","every":"1d","value":1}`, nil)
			stale := v.review(path, "", c.loss)

			b.Do("DELETE /v1/"+c.remove, "", nil)
			b.Do("POST /v1/topics", `{"name":"t","partitions":1}`, nil)
			b.Do("PUT /v1/queues/q", `{"topics":["t"],"retryDelay":"1h"}`, nil)
			b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`, nil)
			v.want(stale, 200, "has changed since your review")
			v.want("GET /v1/"+c.remove, 200, "")

			confirm := v.review(path, "", "This deletes")
			v.want(confirm, 200, "is deleted")
			v.want(confirm, 200, "no longer exists")
			v.want("GET /v1/"+c.remove, 404, "")
		})
	}
}

// previewSeek checks the preview of a seek, and returns the request that confirms it.
func (v *visitor) previewSeek(path, effect string) string {
	v.t.Helper()
	page := v.want("GET "+path, 200, effect)
	_, belowHeading, _ := strings.Cut(page, `class="tabs"`) // a queue's heading has a form too
	fields := hiddenFields("<main" + belowHeading)
	if button := confirmButton.FindStringSubmatch(page); button != nil {
		fields.Set("confirmed", button[1])
	}
	return "POST " + path + " " + fields.Encode()
}

func TestSeekMovesToThePreviewedOffsets(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	for i, target := range []string{"to=latest", "to=offset&offset=1000", "to=time&time=2099-01-01"} {
		group := fmt.Sprint("g", i)
		b.Do("POST /v1/groups/"+group+"/seek", `{"topic":"t","to":"earliest"}`, nil)
		end := b.Count("t")
		confirm := v.previewSeek("/ui/group/seek?topic=t&group="+group+"&"+target, fmt.Sprintf("Skips up to %d<", end))
		addRecords(b, "t", 0, 2)
		for _, result := range []string{fmt.Sprintf("skips up to %d records", end), "already there"} {
			v.want(confirm, 200, result)
			if got := b.Committed(group, "t", 0); got != end {
				t.Errorf("%s: the group is at %d, want %d", target, got, end)
			}
		}
	}

	confirm := v.previewSeek("/ui/queue/seek?queue=q&topic=t&to=latest", "Skips up to 9<")
	addRecords(b, "t", 0, 2)
	v.want(confirm, 200, "skips up to 9 jobs")
	v.want(confirm, 200, "already there")
	var q topology.QueueStatus
	b.Do("GET /v1/queues/q", "", &q)
	if q.Backlog != 2 {
		t.Errorf("the queue has %d jobs, want the 2 that arrived after the preview", q.Backlog)
	}
}

func TestSeekWithAnotherEffectIsPreviewedAgain(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 5)
	passed := v.previewSeek("/ui/queue/seek?queue=q&topic=t&to=offset&offset=2", "Skips up to 2<")
	work(t, b, 3, "ack?")
	v.want(passed, 409, "Replays up to 1<")

	movedBack := v.previewSeek("/ui/queue/seek?queue=q&topic=t&to=latest", "Skips up to 2<")
	b.Do("POST /v1/groups/q/seek", `{"topic":"t","to":"earliest"}`, nil)
	v.want(movedBack, 409, "Skips up to 5<")
}

func TestQueueSeekToATimeRepeatsNoEarlierJob(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	confirm := v.previewSeek("/ui/queue/seek?queue=q&topic=t&to=time&time=2099-01-01", ">None<")
	work(t, b, 3, "ack?")
	v.want(confirm, 200, "already there")
	if got := b.Committed("q", "t", 0); got != 3 {
		t.Errorf("the queue is at %d, want 3", got)
	}
}

func TestSeekPreview(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Create("t", 51)
	addRecords(b, "t", 0, 1)
	addRecords(b, "t", 50, 2)
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`, nil)
	const seek = "GET /ui/group/seek?group=g&topic=t&to="

	page := v.want(seek+"earliest", 200, `Total</strong><td><span class="badge warn">Replays up to 3<`)
	if strings.Contains(page, `name="partition"`) {
		t.Error("the preview has a field that its form ignores")
	}
	v.want(seek+"offset&offset=1&partition=50&edit=1", 200, `name="partition" type="number" min="0" value="50"`)

	for text, want := range map[string]struct {
		status int
		text   string
	}{
		"15":                   {400, "an age with a unit"},
		"1799145600":           {400, "it looks like seconds"},
		"@15":                  {200, "is read as milliseconds"},
		"2099-01-01":           {200, "is in the future"},
		"2020-01-05 10:40 UTC": {200, "2020-01-05T10:40:00Z?"},
	} {
		v.want(seek+"time&time="+url.QueryEscape(text), want.status, want.text)
	}
	v.want("GET /ui/topic?topic=t&from=time&time=1799145600", 200, "it looks like seconds")
}

func TestPlanNamesRangesByPosition(t *testing.T) {
	t.Parallel()
	visit(t, nodetest.Start(t)).want("GET /ui/cluster/plan?change=restart&broker=0", 200, "Writes stop: range 0.0–")
}
