package consuming

import (
	"net/http"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// handoverTest is a consumer at broker 0, which leads partitions 0 and 1.
type handoverTest struct {
	*testCluster
	*clusterBroker
	topic topology.Topic
}

func newHandoverTest(t *testing.T) handoverTest {
	r := newTestCluster(t)
	r.lead(1, 0)
	h := handoverTest{r, r.brokers[0], r.topics.Create("t", 3)}
	h.mustCall(http.StatusOK, "register", "group=g&topic=t&from=earliest&ackMode=explicit", "")
	return h
}

// deliver produces a record, polls with a query, and returns the ack of the response.
func (h handoverTest) deliver(p topology.Partition, query string) string {
	h.produce(h.topic, p, "1")
	return "ack=" + h.mustCall(http.StatusOK, "poll", query, "").header.Get(pollIDHeader)
}

// failCommit commits while the offsets cannot be written, as during a handover.
func (h handoverTest) failCommit(ack string) {
	logs := h.r.logs
	logs.Locked(func() { logs.FailAppend = func(topology.LogID) error { return topology.ErrUnavailable } })
	h.mustCall(http.StatusServiceUnavailable, "commit", ack, "")
	logs.Locked(func() { logs.FailAppend = nil })
}

func TestFailedCommitDoesNotFailTheNextAfterAHandover(t *testing.T) {
	for successor, want := range map[topology.Ordinal][]string{0: nil, 1: {"t/1"}} {
		h := newHandoverTest(t)
		h.failCommit(h.deliver(1, ""))
		h.lead(1, successor)
		ack := h.deliver(0, "local=true")
		for range 2 {
			got := h.mustCall(http.StatusNoContent, "commit", ack, "").header.Values("Skein-Refused")
			if !slices.Equal(got, want) {
				t.Errorf("after a handover to broker %d: rejected = %q, want %q", successor, got, want)
			}
		}
		h.expectOffset(h.topic, 0, 1)
	}
}

func TestRepeatedCommitStillFailsAfterAHandover(t *testing.T) {
	h := newHandoverTest(t)
	ack := h.deliver(1, "")
	h.failCommit(ack)
	h.lead(1, 1)
	h.mustCall(http.StatusMisdirectedRequest, "commit", ack, "")
	h.mustCall(http.StatusConflict, "commit", ack, "")
}

// A commit request confirms the earlier commits by polls (D3), so it fails exactly if one of them is lost.
func TestCommitAfterAHandoverFailsOnlyIfAPollsCommitIsLost(t *testing.T) {
	for name, test := range map[string]struct {
		before func(h handoverTest, ack string) string
		want   int
	}{
		"flushed":   {func(h handoverTest, ack string) string { h.flush(); return ack }, http.StatusNoContent},
		"unflushed": {func(_ handoverTest, ack string) string { return ack }, http.StatusServiceUnavailable},
		"failed":    {func(h handoverTest, ack string) string { h.failCommit(ack); return h.deliver(0, "") }, http.StatusServiceUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHandoverTest(t)
			ack := test.before(h, h.deliver(0, h.deliver(1, "")))
			h.lead(1, 0)
			h.mustCall(test.want, "commit", h.deliver(0, ack), "")
		})
	}
}
