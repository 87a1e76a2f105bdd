package consuming

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec/codectest"
)

func (r reply) id() string { return r.header.Get(pollIDHeader) }

// A client that reads ahead has several answers open, and acks them one after the other.
func TestPrefetch(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 3)
	w.register("c", "g", earliest, "t")
	for _, v := range []string{"1", "2", "3", "4"} {
		w.produce(topic, 1, v)
	}
	want := func(r reply, values ...string) {
		t.Helper()
		if got := r.values(t); !slices.Equal(got, values) {
			t.Fatalf("got %q, want %q", got, values)
		}
	}
	first := w.poll("c", "chunks=one", "ack=none")
	want(first, "t@0=1")
	second := w.poll("c", "chunks=one", "ack=none", "ahead="+first.id())
	want(second, "t@1=2")
	third := w.poll("c", "chunks=one", "ack="+first.id(), "ahead="+second.id())
	want(third, "t@2=3")
	if got := w.committed("g", topic, 1); got != 1 {
		t.Errorf("committed up to %d, want 1: the second answer is open", got)
	}
	// The third one did not arrive: it comes again, and what is open before stays so.
	again := w.poll("c", "chunks=one", "ack=none", "ahead="+second.id())
	want(again, "t@2=3")
	fourth := w.poll("c", "chunks=one", "ack="+second.id(), "ahead="+again.id())
	want(fourth, "t@3=4")
	if got := w.committed("g", topic, 1); got != 2 {
		t.Errorf("committed up to %d, want 2", got)
	}
	// A commit up to an offset of any open answer.
	body := `{"positions":[{"topic":"t","partition":1,"offset":3}]}`
	if r := w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+again.id(), "", body); r.status != http.StatusNoContent {
		t.Fatalf("commit: %d %s", r.status, r.body)
	}
	if got := w.committed("g", topic, 1); got != 3 {
		t.Errorf("committed up to %d, want 3", got)
	}
	// Without ahead the rest is delivered again.
	want(w.poll("c", "chunks=one", "ack=none"), "t@3=4")
}

// What ahead refuses.
func TestPrefetchNamesResponses(t *testing.T) {
	w := newTestBroker(t)
	w.topics.Create("t", 3)
	w.register("c", "g", earliest, "t")
	for _, q := range []string{"ahead=x", "ack=none&ahead=", "ack=none&ahead=" + strings.Repeat("x", 65), "ack=none&ahead=a,,b"} {
		if r := w.poll("c", q); r.status != http.StatusBadRequest || !strings.Contains(r.detail(), "ahead") {
			t.Errorf("%s: %d %s", q, r.status, r.detail())
		}
	}
}

// However many answers are open, the memory of them is bounded, and the last ack commits all.
func TestManyPrefetchedResponses(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 3)
	w.register("c", "g", earliest, "t")
	ids := []string{"none"}
	for i := range 3 * deliveries.MaxPrefetched {
		w.produce(topic, topology.Partition(i%3), fmt.Sprint(i))
		q := "ack=none"
		if i > 0 {
			q += "&ahead=" + ids[i]
		}
		r := w.poll("c", q)
		if got := r.values(t); len(got) != 1 {
			t.Fatalf("poll %d: %q", i, got)
		}
		ids = append(ids, r.id())
	}
	ses, err := w.session("c")
	if err != nil {
		t.Fatal(err)
	}
	if n := len(ses.Deliveries.Responses()) - 1; n > deliveries.MaxPrefetched {
		t.Errorf("%d answers are kept before the latest, more than %d", n, deliveries.MaxPrefetched)
	}
	if r := w.poll("c", "ack="+ids[2], "ahead="+ids[len(ids)-1]); r.header.Get(ackHeader) != "partial" || len(ses.Deliveries.Responses()) < deliveries.MaxPrefetched {
		t.Errorf("ack of an old answer: %s, %d are open", r.header.Get(ackHeader), len(ses.Deliveries.Responses()))
	}
	if r := w.poll("c", "ack="+ids[len(ids)-1]); r.status != http.StatusNoContent || r.header.Get(ackHeader) != "committed" {
		t.Errorf("ack: %d, %s", r.status, r.header.Get(ackHeader))
	}
	for p := range topology.Partition(3) {
		if got := w.committed("g", topic, p); got != deliveries.MaxPrefetched {
			t.Errorf("partition %d is committed up to %d, want %d", p, got, deliveries.MaxPrefetched)
		}
	}
}

// A consumer that commits a partition rarely, or refuses a record late, names an answer that was put together with others since.
func TestPartsOfOldResponses(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 2)
	w.register("c", "g", earliest, "t")
	for _, v := range []string{"0", "1", "2", "3"} {
		w.produce(topic, 0, v)
	}
	old := w.poll("c", "ack=none", "chunks=all")
	for i, id := 0, old.id(); i < 2*deliveries.MaxPrefetched; i++ {
		w.produce(topic, 1, fmt.Sprint(i))
		id = w.poll("c", "ack=none", "ahead="+id).id()
	}
	body := `{"positions":[{"topic":"t","partition":0,"offset":2}]}`
	if r := w.do(t.Context(), "POST", "/v1/consumer/commit?consumerId=c&ack="+old.id(), "", body); r.status != http.StatusNoContent {
		t.Errorf("commit: %d %s", r.status, r.body)
	}
	if r := w.nack("c", old.id(), "1h", "t/0@2"); r.status != http.StatusNoContent {
		t.Errorf("nack: %d %s", r.status, r.body)
	}
	if at, waiting := w.committed("g", topic, 0), w.s.store.Topic(topic).Partition(0).PendingRetries("g"); at != 2 || waiting != 1 {
		t.Errorf("committed up to %d, want 2; %d wait, want 1", at, waiting)
	}
	if at := w.committed("g", topic, 1); at > 0 {
		t.Errorf("the other partition is committed up to %d", at)
	}
}

