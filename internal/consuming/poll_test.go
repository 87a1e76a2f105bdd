package consuming

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (w *testBroker) want(r reply, values ...string) {
	w.t.Helper()
	if got := r.values(w.t); !slices.Equal(got, values) {
		w.t.Errorf("got %v, want %v", got, values)
	}
}

// docs/internals/wire.md, 5.2: polling again commits, one batch for each partition and poll.
func TestPollingAgainCommits(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, `1`, `2`)
	w.produce(topic, 0, `3`)

	r := w.poll("c")
	equalJSON(t, r.body, `[{"topic":"t","token":"-9223372036854775808","rangeIndex":0,"version":1,"startOffset":"0","values":[1,2]}]`)
	if r.header.Get("Content-Type") != "application/json" || r.header.Get("Skein-Poll-Id") == "" || r.header.Get("Content-Length") == "" {
		t.Errorf("headers %v", r.header)
	}
	if at := w.committed("g", topic, 0); at != 0 {
		t.Errorf("the first poll committed %d", at)
	}
	w.want(w.poll("c"), "t@2=3")
	if at := w.committed("g", topic, 0); at != 2 {
		t.Errorf("the second poll committed %d, want 2", at)
	}
	r = w.poll("c")
	if r.status != 204 || r.header.Get("Retry-After") != "1" || r.header.Get("Cache-Control") != "no-store" {
		t.Errorf("a poll without news: %d %v", r.status, r.header)
	}
	if at := w.committed("g", topic, 0); at != 3 {
		t.Errorf("the third poll committed %d, want 3", at)
	}
}

// docs/internals/groups.md: ack names the answer, none gives it back.
func TestPollIDs(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	for _, v := range []string{`1`, `2`, `3`} {
		w.produce(topic, 0, v)
	}
	first := w.poll("c")
	w.want(first, "t@0=1")
	again := w.poll("c", "ack=none")
	w.want(again, "t@0=1")
	if at := w.committed("g", topic, 0); at != 0 || again.header.Get("Skein-Ack") != "" {
		t.Errorf("ack=none committed %d, said %q", at, again.header.Get("Skein-Ack"))
	}
	// The first answer was given back, so it can not be committed any more.
	r := w.poll("c", "chunks=one", "ack="+first.header.Get("Skein-Poll-Id"))
	w.want(r, "t@0=1")
	if got := r.header.Get("Skein-Ack"); got != "unknown" {
		t.Errorf("ack of what was given back: %q", got)
	}
	id := r.header.Get("Skein-Poll-Id")
	r = w.poll("c", "chunks=one", "ack="+id)
	w.want(r, "t@1=2")
	if got, at := r.header.Get("Skein-Ack"), w.committed("g", topic, 0); got != "committed" || at != 1 {
		t.Errorf("ack of the last answer: %q, committed %d", got, at)
	}
	// The answer was lost on its way, and the request is repeated: nothing more is committed, and 2 comes again.
	r = w.poll("c", "chunks=one", "ack="+id)
	w.want(r, "t@1=2")
	if got, at := r.header.Get("Skein-Ack"), w.committed("g", topic, 0); got != "repeated" || at != 1 {
		t.Errorf("ack sent again: %q, committed %d", got, at)
	}
	if r := w.poll("c", "ack="); r.status != 400 {
		t.Errorf("empty ack: %d", r.status)
	}
}

// D1, F14.2: a response that was not written completely counts as not delivered.
func TestAnAnswerThatWasCutOffIsDeliveredAgain(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, `1`)
	w.produce(topic, 0, `2`)
	if n := w.pollCut("c", 5); n == 0 {
		t.Fatal("nothing was written")
	}
	w.want(w.poll("c"), "t@0=1")
	w.want(w.poll("c"), "t@1=2")
	if at := w.committed("g", topic, 0); at != 1 {
		t.Errorf("committed %d, want 1", at)
	}
}

