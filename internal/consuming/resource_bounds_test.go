package consuming

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// A commit that names positions does not count as done while the client may not have the answer yet.
func TestACommitByOffsetWhileTheResponseIsWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.produce(topic, 0, `1`, `2`)
		w.register("c", "g", earliest, "t")
		slow := newSlowWriter()
		go w.serve(slow, "c")
		synctest.Wait()
		commit := func() reply {
			return w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c", "", `{"positions":[{"topic":"t","partition":0,"offset":1}]}`)
		}
		if r := commit(); r.status != 503 || r.header.Get("Retry-After") == "" {
			t.Errorf("commit while the answer is written: %d %s", r.status, r.body)
		}
		if at := w.committed("g", topic, 0); at != 0 {
			t.Errorf("committed %d", at)
		}
		close(slow.release)
		synctest.Wait()
		if r := commit(); r.status != 204 {
			t.Errorf("commit afterwards: %d %s", r.status, r.body)
		}
		if at := w.committed("g", topic, 0); at != 1 {
			t.Errorf("committed %d, want 1", at)
		}
	})
}

// A commit over another connection than the poll waits for the client's machine to confirm the answer.
func TestCommitsOverAnotherConnection(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	addr := w.listen()
	post := func(client *http.Client, path, body string) int {
		t.Helper()
		resp, err := client.Post("http://"+addr+"/v1/consumer/"+path, "", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = resp.Body.Close() }()
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode
	}
	polls, commits := &http.Client{Transport: &http.Transport{}}, &http.Client{Transport: &http.Transport{}}
	defer polls.CloseIdleConnections()
	defer commits.CloseIdleConnections()
	for i := range topology.Offset(4) {
		w.produce(topic, 0, `1`)
		if status := post(polls, "poll?consumerId=c", ""); status != 200 {
			t.Fatalf("poll %d: %d", i, status)
		}
		body := fmt.Sprintf(`{"positions":[{"topic":"t","partition":0,"offset":%d}]}`, i+1)
		if i%2 == 0 {
			body = ""
		}
		if status := post(commits, "commit?consumerId=c", body); status != 204 {
			t.Errorf("commit %d: %d", i, status)
		}
		if at := w.committed("g", topic, 0); at != i+1 {
			t.Errorf("commit %d was answered, but the position is %d", i, at)
		}
	}
}

// The policy decides for all partitions of a topic or for none, wherever a crash comes between their positions: what was
// there before the group is never delivered to one that starts at the end.
func TestARegistrationThatIsCutShort(t *testing.T) {
	const partitions = 6
	for stored := range partitions + 1 {
		w := newTestBroker(t)
		topic := w.topics.Create("t", partitions)
		for p := range topology.Partition(partitions) {
			w.produce(topic, p, `0`, `0`)
		}
		var appends atomic.Int64
		w.logs.FailAppend = func(topology.LogID) error {
			if appends.Add(1) > int64(stored) {
				return topology.ErrUnavailable
			}
			return nil
		}
		r := w.do(context.Background(), "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t&onNewGroup="+latest, "", "")
		if (r.status == 200) != (stored == partitions) {
			t.Errorf("register with %d of %d positions stored: %d", stored, partitions, r.status)
		}
		w.restart()
		w.logs.FailAppend = nil
		w.register("c", "g", latest, "t")
		for p := range topology.Partition(partitions) {
			w.produce(topic, p, `1`)
		}
		if n := w.pollAll("c"); n != partitions {
			t.Errorf("%d records after a crash with %d positions stored, want the %d that came since", n, stored, partitions)
		}
	}
}

// countedTopics counts the topics that are looked up by name.
type countedTopics struct {
	*consumingtest.Topics
	lookups atomic.Int64
}

func (c *countedTopics) Lookup(name string) (topology.Topic, bool) {
	c.lookups.Add(1)
	return c.Topics.Lookup(name)
}

// Traffic on topics that nobody consumes does not have all groups looked at, again and again, for the one that waits for
// a topic to come.
func TestTrafficOnOtherTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topics := &countedTopics{}
		w := newTestBroker(t, func(c *testConfig) { topics.Topics = c.Topics.(*consumingtest.Topics); c.Topics = topics })
		stop := w.run()
		defer stop()
		busy := w.topics.Create("busy", 1)
		w.register("c", "g", latest, "later")
		before := topics.lookups.Load()
		for range 500 {
			w.produce(busy, 0, `1`)
			time.Sleep(time.Millisecond)
		}
		if n := topics.lookups.Load() - before; n > 12 {
			t.Errorf("%d lookups in half a second, want one in 50ms", n)
		}
	})
}