// Damaged records behind open ones are not passed before those are committed.
func TestDamageBehindOpenRecords(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 0, "1")
	w.produce(topic, 0, "lost")
	w.logs.Damage(topic.Log(0), 1)
	first := w.poll("c", "ack=none", "maxRecords=1")
	if got := first.values(t); !slices.Equal(got, []string{"t@0=1"}) {
		t.Fatalf("got %q", got)
	}
	if r := w.poll("c", "ack=none", "ahead="+first.id()); r.status != http.StatusNoContent || r.header.Get(damagedHeader) != "t/0:1-2" {
		t.Fatalf("%d, damaged %q", r.status, r.header.Get(damagedHeader))
	}
	if got := w.committed("g", topic, 0); got > 0 {
		t.Errorf("committed up to %d with the first record open", got)
	}
	w.poll("c", "ack="+first.id())
	if got := w.committed("g", topic, 0); got != 2 {
		t.Errorf("committed up to %d, want 2: behind the damage", got)
	}
}

// Through any of three brokers, and at each of them itself: random polls with answers that are lost on the way, acks and
// commits. Nothing that is committed was not with the client, and all of it comes in the end.
func TestPrefetchOfThreeBrokers(t *testing.T) {
	integration.Test(t)
	rapid.Check(t, func(rt *rapid.T) {
		r := newTestCluster(t)
		topic := r.topics.Create("t", 6)
		r.brokers[0].register("c", "g", earliest, "t")
		local := rapid.Bool().Draw(rt, "local")
		type open struct {
			id   string
			upTo map[topology.Partition]topology.Offset
		}
		var (
			held     = map[int][]open{} // by the broker that gave them
			produced int
			have     = map[topology.Partition]topology.Offset{} // the client has seen all below
			consumed = map[topology.Partition]topology.Offset{}
		)
		check := func() {
			for p := range topology.Partition(6) {
				owner := r.brokers[r.leaders[third(topic.PartitionToken(p))]]
				if got := owner.committed("g", topic, p); got > consumed[p] {
					rt.Fatalf("partition %d is committed up to %d, and the client has consumed up to %d", p, got, consumed[p])
				}
			}
		}
		step := func(at int, lose bool, ack bool) int {
			q := []string{"maxRecords=2"}
			if local {
				q = append(q, "local=true")
			}
			acked := "none"
			from := at
			if !local {
				from = rapid.IntRange(0, 2).Draw(rt, "acked broker")
			}
			if ack && len(held[from]) > 0 {
				n := rapid.IntRange(1, len(held[from])).Draw(rt, "acked")
				for _, o := range held[from][:n] {
					for p, next := range o.upTo {
						consumed[p] = max(consumed[p], next)
					}
					acked = o.id
				}
				held[from] = held[from][n:]
			}
			q = append(q, "ack="+acked)
			for b, list := range held {
				if len(list) > 0 && (b == at || !local) {
					q = append(q, "ahead="+list[len(list)-1].id)
				}
			}
			r.quiet("c")
			reply := r.brokers[at].pollItems("c", q...)
			check()
			if reply.status != http.StatusOK || lose {
				return 0
			}
			o := open{id: reply.id(), upTo: map[topology.Partition]topology.Offset{}}
			n := 0
			for _, it := range codectest.ParseBatches(t, reply.body) {
				p := topology.Partition(it.Partition)
				if it.First > int64(have[p]) {
					rt.Fatalf("partition %d goes on at %d, and the client has what is below %d", p, it.First, have[p])
				}
				have[p] = max(have[p], topology.Offset(it.Next))
				o.upTo[p] = topology.Offset(it.Next)
				n += int(it.Next - it.First)
			}
			giver, ok := members.BrokerOf(o.id)
			if !ok {
				rt.Fatalf("poll id %q names no broker", o.id)
			}
			held[int(giver)] = append(held[int(giver)], o)
			return n
		}
		for range rapid.IntRange(1, 25).Draw(rt, "steps") {
			if rapid.IntRange(0, 2).Draw(rt, "produce") == 0 {
				r.produceAll(topic, fmt.Sprint("v", produced))
				produced++
			}
			step(rapid.IntRange(0, 2).Draw(rt, "broker"), rapid.IntRange(0, 3).Draw(rt, "lose") == 0, rapid.Bool().Draw(rt, "ack"))
		}
		for i := range 60 + 3*produced { // a local poll returns only the records that its broker leads
			step(i%3, false, true)
		}
		for p := range topology.Partition(6) {
			if have[p] != topology.Offset(produced) {
				rt.Fatalf("partition %d came up to %d of %d", p, have[p], produced)
			}
		}
	})
}