// docs/internals/groups.md; docs/internals/wire.md, 5.2: an origin is a connection or an id, another one rewinds.
func TestAnotherSessionRewinds(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	for _, v := range []string{`1`, `2`, `3`} {
		w.produce(topic, 0, v)
	}
	one, closeOne := w.conn()
	two, closeTwo := w.conn()
	defer closeTwo()
	const body = `{"id":"c","group":"g","topics":["t"],"onNewGroup":1}`
	for _, ctx := range []context.Context{one, two} {
		if r := w.do(ctx, "POST", "/v1/consumer/register", "", body); r.status != 200 || string(r.body) != "OK" {
			t.Fatalf("register: %d %s", r.status, r.body)
		}
	}
	poll := func(ctx context.Context) reply {
		return w.do(ctx, "POST", "/v1/consumer/poll", "application/json", "")
	}
	commit := func(ctx context.Context) reply { return w.do(ctx, "POST", "/v1/consumer/commit", "", "") }
	w.want(poll(one), "t@0=1")
	w.want(poll(two), "t@0=1")
	if r := commit(one); r.status != 409 || r.detail() != "Manual commit ignored: another origin reading" {
		t.Errorf("commit of the origin that lost the partition: %d %s", r.status, r.body)
	}
	if r := commit(two); r.status != 204 || r.header.Get("Retry-After") != "1" || r.header.Get("Cache-Control") != "no-store" {
		t.Errorf("commit: %d %v", r.status, r.header)
	}
	if at := w.committed("g", topic, 0); at != 1 {
		t.Errorf("committed %d, want 1", at)
	}
	w.want(poll(one), "t@1=2")
	closeOne()
	if r := poll(one); r.status != 409 || r.detail() != "Consumer not registered" {
		t.Errorf("poll over a closed connection: %d %s", r.status, r.body)
	}
	w.want(poll(two), "t@1=2")
}

func TestPollsAndCommitsOfUnknownConsumers(t *testing.T) {
	w := newTestBroker(t)
	conn, closed := w.conn()
	defer closed()
	for _, path := range []string{"poll", "commit", "goodbye", "poll?consumerId=x", "commit?consumerId=x", "goodbye?consumer_id=x"} {
		if r := w.do(conn, "POST", "/v1/consumer/"+path, "", ""); r.status != 409 || r.detail() != "Consumer not registered" {
			t.Errorf("%s: %d %s", path, r.status, r.body)
		}
	}
}

// docs/internals/wire.md, 5.2: at most one batch for each partition, visited round robin across polls, up to maxBytes.
func TestPollsGoRoundThePartitions(t *testing.T) {
	w := newTestBroker(t)
	a, b := w.topics.Create("a", 3), w.topics.Create("b", 1)
	w.register("c", "g", earliest, "a", "b")
	value := `"` + strings.Repeat("x", 998) + `"`
	for range 2 {
		for p := range topology.Partition(3) {
			w.produce(a, p, value)
		}
		w.produce(b, 0, value)
	}
	var order []string
	for range 8 {
		list := w.poll("c", "maxBytes=1200").batches(t)
		if len(list) != 1 {
			t.Fatalf("%d chunks, want one of 1000 bytes", len(list))
		}
		order = append(order, list[0].Topic+list[0].Token+"@"+list[0].StartOffset)
	}
	seen := map[string]bool{}
	for i, o := range order {
		if seen[o] || strings.HasSuffix(o, "@1") != (i >= 4) {
			t.Fatalf("not round robin: %v", order)
		}
		seen[o] = true
	}
	if list := w.poll("c").batches(t); list != nil {
		t.Errorf("more than there is: %v", list)
	}
	for range 3 {
		w.produce(a, 0, `1`)
		w.produce(a, 1, `1`)
	}
	if list := w.poll("c").batches(t); len(list) != 2 {
		t.Errorf("%d chunks in one poll, want one of each partition", len(list))
	}
}

