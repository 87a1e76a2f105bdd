package consuming

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// graveyard is where dead letters go.
type graveyard struct {
	mu      sync.Mutex
	fail    error
	lost    error // after it is stored
	letters []recordbatch.Record
	topics  []string
	byKey   map[string]bool
}

func (g *graveyard) Write(_ context.Context, _, topic, key string, r recordbatch.Record) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.fail != nil {
		return g.fail
	}
	if err := topology.CheckName("key", key); err != nil {
		return err
	}
	if !g.byKey[key] {
		if g.byKey == nil {
			g.byKey = map[string]bool{}
		}
		g.byKey[key] = true
		g.letters, g.topics = append(g.letters, r), append(g.topics, topic)
	}
	return g.lost
}

func (g *graveyard) set(fn func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	fn()
}

func (g *graveyard) count() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.letters)
}

func withGraveyard(g *graveyard) func(*testConfig) { return func(c *testConfig) { c.DeadLetters = g } }

// nack refuses records of an answer: "topic/partition@offset".
func (w *testBroker) nack(id, ack, delay string, records ...string) reply {
	w.t.Helper()
	n := core.NackRequest{Ack: ack, Delay: delay, Reason: "because"}
	for _, r := range records {
		topic, rest, _ := strings.Cut(r, "/")
		p, o, _ := strings.Cut(rest, "@")
		partition, _ := strconv.Atoi(p)
		offset, err := strconv.Atoi(o)
		if err != nil {
			w.t.Fatal(err)
		}
		n.Records = append(n.Records, core.NackRecord{Topic: topic, Partition: topology.Partition(partition), Offset: topology.Offset(offset)})
	}
	body, err := json.Marshal(n)
	if err != nil {
		w.t.Fatal(err)
	}
	return w.do(context.Background(), "POST", "/v1/consumer/nack?consumerId="+id, "", string(body))
}

// records are those of an answer in the form of whole records: "offset=value" and how often they were delivered, if more than once.
func (w *testBroker) records(r reply) []string {
	w.t.Helper()
	if r.status == 204 {
		return nil
	}
	var list []struct {
		StartOffset int `json:"startOffset"`
		Deliveries  int
		Records     []struct {
			Offset int
			Value  json.RawMessage
		}
	}
	if err := json.Unmarshal(r.body, &list); err != nil || r.status != 200 {
		w.t.Fatalf("%d %s: %v", r.status, r.body, err)
	}
	var out []string
	for _, c := range list {
		for i, rec := range c.Records {
			if rec.Offset != c.StartOffset+i {
				w.t.Errorf("offset %d in an item that begins at %d", rec.Offset, c.StartOffset)
			}
			s := fmt.Sprintf("%d=%s", rec.Offset, rec.Value)
			if c.Deliveries > 1 {
				s += fmt.Sprint("x", c.Deliveries)
			}
			out = append(out, s)
		}
	}
	return out
}

// pollRecords polls whole records with an explicit ack, and returns the id of the answer.
func (w *testBroker) pollRecords(id, ack string, extra ...string) (got []string, reply string) {
	w.t.Helper()
	q := strings.Join(append([]string{"consumerId=" + id, "ack=" + ack}, extra...), "&")
	r := w.do(context.Background(), "POST", "/v1/consumer/poll?"+q, codec.RecordsType, "")
	return w.records(r), r.header.Get(pollIDHeader)
}

func (w *testBroker) wantRecords(got []string, want ...string) {
	w.t.Helper()
	if !slices.Equal(got, want) {
		w.t.Errorf("got %v, want %v", got, want)
	}
}

func mustStatus(t testing.TB, r reply, want int) {
	t.Helper()
	if r.status != want {
		t.Fatalf("%d %s, want %d", r.status, r.body, want)
	}
}

