package consuming

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/codec/codectest"
)

func (w *testBroker) pollItems(id string, extra ...string) reply {
	w.t.Helper()
	return w.do(w.t.Context(), "POST", "/v1/consumer/poll?"+strings.Join(append([]string{"consumerId=" + id}, extra...), "&"), codec.BatchType, "")
}

func (r reply) itemValues(t testing.TB) []string {
	t.Helper()
	if r.status == http.StatusNoContent {
		return nil
	}
	if r.status != http.StatusOK || r.header.Get("Content-Type") != itemsType || r.header.Get("Content-Length") != fmt.Sprint(len(r.body)) {
		t.Fatalf("answer %d %v: %s", r.status, r.header, r.body)
	}
	var list []string
	for _, it := range codectest.ParseBatches(t, r.body) {
		list = append(list, it.Values(t)...)
	}
	return list
}

// A poll for stored batches has several of a partition, counts stored bytes, is cut at a record where maxRecords says so,
// and its records are committed like those of any other.
func TestPollOfStoredBatches(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 3)
	w.register("c", "g", earliest, "t")
	w.produce(topic, 1, "a", "b", "c")
	w.produce(topic, 1, "d", "e")
	w.produce(topic, 2, "f")
	r := w.pollItems("c")
	if got, want := r.itemValues(t), []string{"t/1@0=a", "t/1@1=b", "t/1@2=c", "t/1@3=d", "t/1@4=e", "t/2@0=f"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	if n := len(codectest.ParseBatches(t, r.body)); n != 2 {
		t.Errorf("%d items, want one for each partition", n)
	}
	if got := w.pollItems("c", "ack=none", "maxRecords=2").itemValues(t); !slices.Equal(got, []string{"t/1@0=a", "t/1@1=b"}) {
		t.Fatalf("two records: %q", got)
	}
	r = w.pollItems("c", "maxBytes=1")
	if got := r.itemValues(t); !slices.Equal(got, []string{"t/2@0=f"}) {
		t.Fatalf("one byte is one chunk, of the partition whose turn it is: %q", got)
	}
	r = w.pollItems("c", "maxBytes=1", "ack="+r.header.Get(pollIDHeader))
	if got := r.itemValues(t); !slices.Equal(got, []string{"t/1@2=c"}) {
		t.Fatalf("what is left of the chunk: %q", got)
	}
	if got := w.committed("g", topic, 1); got != 2 {
		t.Errorf("committed up to %d, want 2", got)
	}
}

// A group of three brokers: through one of them a client gets all, and with local=true what that one leads.
func TestStoredBatchesOfEachBroker(t *testing.T) {
	r := newTestCluster(t)
	topic := r.topics.Create("t", 12)
	r.brokers[0].register("c", "g", earliest, "t")
	r.produceAll(topic, "v")
	seen := map[string]int{}
	for _, m := range r.brokers {
		reply := m.pollItems("c", "local=true")
		for _, v := range reply.itemValues(t) {
			seen[v]++
		}
		if n := len(codectest.ParseBatches(t, reply.body)); n != 4 {
			t.Errorf("broker %d has %d partitions, want the 4 that it leads", m.self, n)
		}
		if again := m.pollItems("c", "local=true", "ack="+reply.header.Get(pollIDHeader)); again.status != http.StatusNoContent || again.header.Get(ackHeader) != "committed" {
			t.Errorf("broker %d: %d, ack %s", m.self, again.status, again.header.Get(ackHeader))
		}
	}
	wantOnce(t, seen, 12)
	r.produceAll(topic, "w")
	r.quiet("c")
	clear(seen)
	id := "none"
	for range 3 {
		reply := r.brokers[1].pollItems("c", "ack="+id)
		for _, v := range reply.itemValues(t) {
			seen[v]++
		}
		id = reply.header.Get(pollIDHeader)
	}
	wantOnce(t, seen, 12)
	// The last answer of these is not of broker 0, which is polled for itself now and acks it all the same.
	if reply := r.brokers[0].pollItems("c", "local=true", "ack="+id); reply.header.Get(ackHeader) != "committed" {
		t.Errorf("ack of %s: %q", id, reply.header.Get(ackHeader))
	}
}

// Skein-Assignment is the same at all brokers, and another one when members come.
func TestAssignmentReportsARebalance(t *testing.T) {
	r := newTestCluster(t)
	r.topics.Create("t", 12)
	r.brokers[0].register("a", "g", earliest, "t")
	assignment := func(m *clusterBroker, id string) string {
		return m.pollItems(id, "local=true").header.Get(assignmentHeader)
	}
	alone := assignment(r.brokers[0], "a")
	if alone == "" || assignment(r.brokers[1], "a") != alone || assignment(r.brokers[2], "a") != alone {
		t.Fatalf("brokers differ from %q", alone)
	}
	waiting := make(chan reply, 1)
	go func() { waiting <- r.brokers[1].pollItems("a", "local=true", "wait=20s") }()
	waitUntil(t, func() bool {
		ses, err := r.brokers[1].session("a")
		if err != nil {
			return false
		}
		ses.Group.Lock()
		defer ses.Group.Unlock()
		return ses.Sleeping
	})
	r.brokers[2].register("b", "g", earliest, "t")
	shared := assignment(r.brokers[0], "a")
	if shared == alone || shared == assignment(r.brokers[0], "b") {
		t.Errorf("two members: %q and %q, one: %q", shared, assignment(r.brokers[0], "b"), alone)
	}
	select {
	case reply := <-waiting: // a poll that waits tells of it at once
		if reply.status != http.StatusNoContent || reply.header.Get(assignmentHeader) != shared {
			t.Errorf("%d with assignment %q, want %q", reply.status, reply.header.Get(assignmentHeader), shared)
		}
	case <-time.After(10 * time.Second):
		t.Error("the poll that waits is not told")
	}
}

func waitUntil(t testing.TB, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(10 * time.Second); !holds(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("it does not come to hold")
		}
	}
}