// docs/internals/wire.md, 5.2: clients that take what they get count on one batch at a time where few records wait, and keep up where many do.
func TestManyWaitingBatchesComeTogether(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 1, `"of another partition"`)
	const written = leader.BacklogThreshold + 44
	for i := range written {
		w.produce(topic, 0, strconv.Itoa(i))
	}
	if got := w.poll("c", "ack=none", "chunks=one").values(t); len(got) != 2 {
		t.Errorf("a poll that asks for one chunk of each partition has %d records, want 2", len(got))
	}
	if got := w.poll("c", "ack=none", "maxRecords=50").values(t); len(got) != 50 {
		t.Errorf("a poll where %d records wait has %d of the 50 that may come", written, len(got))
	}
	w.poll("c", "ack=none", "maxRecords=60")
	if got := w.poll("c").values(t); len(got) != 1 {
		t.Errorf("a poll where %d records wait has %d, want one", written-60, len(got))
	}
}

func TestBoundsOfAPoll(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, `1`, `2`, `3`, `4`, `5`)
	w.want(w.poll("c", "maxRecords=2"), "t@0=1", "t@1=2")
	w.want(w.poll("c", "maxRecords=2"), "t@2=3", "t@3=4")
	w.want(w.poll("c", "maxBytes=1"), "t@4=5")
	w.produce(topic, 0, `"`+strings.Repeat("x", 5000)+`"`, `7`)
	if got := w.poll("c", "maxBytes=100").values(t); len(got) != 1 {
		t.Errorf("a record above maxBytes comes alone: %d values", len(got))
	}
	w.want(w.poll("c", "maxBytes=100"), "t@6=7")
	for _, q := range []string{"maxBytes=0", "maxBytes=-1", "maxRecords=x", "wait=-1s", "wait=x", "ack=" + strings.Repeat("y", 65)} {
		if r := w.poll("c", q); r.status != 400 {
			t.Errorf("%s: %d", q, r.status)
		}
	}
}

// docs/internals/groups.md: a member that does not own the partition now can not move its position, and the new owner
// begins at the committed one.
func TestPartitionsThatChangeHands(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 12)
	for p := range topology.Partition(12) {
		w.produce(topic, p, `1`)
		w.produce(topic, p, `2`)
	}
	w.register("a", "g", earliest, "t")
	first := w.poll("a").batches(t)
	if len(first) != 12 {
		t.Fatalf("a single member gets %d partitions", len(first))
	}
	w.register("b", "g", earliest, "t")
	w.outwaitHandovers("g")
	moved := w.poll("b").batches(t)
	if len(moved) != 6 {
		t.Fatalf("the second of two members gets %d of 12 partitions", len(moved))
	}
	for _, c := range moved {
		if c.StartOffset != "0" {
			t.Errorf("the new owner begins at %s, nothing was committed", c.StartOffset)
		}
	}
	kept := w.poll("a").batches(t)
	if len(kept) != 6 {
		t.Fatalf("the first of two members keeps %d of 12 partitions", len(kept))
	}
	for p := range topology.Partition(12) {
		want := topology.Offset(0)
		if slices.ContainsFunc(kept, func(c jsonBatch) bool { return c.Token == fmt.Sprint(int64(topic.PartitionToken(p))) }) {
			want = 1
		}
		if at := max(0, w.committed("g", topic, p)); at != want {
			t.Errorf("partition %d is committed at %d, want %d", p, at, want)
		}
	}
	if r := w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=b&commit=perhaps", "", ""); r.status != 400 {
		t.Fatalf("a goodbye that does not say clearly whether it commits: %d %s", r.status, r.body)
	}
	// b leaves without a commit: a gets its partitions from the committed position.
	if r := w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=b&commit=false", "", ""); r.status != 200 || string(r.body) != "OK" {
		t.Fatalf("goodbye: %d %s", r.status, r.body)
	}
	if r := w.poll("b"); r.status != 409 {
		t.Errorf("poll after goodbye: %d", r.status)
	}
	got := w.poll("a").batches(t)
	if len(got) != 6 {
		t.Errorf("after the other left, %d chunks, want the 6 it had not committed", len(got))
	}
	for _, c := range got {
		if c.StartOffset != "0" {
			t.Errorf("taken over at %s", c.StartOffset)
		}
	}
}