// A record that is refused comes again after its delay, counted, by itself; the group goes on meanwhile, and the position too.
func TestNack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		stop := w.run()
		defer stop()
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0", "1", "2", "3")
		got, id := w.pollRecords("c", "none")
		w.wantRecords(got, "0=0", "1=1", "2=2", "3=3")
		mustStatus(t, w.nack("c", id, "", "t/0@1"), 204)
		if detail, _ := w.s.Admin.Group(t.Context(), "g"); detail.Partitions[0].Retries != 1 {
			t.Errorf("the description shows %+v", detail.Partitions)
		}
		// Before the ack what else was delivered comes again, and the one that waits does not.
		got, id = w.pollRecords("c", "none")
		w.wantRecords(got, "0=0", "2=2", "3=3")
		w.produce(topic, 0, "4")
		got, id = w.pollRecords("c", id)
		w.wantRecords(got, "4=4")
		if at := w.committed("g", topic, 0); at != 4 {
			t.Errorf("committed up to %d", at)
		}
		began := time.Now()
		got, id = w.pollRecords("c", id, "wait=20s")
		w.wantRecords(got, "1=1x2")
		if took := time.Since(began); took > 1100*time.Millisecond {
			t.Errorf("it came after %s", took)
		}
		mustStatus(t, w.nack("c", "", "", "t/0@1"), 204) // of the last answer
		mustStatus(t, w.nack("c", "", "", "t/0@1"), 204) // the same once more
		began = time.Now()
		got, id = w.pollRecords("c", id, "wait=20s")
		w.wantRecords(got, "1=1x3")
		if took := time.Since(began); took < 1900*time.Millisecond || took > 2100*time.Millisecond {
			t.Errorf("it came after %s", took)
		}
		got, _ = w.pollRecords("c", id, "wait=1s")
		w.wantRecords(got)
		if at := w.committed("g", topic, 0); at != 5 {
			t.Errorf("committed up to %d", at)
		}
		if detail, _ := w.s.Admin.Group(t.Context(), "g"); detail.Partitions[0].Retries != 0 || detail.Partitions[0].Lag != 0 {
			t.Errorf("the description shows %+v", detail.Partitions)
		}
	})
}

// Everything that is no record of the open answer is refused, and nothing of the request is done then.
func TestNackIsRejected(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.MaxRetries = 3 })
	topic := w.topics.Create("t", 3)
	w.register("c", "g", earliest, "t")
	mustStatus(t, w.nack("nobody", "", "", "t/0@0"), 409)
	mustStatus(t, w.nack("c", "", "", "t/0@0"), 409) // nothing is open
	w.produce(topic, 0, "0", "1", "2", "3", "4")
	w.produce(topic, 1, "5")
	_, id := w.pollRecords("c", "none", "maxRecords=4")
	for _, records := range [][]string{{"t/0@4"}, {"t/0@1", "t/0@9"}, {"t/1@0"}, {"u/0@0"}, {"t/7@0"}} {
		if r := w.nack("c", id, "", records...); r.status != 400 || !strings.Contains(r.detail(), "not among this consumer's unacknowledged records") {
			t.Errorf("nack of %v: %d %s", records, r.status, r.body)
		}
	}
	mustStatus(t, w.nack("c", id+"0", "", "t/0@1"), 409)
	mustStatus(t, w.nack("c", id, "8000h", "t/0@1"), 400)
	mustStatus(t, w.nack("c", id, "soon", "t/0@1"), 400)
	for _, body := range []string{`[]`, `{"reason":"` + strings.Repeat("x", core.MaxNackReason+1) + `"}`, `{"records":[{"topic":"t","partition":0,"offset":0,"delay":"x"}]}`,
		// What is not said is not made up: none of these is a nack of the whole answer, or of the first record of a partition.
		`{"record":[{"topic":"t","partition":0,"offset":1}]}`, `{"records":[]}`, `{"records":null}`, `{"records":[{"topic":"t","offset":0}]}`,
		`{"records":[{"topic":"t","partition":0}]}`, `{"records":[{"topic":"t","partition":0,"offset":-1}]}`,
	} {
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/nack?consumerId=c", "", body), 400)
	}
	if r := w.nack("c", id, ""); r.status != 429 || !strings.Contains(r.detail(), "the limit is 3") { // all four
		t.Errorf("nack of all: %d %s", r.status, r.body)
	}
	if n := w.s.store.Topic(topic).Partition(0).PendingRetries("g"); n != 0 {
		t.Errorf("%d records wait", n)
	}
	mustStatus(t, w.nack("c", id, "1h", "t/0@0", "t/0@1", "t/0@2"), 204)
	mustStatus(t, w.nack("c", id, "1h", "t/0@3"), 429)
	mustStatus(t, w.nack("c", id, "2h", "t/0@0"), 204) // waits already
	w.flush()
	// What waits is not in the next answer, so it cannot be refused by it.
	got, next := w.pollRecords("c", "none")
	slices.Sort(got)
	w.wantRecords(got, "0=5", "3=3", "4=4")
	mustStatus(t, w.nack("c", next, "", "t/0@0"), 400)
	mustStatus(t, w.nack("c", id, "", "t/0@3"), 409)
	// A commit of a part settles those records.
	mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+next, "", `{"positions":[{"topic":"t","partition":0,"offset":4}]}`), 204)
	mustStatus(t, w.nack("c", next, "", "t/0@3"), 400)
	// Another member owns the partition now.
	_, id = w.pollRecords("c", "none")
	for i := range 5 {
		w.register(fmt.Sprint("d", i), "g", earliest, "t")
	}
	w.outwaitHandovers("g")
	if owner := w.owner("g", "t", 0); owner != "c" {
		mustStatus(t, w.nack("c", id, "", "t/0@4"), 409)
	} else {
		t.Log("c still owns the partition")
	}
}

