//go:build integration || console

package console_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// awaitNextMillisecond separates two requests on the clock by which a ledger orders them.
func awaitNextMillisecond(t *testing.T) {
	now := time.Now().UnixMilli()
	nodetest.Await(t, "the clock", func() bool { return time.Now().UnixMilli() > now })
}

func TestPurgeCancelsOnlyReviewedJobs(t *testing.T) {
	t.Parallel()
	for options, result := range map[string]string{
		"":             "Canceled 1 job.",
		"&retrying=on": "Canceled 2 jobs.",
	} {
		b, v := startQueue(t, 4)
		work(t, b, 1, "nack?reason=busy")
		work(t, b, 1, "nack?dead=true")
		var leased []struct{ Receipt string }
		b.Do("POST /v1/queues/q/receive?topic=t&wait=10s&lease=1h", "", &leased)
		v.await("/ui/queue/dead-letters?queue=q", "All errors (1)")
		purge := v.review("/ui/queue?queue=q", "do=purge", "This cancels 1 job of q") + options

		awaitNextMillisecond(t)
		b.Do("POST /v1/queues/q/nack?receipt="+url.QueryEscape(leased[0].Receipt), "", nil)
		b.Do("POST /v1/queues/q/dead-letters/retry?all=true", "", nil)
		addRecords(b, "t", 0, 1)
		v.want(purge, 200, result)

		b.Do("POST /v1/queues/q/jobs/t:0:3/retry", "", nil)
		v.want(purge, 200, "Nothing was changed")
		b.Do("POST /v1/groups/q/seek", `{"topic":"t","to":"earliest"}`, nil)
		v.want(purge, 409, "a seek has moved the queue")
	}
}

func TestConfirmationsSpareAFailedJobThatWasRetried(t *testing.T) {
	t.Parallel()
	for delay, state := range map[string]string{"0s": "ready", "1h": "waiting"} {
		b, v := startQueue(t, 1)
		work(t, b, 1, "nack?delay=10m")
		purge := v.review("/ui/queue?queue=q", "do=purge", "Also cancel 1 job delivered before") + "&retrying=on"
		cancel := v.review("/ui/queue/jobs?queue=q", "do=cancel&selected=t:0:0", "cancels 1 job")
		awaitNextMillisecond(t)
		b.Do("POST /v1/queues/q/jobs/t:0:0/retry?delay="+delay, "", nil)
		v.want(purge, 200, "Nothing was changed")
		v.want(cancel, 200, "since your review, and its state is "+state)
	}
}

func TestPurgeClaimsNoCountThatOtherPagesContradict(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	work(t, b, 2, "nack?dead=true")
	v.await("/ui/queue/dead-letters?queue=q", "All errors (2)")
	purge := v.review("/ui/queue?queue=q", "do=purge", "This cancels 1 job of q")
	b.Do("POST /v1/queues/q/dead-letters/retry?all=true", "", nil)
	v.want(purge, 200, "Canceled 1 job. Any others were kept.")

	v.want("GET /ui/queue/jobs?queue=q", 200, "Retrying <strong>0</strong>")
	v.review("/ui/queue?queue=q", "do=purge", "It keeps 0 waiting for a first delivery, 2 delivered before or retried by hand, and 0 leased.")
}

func TestJobListOffersOnlyActionsThatFitARow(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	wantButtons := func(want string) {
		t.Helper()
		got, _ := v.collect("/ui/queue/jobs?queue=q&state=all", `name="do" value="(run|rerun|cancel)"`)
		if strings.Join(got, " ") != want {
			t.Errorf("the actions are %q, want %q", got, want)
		}
	}
	wantButtons("cancel")
	work(t, b, 1, "nack?")
	wantButtons("run cancel")
	b.Do("POST /v1/queues/q/jobs/t:0:0/retry", "", nil)
	work(t, b, 1, "ack?")
	wantButtons("rerun")
}

func TestCancelSparesAJobThatWasRestored(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 1)
	cancel := v.review("/ui/queue/jobs?queue=q", "do=cancel&selected=t:0:0", "cancels 1 job")
	v.want(cancel, 200, "Canceled 1 job")
	v.want(cancel, 200, "it was already canceled")
	awaitNextMillisecond(t)
	b.Do("POST /v1/queues/q/jobs/t:0:0/retry", "", nil)
	v.want(cancel, 200, "since your review, and its state is ready")
}