func TestAMemberWithoutPartitions(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("a", "g", earliest, "t")
	w.register("b", "g", earliest, "t")
	ra, rb := w.poll("a"), w.poll("b")
	if ra.status == 204 {
		ra, rb = rb, ra
	}
	w.want(ra, "t@0=1")
	if rb.status != 204 || rb.header.Get("Retry-After") != "5" {
		t.Errorf("poll of a member without partitions: %d %v", rb.status, rb.header)
	}
}

// Goodbye commits what the last answer delivered.
func TestLeaveCommits(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("a", "g", earliest, "t")
	w.want(w.poll("a"), "t@0=1")
	if r := w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=a", "", ""); r.status != 200 {
		t.Fatalf("goodbye: %d %s", r.status, r.body)
	}
	w.restart() // nothing was flushed by Run: goodbye has waited for the log
	if at := w.committed("g", topic, 0); at != 1 {
		t.Errorf("committed %d, want 1", at)
	}
}

// Commits of polls are gathered: until they are written, a crash delivers again; it never skips.
func TestCommitsOfPollsAreWrittenLater(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.produce(topic, 0, `2`)
	w.produce(topic, 0, `3`)
	w.register("c", "g", earliest, "t")
	w.poll("c")
	w.poll("c")
	w.flush()
	w.poll("c")
	w.restart()
	w.register("c", "g", latest, "t")
	w.want(w.poll("c"), "t@1=2")
}

// D3: a commit is durable when it returns, together with the earlier commits by polls.
func TestManualCommitsAreDurable(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.produce(topic, 0, `1`)
	w.produce(topic, 0, `2`)
	w.produce(topic, 1, `1`)
	w.register("c", "g", earliest, "t")
	w.poll("c") // both partitions
	w.poll("c") // commits them in memory
	r := w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c", "", "")
	if r.status != 204 {
		t.Fatalf("commit: %d %s", r.status, r.body)
	}
	w.restart()
	if a, b := w.committed("g", topic, 0), w.committed("g", topic, 1); a != 2 || b != 1 {
		t.Errorf("committed %d and %d, want 2 and 1", a, b)
	}
	if r := w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c", "", ""); r.status != 409 {
		t.Errorf("commit after a restart: %d", r.status)
	}
}

func TestCommitByPollIDAndByOffset(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.produce(topic, 0, `1`, `2`, `3`)
	w.register("c", "g", earliest, "t")
	r := w.poll("c")
	commit := func(query, body string) reply {
		return w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c"+query, "", body)
	}
	if got := commit("&ack=0.abc-1", ""); got.status != 409 {
		t.Errorf("commit of an unknown answer: %d %s", got.status, got.body)
	}
	if got := commit("", `{"positions":[{"topic":"t","partition":0,"offset":2}]}`); got.status != 204 {
		t.Errorf("commit of two of three records: %d %s", got.status, got.body)
	}
	if got := commit("", `{"positions":[{"topic":"t","partition":1,"offset":1}]}`); got.status != 409 {
		t.Errorf("commit of a partition that nothing is open of: %d %s", got.status, got.body)
	}
	if at := w.committed("g", topic, 0); at != 2 {
		t.Errorf("committed %d, want 2", at)
	}
	for _, body := range []string{`{"positions":[{"topic":"t","partition":0,"offset":1}]}`, `{"positions":[{"topic":"t","partition":0,"offset":4}]}`,
		`{"positions":[{"topic":"u","partition":0,"offset":1}]}`, `{"positions":[]}`, `[`} {
		if got := commit("", body); got.status != 400 {
			t.Errorf("commit of %s: %d %s", body, got.status, got.body)
		}
	}
	w.want(w.poll("c", "ack=none"), "t@2=3")
	if got := commit("&ack="+r.header.Get("Skein-Poll-Id"), ""); got.status != 409 {
		t.Errorf("commit of an answer that was given back: %d", got.status)
	}
	r = w.poll("c", "ack=none")
	for range 2 { // repeating it is fine
		if got := commit("&ack="+r.header.Get("Skein-Poll-Id"), ""); got.status != 204 {
			t.Errorf("commit by receipt: %d %s", got.status, got.body)
		}
	}
	if at := w.committed("g", topic, 0); at != 3 {
		t.Errorf("committed %d, want 3", at)
	}
}