// A consumer that its connection stands for refuses records over that connection, and loses what it has open with it.
func TestNackByConnection(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	ctx, closed := w.conn()
	if r := w.do(ctx, "POST", "/v1/consumer/register", "", `{"id":"c","group":"g","topics":["t"],"onNewGroup":1}`); r.status != 200 {
		t.Fatalf("register: %d %s", r.status, r.body)
	}
	w.produce(topic, 0, "0", "1", "2")
	w.wantRecords(w.records(w.do(ctx, "POST", "/v1/consumer/poll", codec.RecordsType, "")), "0=0", "1=1", "2=2")
	mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/nack", "", `{"delay":"0"}`), 409) // over none
	mustStatus(t, w.do(ctx, "POST", "/v1/consumer/nack", "", `{"records":[{"topic":"t","partition":0,"offset":1,"delay":"0","reason":"now"}],"delay":"1h"}`), 204)
	w.wantRecords(w.records(w.do(ctx, "POST", "/v1/consumer/poll", codec.RecordsType, "")), "1=1x2")
	if at := w.committed("g", topic, 0); at != 3 {
		t.Errorf("committed up to %d", at)
	}
	closed()
	w.register("d", "g", earliest, "t")
	got, _ := w.pollRecords("d", "none")
	w.wantRecords(got, "1=1x2")
}

// What was given to another member since, and even committed there, is 409 and not a record that was never there.
func TestNackOfWhatAnotherMemberHas(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2", "3")
	_, id := w.pollRecords("c", "none")
	members := []string{"c"}
	for i := 0; w.owner("g", "t", 0) == "c"; i++ {
		members = append(members, fmt.Sprint("d", i))
		w.register(members[len(members)-1], "g", earliest, "t")
	}
	other := w.owner("g", "t", 0)
	w.outwaitHandovers("g")
	got, next := w.pollRecords(other, "none", "maxRecords=2")
	w.wantRecords(got, "0=0", "1=1")
	mustStatus(t, w.nack("c", id, "", "t/0@3"), 409)
	w.pollRecords(other, next, "maxRecords=1")
	mustStatus(t, w.nack("c", id, "", "t/0@0"), 409)
	mustStatus(t, w.nack("c", id, "", "t/0@0", "t/0@9"), 409)
}

// owner is who owns a partition.
func (w *testBroker) owner(group, topic string, p int) string {
	detail, _ := w.s.Admin.Group(context.Background(), group)
	for _, at := range detail.Partitions {
		if at.Topic == topic && int(at.Partition) == p {
			return at.Owner
		}
	}
	return ""
}