// T3: whoever still holds a topic that was deleted does not bring its positions back.
func TestADeletedTopicDoesNotComeBack(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.flush()
	w.restart()
	held := w.s.store.Topic(topic)
	w.topics.Delete(topic.ID)
	if err := w.s.ForgetTopic(topic.ID); err != nil {
		t.Fatal(err)
	}
	for _, tp := range []*offsets.Topic{held, w.s.store.Topic(topic)} {
		if _, err := w.s.store.Load(tp, 0); err != nil {
			t.Fatal(err)
		}
		w.s.store.Set(tp, 0, "g", offsets.Change{Entry: offsets.Entry{Offset: 1}})
	}
	_ = w.s.store.FlushDirty(t.Context())
	if err := w.s.store.SaveCache(); err != nil {
		t.Fatal(err)
	}
	if n := len(w.s.store.LoadedTopics()); n != 0 {
		t.Errorf("%d topics have positions in memory", n)
	}
	if n := len(w.kv.Entries); n != 0 {
		t.Errorf("the local database has %d entries", n)
	}
	if n := w.s.store.Backlog(); n != 0 {
		t.Errorf("%d logs wait to be written or saved", n)
	}
}

// A topic that is named twice is one subscription, which ends with the last member that has it.
func TestTopicsThatAreNamedTwice(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("a", "g", earliest, "t", "u", "t")
	w.register("b", "g", earliest, "t")
	g := w.s.members.Table.Group("g")
	ses, _ := w.session("a")
	if n := len(ses.Subs); n != 2 {
		t.Errorf("%d subscriptions, want 2", n)
	}
	for _, id := range []string{"a", "b"} {
		w.produce(topic, 0, `1`)
		if g.Subs["t"] == nil {
			t.Fatalf("the subscription ended before %s left", id)
		}
		w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId="+id, "", "")
	}
	if n := len(g.Subs) + len(w.s.members.Notifier.Watchers(topic.Log(0))) + w.s.members.Notifier.Subscriptions(topic.ID); n != 0 {
		t.Errorf("%d subscriptions are left of members that left", n)
	}
}

// trackedEncoder counts the forms that hold buffers.
type trackedEncoder struct{ core.Encoder }

// A poll that waits holds no buffers, neither of its own nor of the answers before.
func TestPollsThatWaitHoldNoBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.register("c", "g", earliest, "t")
		var encoders []weak.Pointer[trackedEncoder]
		tracked := core.Encoding{New: func(b *core.Buffer) core.Encoder {
			e := &trackedEncoder{codec.PollJSON.New(b)}
			encoders = append(encoders, weak.Make(e))
			return e
		}}
		held := func() (n int) {
			runtime.GC()
			for _, e := range encoders {
				if e.Value() != nil {
					n++
				}
			}
			return n
		}
		ses, _ := w.session("c")
		for i := range 3 {
			got := make(chan leader.Result, 1)
			go func() {
				p, err := w.s.leader.Dispatcher.Poll(members.WithImplicitAcks(t.Context()), ses.LocalSession, &leader.Query{PollRequest: core.PollRequest{
					FetchLimits: core.FetchLimits{Wait: 30 * time.Second, MaxBytes: 1 << 20, MaxRecords: 10}, Encoding: tracked,
				}})
				if err != nil {
					t.Error(err)
				}
				got <- p
			}()
			synctest.Wait()
			if n := held(); n != 0 || w.reservedMemory() != 0 {
				t.Errorf("round %d: %d buffers are held by a poll that waits", i, n)
			}
			w.produce(topic, 0, fmt.Sprint(i))
			p := <-got
			if p.Outcome != core.PollRecords || held() != 1 {
				t.Fatalf("round %d: %s, %d buffers", i, p.Outcome, held())
			}
			p.Body.Release()
			ses.MarkWritten(p.Transfer, true)
		}
	})
}

func TestAppendsSkipGroupsThatDoNotPoll(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	for _, name := range []string{"active", "idle", "late"} {
		w.register(name, name, earliest, "t")
	}
	w.produce(topic, 0, "0")
	w.want(w.poll("active"), "t@0=0")
	if groups := w.s.members.Notifier.Watchers(topic.Log(0)); len(groups) != 1 || groups[0] != "active" {
		t.Errorf("the next append notifies %d groups, want only the active one", len(groups))
	}
	w.want(w.poll("late"), "t@0=0")
	w.produce(topic, 0, "1")
	w.want(w.poll("active"), "t@1=1")
	w.want(w.poll("late"), "t@1=1")
}