// A commit whose log fails is refused, and written when the log is back.
func TestCommitsThatFail(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("c", "g", earliest, "t")
	w.poll("c")
	w.logs.FailAppend = func(topology.LogID) error { return fmt.Errorf("commit: %w", topology.ErrUnavailable) }
	r := w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c", "", "")
	if r.status != 503 || r.header.Get("Retry-After") == "" {
		t.Errorf("commit without a log: %d %s", r.status, r.body)
	}
	if err := w.s.store.FlushDirty(t.Context()); !errors.Is(err, topology.ErrUnavailable) {
		t.Errorf("flush: %v", err)
	}
	w.logs.FailAppend = nil
	w.flush()
	w.restart()
	if at := w.committed("g", topic, 0); at != 1 {
		t.Errorf("committed %d, want 1", at)
	}
}

// What a poll has committed in memory, and nobody can write any more since the leadership was lost, is not confirmed by a commit that
// finds nothing left to write.
func TestCommitsAfterOffsetsWereGivenUp(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("c", "g", earliest, "t")
	ack := "ack=" + w.poll("c").header.Get(pollIDHeader)
	if r := w.poll("c", ack); r.header.Get(ackHeader) != string(core.AckCommitted) {
		t.Fatalf("the ack: %v", r.header)
	}
	w.logs.FailAppend = func(topology.LogID) error { return fmt.Errorf("append: %w", topology.ErrNotLeader) }
	if err := w.s.store.FlushDirty(t.Context()); !errors.Is(err, topology.ErrNotLeader) {
		t.Errorf("flush: %v", err)
	}
	w.logs.FailAppend = nil
	if r := w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&"+ack, "", ""); r.status == 204 {
		t.Error("a commit of what was never written is confirmed")
	}
	w.s.LeadershipChanged() // and this broker leads under the same version still
	w.register("d", "h", earliest, "t")
	w.want(w.poll("d", "ack=none"), "t@0=1")
	if r := w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=d", "", ""); r.status != 204 || w.committed("h", topic, 0) != 1 {
		t.Errorf("a commit once writing works again: %d %s", r.status, r.body)
	}
}

// P8: without the lease nothing is served, and the answer says why.
func TestPollsWithoutLeadership(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.register("c", "g", earliest, "t")
	w.lead.set(1, topology.ErrUnavailable)
	r := w.poll("c")
	if r.status != 204 || r.header.Get("Retry-After") == "" || r.header.Get("Skein-Reason") != "not-leader" {
		t.Errorf("poll without lease: %d %v", r.status, r.header)
	}
	w.lead.set(1, nil)
	w.want(w.poll("c"), "t@0=1")
	// Under another generation nothing that was open before counts.
	w.lead.set(2, nil)
	w.s.LeadershipChanged()
	w.want(w.poll("c"), "t@0=1")
	if at := w.committed("g", topic, 0); at != 0 {
		t.Errorf("committed %d over a change of leadership", at)
	}
}