// A nack that was answered survives whatever crashes, and neither position nor record is lost: a consumer that crashes before
// its ack does not get the record at once, and nobody skips it.
func TestNackSurvivesRestarts(t *testing.T) {
	for _, cut := range []bool{false, true} {
		w := newTestBroker(t)
		topic := w.topics.Create("t", 1)
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0", "1", "2")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "1h", "t/0@1"), 204)
		if cut {
			w.kv.Forget()
		} else {
			w.flush()
		}
		w.restart()
		w.register("d", "g", earliest, "t")
		got, id := w.pollRecords("d", "none")
		w.wantRecords(got, "0=0", "2=2")
		w.produce(topic, 0, "3")
		got, id = w.pollRecords("d", id)
		w.wantRecords(got, "3=3")
		w.pollRecords("d", id)
		w.flush()
		w.restart()
		w.cfg.Now = func() time.Time { return time.Now().Add(2 * time.Hour) }
		w.open()
		w.register("d", "g", earliest, "t")
		got, _ = w.pollRecords("d", "none")
		w.wantRecords(got, "1=1x2")
		// Given back: it comes again, with the same count.
		got, id = w.pollRecords("d", "none")
		w.wantRecords(got, "1=1x2")
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=d&ack="+id, "", ""), 204)
		w.kv.Forget()
		w.restart()
		w.register("d", "g", earliest, "t")
		got, _ = w.pollRecords("d", "none")
		w.wantRecords(got)
	}
}

// A retry that is dealt with before the position has passed its record is not delivered with the others again.
func TestRetryBeforeTheOffset(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "0", "t/0@1"), 204)
	got, id := w.pollRecords("c", "none", "maxRecords=1")
	w.wantRecords(got, "1=1x2")
	got, _ = w.pollRecords("c", id, "maxRecords=1")
	w.wantRecords(got, "0=0")
	w.flush()
	w.restart()
	w.register("c", "g", earliest, "t")
	got, id = w.pollRecords("c", "none")
	w.wantRecords(got, "0=0", "2=2")
	if n := w.s.store.Topic(topic).Lookup(0).PendingRetries("g"); n != 0 {
		t.Errorf("%d wait", n)
	}
	w.pollRecords("c", id)
	if n := w.s.store.Topic(topic).Lookup(0).RetryEntries("g"); n != 0 {
		t.Errorf("%d are kept behind the position", n)
	}
}

// A commit that lists those of the records which came again that are dealt with says nothing of the others, and nothing of the position.
func TestCommitOfRecordsThatCameAgain(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "0", "t/0@0", "t/0@1"), 204)
	got, id := w.pollRecords("c", "none")
	w.wantRecords(got, "0=0x2", "1=1x2", "2=2")
	commit := func(body string, want int, position topology.Offset, waiting int) {
		t.Helper()
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", body), want)
		w.flush()
		if at, n := w.committed("g", topic, 0), w.s.store.Topic(topic).Partition(0).PendingRetries("g"); at != position || n != waiting {
			t.Errorf("%s: the position is %d, want %d; %d records wait, want %d", body, at, position, n, waiting)
		}
	}
	commit(`{"records":[{"topic":"t","partition":0,"offset":1}]}`, 204, 0, 1)
	commit(`{"records":[{"topic":"t","partition":0,"offset":1}]}`, 204, 0, 1) // the answer was lost
	commit(`{"records":[{"topic":"t","partition":0,"offset":2}]}`, 409, 0, 1)
	commit(`{"records":[{"topic":"u","partition":0,"offset":1}]}`, 400, 0, 1)
	commit(`{"positions":[{"topic":"t","partition":0,"offset":3}],"records":[]}`, 204, 3, 1)
	commit(`{"records":[{"topic":"t","partition":0,"offset":0}]}`, 204, 3, 0)
}

