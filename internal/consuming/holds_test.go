package consuming

import (
	"errors"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// holdTest has the consumer c of group g on a partition with three records, led by broker 0.
type holdTest struct {
	*testCluster
	*clusterBroker // the leader
	topic          topology.Topic
}

func newHoldTest(t *testing.T) *holdTest {
	r := newTestCluster(t, func(c *testConfig) { c.IdleTimeout = time.Hour }).onClientPort()
	h := &holdTest{r, r.brokers[0], r.topics.Create("t", 1)}
	h.produce(h.topic, 0, "0", "1", "2")
	h.request(200, "PUT", "/v1/consumer/register?consumerId=c&group=g&topic=t", "")
	return h
}

func (h *holdTest) request(status int, method, target, body string) {
	h.r.t.Helper()
	if r := h.do(h.r.t.Context(), method, target, "", body); r.status != status {
		h.r.t.Fatalf("%s: %d %s, want %d", target, r.status, r.body, status)
	}
}

// receive polls for the given records without acknowledging any, and returns the poll id.
func (h *holdTest) receive(query string, values ...string) string {
	h.r.t.Helper()
	r := h.poll("c", "ack=none", query)
	h.want(r, values...)
	return r.header.Get(pollIDHeader)
}

func (h *holdTest) place(pollID string) core.Hold {
	h.r.t.Helper()
	holds, err := h.s.Holder.Place(h.r.t.Context(), "", "c", pollID, "key")
	if err != nil || len(holds) != 1 {
		h.r.t.Fatalf("holds %v, error %v", holds, err)
	}
	return holds[0]
}

func (h *holdTest) cannotPlace(pollID string, want error) {
	h.r.t.Helper()
	if _, err := h.s.Holder.Place(h.r.t.Context(), "", "c", pollID, "key"); !errors.Is(err, want) {
		h.r.t.Errorf("placing a hold: %v, want %v", err, want)
	}
}

func (h *holdTest) resolve(hold core.Hold, commit bool) {
	h.r.t.Helper()
	if err := h.s.Holder.Resolve(h.r.t.Context(), &h.topic, hold, commit); err != nil {
		h.r.t.Fatal(err)
	}
}

func (h *holdTest) failOver(to topology.Ordinal) {
	h.r.lead(0, to)
	h.clusterBroker = h.brokers[to]
}

func TestH1HeldRecordsAreNotRedelivered(t *testing.T) {
	h := newHoldTest(t)
	hold := h.place(h.receive("maxRecords=2", "t@0=0", "t@1=1"))
	h.receive("")
	h.failOver(1)
	h.receive("")
	if list := h.s.Holder.List(); len(list) != 1 || list[0] != hold {
		t.Errorf("the new leader lists %v, want %v", list, hold)
	}
	if err := h.brokers[0].s.Holder.Resolve(t.Context(), &h.topic, hold, true); err == nil {
		t.Error("the former leader resolved the hold")
	}
	h.resolve(hold, true)
	h.receive("", "t@2=2")
	h.failOver(2)
	h.receive("", "t@2=2")
}

func TestH1OnlyTheCurrentDeliveryIsHeld(t *testing.T) {
	h := newHoldTest(t)
	zombie := h.receive("maxRecords=1", "t@0=0")
	h.failOver(1)
	h.request(204, "POST", "/v1/consumer/commit?consumerId=c&local=true&ack="+h.receive("maxRecords=1&local=true", "t@0=0"), "")
	h.failOver(0)
	h.cannotPlace(zombie, topology.ErrConflict)

	id := h.receive("maxRecords=1", "t@1=1")
	h.resolve(h.place(id), false)
	h.cannotPlace(id, topology.ErrConflict)
	h.receive("maxRecords=1", "t@1=1")
}

func TestH1CommitCannotPassAHold(t *testing.T) {
	h := newHoldTest(t)
	first := h.receive("maxRecords=1", "t@0=0")
	second := h.receive("maxRecords=1&ahead="+first, "t@1=1")
	hold := h.place(first)
	h.cannotPlace(second, topology.ErrUnavailable)
	h.request(503, "POST", "/v1/consumer/nack?consumerId=c&ack="+second, "")
	h.request(503, "POST", "/v1/consumer/commit?consumerId=c&ack="+second, "")
	h.resolve(hold, false)
	h.receive("maxRecords=1", "t@0=0")
}

func TestPrefetchedPollOutlivesACommittedHold(t *testing.T) {
	h := newHoldTest(t)
	first := h.receive("maxRecords=1", "t@0=0")
	second := h.receive("maxRecords=1&ahead="+first, "t@1=1")
	h.resolve(h.place(first), true)
	h.resolve(h.place(second), true)
	h.receive("", "t@2=2")
}

func TestH3ResolutionAffectsOnlyItsHold(t *testing.T) {
	h := newHoldTest(t)
	first := h.place(h.receive("maxRecords=1", "t@0=0"))
	h.resolve(first, false)
	second := h.place(h.receive("maxRecords=2", "t@0=0", "t@1=1"))
	h.resolve(first, false)
	h.receive("")

	if _, err := h.s.Admin.Seek(t.Context(), "g", topology.SeekRequest{Topic: "t", To: topology.SeekEarliest, Force: true}); err != nil {
		t.Fatal(err)
	}
	h.resolve(second, true)
	h.receive("maxRecords=1", "t@0=0")
}

func TestHoldSettlesOnlyDeliveredRetries(t *testing.T) {
	h := newHoldTest(t)
	id := h.receive("", "t@0=0", "t@1=1", "t@2=2")
	h.request(204, "POST", "/v1/consumer/nack?consumerId=c", `{"ack":"`+id+`","delay":"0s","records":[{"topic":"t","partition":0,"offset":1}]}`)
	h.resolve(h.place(id), true)
	hold := h.place(h.receive("", "t@1=1"))
	h.failOver(1)
	h.receive("")
	h.resolve(hold, true)
	h.failOver(2)
	h.receive("")
	if got := h.committed("g", h.topic, 0); got != 3 {
		t.Errorf("committed offset %d, want 3", got)
	}
}

func TestFailedHoldIsReleased(t *testing.T) {
	h := newHoldTest(t)
	id := h.receive("maxRecords=1", "t@0=0")
	h.r.logs.Lost = func(topology.LogID) error { return topology.ErrOutcomeUnknown }
	h.cannotPlace(id, topology.ErrUnavailable)
	h.r.logs.Lost = nil
	h.receive("maxRecords=1", "t@0=0")
}

func TestH1HoldOnPartOfAResponse(t *testing.T) {
	h := newHoldTest(t)
	id := h.receive("", "t@0=0", "t@1=1", "t@2=2")
	below := func(offset topology.Offset) string {
		return core.PartialPollID(id, core.PartitionOffset{Topic: "t", Offset: offset})
	}
	h.cannotPlace(below(0), topology.ErrConflict)
	h.cannotPlace(below(4), topology.ErrConflict)

	first := h.place(below(1))
	h.cannotPlace(below(2), topology.ErrUnavailable)
	h.resolve(first, true)
	h.cannotPlace(below(1), topology.ErrConflict)

	second := h.place(below(2))
	h.resolve(first, true) // a late repetition must not commit the second hold
	h.resolve(second, false)
	h.cannotPlace(below(3), topology.ErrConflict)
	h.failOver(1)
	h.receive("", "t@1=1", "t@2=2")
}

// The poll after a failed transaction would acknowledge its input.
func TestImplicitPollCannotBeHeld(t *testing.T) {
	for entry := range 2 { // the leader and a proxy
		r := newTestCluster(t)
		b := r.brokers[entry]
		b.produce(r.topics.Create("t", 1), 0, "0")
		b.register("c", "g", earliest, "t")
		_, err := r.brokers[0].s.Holder.Place(t.Context(), "", "c", b.poll("c").id(), "key")
		if !errors.Is(err, leader.ErrImplicitHold) {
			t.Errorf("poll through broker %d: %v", entry, err)
		}
	}
}