func TestReplayThatHasGrownIsPreviewedAgain(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 9)
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"offset","offset":2}`, nil)
	replay := v.previewSeek("/ui/group/seek?group=g&topic=t&to=earliest", "Replays up to 2<")
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"latest"}`, nil)
	v.want(replay, 409, "Replays up to 9<")
	v.want(replay+"&grow=on", 200, "replays up to 9 records")
	if strings.Contains(v.want("GET /ui/group/seek?group=g&topic=t&to=earliest", 200, "already there"), "Move offsets") {
		t.Error("a seek without an effect is offered")
	}
}

func TestSeekOfAKafkaGroupThatStopsAfterThePreview(t *testing.T) {
	t.Parallel()
	b, v := startQueue(t, 3)
	member, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr), kgo.ConsumerGroup("k"), kgo.ConsumeTopics("t"), kgo.DisableAutoCommit())
	if err != nil {
		t.Fatal(err)
	}
	defer member.Close()
	if err := member.CommitRecords(t.Context(), member.PollRecords(t.Context(), 1).Records()...); err != nil {
		t.Fatal(err)
	}
	replay := v.previewSeek("/ui/group/seek?group=k&topic=t&to=earliest", "Stop the consumers")
	member.LeaveGroup()
	v.want(replay, 200, "replays up to 1 record")
}

func TestReviewsNameWhatIsInTheTopic(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	v := visit(t, b)
	b.Create("t", 1)
	b.Do("PUT /v1/queues/q", `{"topics":["t"]}`, nil)
	addRecords(b, "t", 0, 5)
	b.Do("POST /v1/groups/g/seek", `{"topic":"t","to":"offset","offset":1}`, nil)
	work(t, b, 2, "ack?")
	work(t, b, 1, "nack?dead=true")
	v.await("/ui/queue/dead-letters?queue=q", "All errors (1)")
	v.want("POST /ui/topic/delete?topic=dlq.q", 200, `• 1 open dead letter of queue "q"`)

	const settings = "POST /ui/topic/settings?topic=t "
	v.want(settings+"retentionBytes=10&retainUnsettled=true", 200,
		`up to 3 of its 5 records. That includes up to 2 unfinished records of group "g". Unfinished jobs keep 1 further expired record`)
	v.want(settings+"retentionBytes=10", 200,
		`up to 4 of its 5 records. That includes up to 3 unfinished records of group "g". That includes up to 1 unfinished job of queue "q".`)
}

func TestAccessReviewsNameTheirObject(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/anna", `{"password":"pw"}`, nil)
	b.Do("PUT /v1/quotas", `{"principal":"anna","connections":7}`, nil)
	var token struct{ ID string }
	b.Do("POST /v1/tokens", `{"user":"anna","description":"nightly export"}`, &token)
	v.want("POST /ui/sign-in user=admin&password=secret", 200, "")

	v.want("POST /ui/access/quotas principal=user:anna&fetch=1MiB", 200, "The quota of User:anna is: produce unlimited, fetch unlimited, connections 7")
	revoke := v.review("/ui/access/tokens", "delete="+token.ID, "User: anna\nDescription: nightly export")
	v.want(revoke, 200, "of anna is revoked")
	v.want(revoke, 200, "already revoked")
	v.want("POST /ui/access/users user=anna&password=other", 409, `placeholder="Enter it again" required`)
}

func TestSuccessLeadsToAPageThatOpens(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"topic","name":"*","operation":"write"},
		{"principal":"ann","resource":"topic","name":"*","operation":"create"}]}`, nil)
	v.want("POST /ui/sign-in user=ann&password=pw", 200, "")
	v.want("POST /ui/topics/new topic=t&partitions=1", 200, "Topic created")
	v.want("POST /ui/topic/produce?topic=t value=1", 200, "Record produced at offset 0 of partition 0")
	v.want("POST /ui/sign-in user=admin&password=secret", 200, "")
	v.want("POST /ui/topics/new topic=wide&partitions=300", 200, "Topic created with 300 partitions")
}