// A partial commit settles retries like other records.
func TestPartialCommitOfRetries(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "0", "t/0@0", "t/0@1"), 204)
	w.produce(topic, 0, "3", "4")
	got, id := w.pollRecords("c", id)
	w.wantRecords(got, "0=0x2", "1=1x2", "3=3", "4=4")
	commit := func(offset, want int) {
		t.Helper()
		body := fmt.Sprintf(`{"positions":[{"topic":"t","partition":0,"offset":%d}]}`, offset)
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", body), want)
	}
	commit(0, 400)
	commit(6, 400)
	commit(1, 204)
	if at := w.committed("g", topic, 0); at != 3 {
		t.Errorf("committed up to %d", at)
	}
	got, id = w.pollRecords("c", "none")
	w.wantRecords(got, "1=1x2", "3=3", "4=4")
	commit(4, 204)
	got, id = w.pollRecords("c", "none")
	w.wantRecords(got, "4=4")
	// All that is open, without naming records.
	mustStatus(t, w.nack("c", id, "0"), 204)
	got, id = w.pollRecords("c", id)
	w.wantRecords(got, "4=4x2")
	mustStatus(t, w.nack("c", "", "0"), 400)
	mustStatus(t, w.nack("c", id, "0"), 204)
	got, _ = w.pollRecords("c", id)
	w.wantRecords(got, "4=4x3")
}

// After maxDeliveries deliveries a record goes to the topic of dead letters, with where it was and why; until it is there its
// retry stays.
func TestDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{fail: topology.ErrUnknownTopic}
		w := newTestBroker(t, withGraveyard(yard))
		topic := w.topics.Create("t", 1)
		stop := w.run()
		defer stop()
		if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":2,"retryDelay":"10ms"}`)); err != nil {
			t.Fatal(err)
		}
		w.register("c", "g", earliest, "t")
		w.logs.Add(topic.Log(0), recordbatch.Record{Timestamp: 77, Key: []byte("k"), Value: []byte("v"), Headers: []recordbatch.RecordHeader{
			{Key: "a", Value: []byte("b")}, {Key: deadletter.HeaderGroup, Value: []byte("older")},
		}})
		w.produce(topic, 0, "1")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "", "t/0@0"), 204)
		got, id := w.pollRecords("c", id, "wait=1s")
		w.wantRecords(got, `0="v"x2`)
		mustStatus(t, w.nack("c", id, "1h", "t/0@0"), 204) // it goes at once: it is not delivered again
		// Whatever is wrong with the topic of dead letters says nothing about this one: it is tried again.
		for _, why := range []error{topology.ErrUnknownTopic, topology.ErrNotLeader, topology.ErrDiskFull} {
			yard.set(func() { yard.fail = fmt.Errorf("write: %w", why) })
			time.Sleep(5 * time.Second)
			if n := w.s.store.Topic(topic).Lookup(0).PendingRetries("g"); n != 1 {
				t.Errorf("%d wait while the dead letter is not stored", n)
			}
		}
		yard.set(func() { yard.fail, yard.lost = nil, errors.New("the answer is lost") })
		time.Sleep(5 * time.Second)
		yard.set(func() { yard.lost = nil })
		time.Sleep(5 * time.Second)
		if n := w.s.store.Topic(topic).Lookup(0).PendingRetries("g"); n != 0 || yard.count() != 1 {
			t.Errorf("%d wait, %d dead letters", n, yard.count())
		}
		got, _ = w.pollRecords("c", id)
		w.wantRecords(got)
		want := map[string]string{
			"a": "b", deadletter.HeaderGroup: "g", deadletter.HeaderTopic: "t", deadletter.HeaderPartition: "0", deadletter.HeaderOffset: "0", deadletter.HeaderTimestamp: "77", deadletter.HeaderDeliveries: "2", deadletter.HeaderReason: "because",
			deadletter.HeaderTopicID: topic.ID.String(), deadletter.HeaderPath: "t,dlq.g", dlqGenuine: "",
		}
		letter := yard.letters[0]
		if string(letter.Key) != "k" || string(letter.Value) != "v" || yard.topics[0] != "dlq.g" || len(letter.Headers) != len(want) {
			t.Errorf("%q: %+v", yard.topics[0], letter)
		}
		for _, h := range letter.Headers {
			if want[h.Key] != string(h.Value) {
				t.Errorf("header %s is %q, want %q", h.Key, h.Value, want[h.Key])
			}
		}
		// Sent back it is delivered as the first time; refused again it is another dead letter.
		if err := w.s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "t"}); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			got, id = w.pollRecords("c", "none", "wait=1s")
			if len(got) != 1 {
				t.Fatalf("got %v", got)
			}
			mustStatus(t, w.nack("c", id, "", "t/0@0"), 204)
		}
		time.Sleep(time.Second)
		if yard.count() != 2 {
			t.Errorf("%d dead letters", yard.count())
		}
	})
}