func TestPollsThatCannotRead(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.produce(topic, 0, `1`)
	w.produce(topic, 1, `2`)
	w.register("c", "g", earliest, "t")
	bad := topic.Log(0)
	w.logs.FailRead = func(id topology.LogID) error {
		if id == bad {
			return fmt.Errorf("i/o error: %w", topology.ErrUnavailable)
		}
		return nil
	}
	w.want(w.poll("c"), "t@0=2") // the other partition goes on
	if r := w.poll("c"); r.status != 503 {
		t.Errorf("poll of a log that cannot be read: %d %s", r.status, r.body)
	}
	w.logs.FailRead = nil
	w.want(w.poll("c"), "t@0=1")
}

// docs/internals/storage.md: damage is skipped and named.
func TestDamagedRecordsAreSkipped(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.produce(topic, 0, `1`)
	w.produce(topic, 0, `2`, `3`)
	w.produce(topic, 0, `4`)
	w.produce(topic, 0, `5`)
	w.logs.Damage(topic.Log(0), 1)
	w.logs.Damage(topic.Log(0), 4)
	w.register("c", "g", earliest, "t")
	w.want(w.poll("c"), "t@0=1")
	r := w.poll("c")
	w.want(r, "t@3=4")
	if got := r.header.Get("Skein-Damaged"); got != "t/0:1-3" {
		t.Errorf("Skein-Damaged: %q", got)
	}
	r = w.poll("c")
	if got := r.header.Get("Skein-Damaged"); r.status != 204 || got != "t/0:4-5" {
		t.Errorf("damage at the end: %d, Skein-Damaged %q", r.status, got)
	}
	if at := w.committed("g", topic, 0); at != 5 {
		t.Errorf("committed %d, want 5: nothing is left to wait for", at)
	}
}

// P9: a position below the start of the log is out of range, not a lost record: the group goes on with the oldest record there is, also
// where it would begin with the latest.
func TestOffsetsBelowTheLog(t *testing.T) {
	for _, policy := range []string{earliest, "", latest} {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		for i := range 5 {
			w.produce(topic, 0, fmt.Sprint(i))
		}
		w.register("c", "g", earliest, "t")
		w.poll("c")
		w.poll("c") // committed: 1
		w.flush()
		w.restart()
		if err := w.logs.SetStart(topic.Log(0), 3); err != nil {
			t.Fatal(err)
		}
		w.register("c", "g", policy, "t")
		w.want(w.poll("c"), "t@3=3")
		w.want(w.poll("c"), "t@4=4")
	}
}

// A poll that asks for all batches has as many of a partition as fit: one at the tail would fall behind if each record, stored
// alone, took a poll. Through another broker too.
func TestPollsOfAllBatches(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 3)
	r.brokers[0].register("c", "g", earliest, "t")
	for i := range 40 {
		r.brokers[1].produce(topic, 1, strconv.Itoa(i))
	}
	if got := r.brokers[0].poll("c", "ack=none", "wait=1s").values(t); len(got) != 1 {
		t.Errorf("a poll that does not ask has %d chunks", len(got))
	}
	rep := r.brokers[0].poll("c", "ack=none", "wait=1s", "chunks=all")
	if got := rep.values(t); len(got) != 40 {
		t.Errorf("a poll of all chunks has %d of 40 chunks", len(got))
	}
	if rep := r.brokers[0].poll("c", "chunks=some"); rep.status != 400 || !strings.Contains(rep.detail(), "one or all") {
		t.Errorf("some chunks: %d %s", rep.status, rep.body)
	}
	for i := range 3 {
		r.brokers[0].produce(topic, 0, strconv.Itoa(100+i))
	}
	if got := r.brokers[0].poll("c", "ack="+rep.header.Get(pollIDHeader), "wait=1s", "chunks=all").values(t); len(got) != 3 {
		t.Errorf("a poll of all chunks has %d of 3 chunks that are led here", len(got))
	}
}