// After a restart dead letters go on their way though nobody polls.
func TestDeadLettersOfAGroupWithoutMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{fail: errors.New("nobody leads")}
		w := newTestBroker(t, withGraveyard(yard))
		topic := w.topics.Create("t", 1)
		stop := w.run()
		if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":1}`)); err != nil {
			t.Fatal(err)
		}
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, ""), 204)
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=c&ack="+id, "", ""), 200)
		stop()
		for _, cut := range []bool{false, true} {
			if cut {
				w.kv.Forget()
				yard.set(func() { yard.fail = nil })
			}
			w.restart()
			stop = w.run()
			time.Sleep(10 * time.Second)
			stop()
		}
		if yard.count() != 1 {
			t.Errorf("%d dead letters", yard.count())
		}
	})
}

// With maxDeliveries 1 a record is a dead letter before the answer with it is acknowledged: nobody gets it again.
func TestDeadLetterBeforeTheOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		yard := &graveyard{}
		w := newTestBroker(t, withGraveyard(yard))
		topic := w.topics.Create("t", 1)
		stop := w.run()
		if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":1,"deadLetterTopic":"bad"}`)); err != nil {
			t.Fatal(err)
		}
		w.register("c", "g", earliest, "t")
		w.produce(topic, 0, "0", "1")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "", "t/0@0"), 204)
		time.Sleep(time.Second)
		if yard.count() != 1 || yard.topics[0] != "bad" {
			t.Errorf("dead letters in %v", yard.topics)
		}
		stop()
		w.restart()
		w.register("c", "g", earliest, "t")
		got, _ := w.pollRecords("c", "none")
		w.wantRecords(got, "1=1")
	})
}

// A seek and the deletion of a group drop what waits; a topic that is deleted takes it along.
func TestRetriesEndWithSeekDeleteAndTopic(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	begin := func() {
		t.Helper()
		w.register("c", "g", earliest, "t")
		_, id := w.pollRecords("c", "none")
		mustStatus(t, w.nack("c", id, "0", "t/0@1"), 204)
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/goodbye?consumerId=c&ack="+id, "", ""), 200)
		if n := w.s.store.Topic(topic).Lookup(0).PendingRetries("g"); n != 1 {
			t.Fatalf("%d wait", n)
		}
	}
	w.produce(topic, 0, "0", "1", "2")
	begin()
	if _, err := w.s.Admin.Seek(t.Context(), "g", topology.SeekRequest{Topic: "t", To: topology.SeekEarliest}); err != nil {
		t.Fatal(err)
	}
	w.restart()
	w.register("c", "g", earliest, "t")
	got, _ := w.pollRecords("c", "none")
	w.wantRecords(got, "0=0", "1=1", "2=2")
	begin()
	if _, err := w.s.Admin.PatchGroup(t.Context(), "g", []byte(`{"maxDeliveries":9}`)); err != nil {
		t.Fatal(err)
	}
	if err := w.s.Admin.DeleteGroup(t.Context(), "g"); err != nil {
		t.Fatal(err)
	}
	if set, err := w.s.Admin.GroupSettings(t.Context(), "g"); err != nil || set.MaxDeliveries != 5 {
		t.Errorf("settings of a deleted group: %+v, %v", set, err)
	}
	w.flush()
	for k := range w.kv.Entries {
		if strings.HasPrefix(k, offsets.AuxPrefix) {
			t.Errorf("the database still has %q", k)
		}
	}
	w.restart()
	w.register("c", "g", earliest, "t")
	got, _ = w.pollRecords("c", "none")
	w.wantRecords(got, "0=0", "1=1", "2=2")
	begin()
	w.flush()
	w.topics.Delete(topic.ID)
	if err := w.s.ForgetTopic(topic.ID); err != nil {
		t.Fatal(err)
	}
	for k := range w.kv.Entries {
		if strings.HasPrefix(k, offsets.AuxPrefix+string(topic.ID[:])) || strings.HasPrefix(k, offsets.CachePrefix+string(topic.ID[:])) {
			t.Errorf("the database still has %q", k)
		}
	}
}

// A record that waits and is removed by retention, or damaged, is dropped and counted: the group goes on.
func TestRetryOfARecordThatIsGone(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "0")
	w.produce(topic, 0, "1")
	w.produce(topic, 0, "2")
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "0"), 204)
	if err := w.logs.SetStart(topic.Log(0), 1); err != nil {
		t.Fatal(err)
	}
	w.logs.Damage(topic.Log(0), 1)
	got, id := w.pollRecords("c", id)
	w.wantRecords(got, "2=2x2")
	got, _ = w.pollRecords("c", id)
	w.wantRecords(got)
	if n := w.s.store.Topic(topic).Lookup(0).RetryEntries("g"); n != 0 {
		t.Errorf("%d wait", n)
	}
}

// Snapshots hold the pending retries, and a cache without bit 62 is rebuilt from the log.
func TestRetriesInSnapshotsAndOldCaches(t *testing.T) {
	w := newTestBroker(t, func(c *testConfig) { c.SnapshotAfter = 4 })
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	for i := range 8 {
		w.produce(topic, 0, strconv.Itoa(i))
	}
	_, id := w.pollRecords("c", "none")
	mustStatus(t, w.nack("c", id, "1h", "t/0@0", "t/0@5"), 204)
	for range 100 {
		_, id = w.pollRecords("c", "none", "maxRecords=1")
		mustStatus(t, w.do(context.Background(), "POST", "/v1/consumer/commit?consumerId=c&ack="+id, "", ""), 204)
		w.produce(topic, 0, "x")
		w.s.store.Compact(t.Context())
	}
	positions := topic.Log(0).Positions()
	if w.logs.Info(positions).Start == 0 {
		t.Fatal("there was no snapshot")
	}
	check := func() {
		t.Helper()
		w.restart()
		w.committed("g", topic, 0)
		if n := w.s.store.Topic(topic).Lookup(0).PendingRetries("g"); n != 2 {
			t.Errorf("%d wait", n)
		}
	}
	w.flush()
	check()
	w.kv.Forget()
	check()
	// No entries of retries, and an applied offset without the mark.
	w.flush()
	_ = w.kv.Update(true, func(put func(key, value []byte), del func(key []byte)) {
		for k := range w.kv.Entries {
			if strings.HasPrefix(k, offsets.AuxPrefix) {
				del([]byte(k))
			}
		}
		put([]byte("p/"+string(topic.ID[:])+"\x00\x00\x00\x00"), binary.BigEndian.AppendUint64(nil, uint64(w.logs.Info(positions).HighWatermark)))
	})
	check()
}

// A log that lost its tail grows over the offset of a record that was refused: what comes there is delivered like all else.
func TestRetryOfALostTail(t *testing.T) {
	for name, grows := range map[string]bool{"looked for at once": false, "looked for later": true} {
		t.Run(name, func(t *testing.T) {
			w := newTestBroker(t)
			topic := w.topics.Create("t", 1)
			w.produce(topic, 0, "0")
			w.produce(topic, 0, "1")
			w.produce(topic, 0, "2")
			w.register("c", "g", earliest, "t")
			_, id := w.pollRecords("c", "none")
			mustStatus(t, w.nack("c", id, "0", "t/0@2"), 204)
			l := w.logs.ByID[topic.Log(0)]
			l.Batches, l.End = l.Batches[:1], 1
			w.restart()
			w.register("c", "g", earliest, "t")
			if !grows {
				got, _ := w.pollRecords("c", "none")
				w.wantRecords(got, "0=0")
			}
			w.produce(topic, 0, "11")
			w.produce(topic, 0, "12")
			w.produce(topic, 0, "13")
			var all []string
			for ack := "none"; ; {
				var got []string
				if got, ack = w.pollRecords("c", ack); len(got) == 0 {
					break
				}
				for _, r := range got {
					all = append(all, strings.TrimSuffix(r, "x2"))
				}
			}
			slices.Sort(all)
			w.wantRecords(all, "0=0", "1=11", "2=12", "3=13")
		})
	}
}
