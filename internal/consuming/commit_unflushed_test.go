package consuming

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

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

// A write to a sealed range has no outcome until the next leader is decided.
func TestCommitDoesNotWaitForAMovingRange(t *testing.T) {
	for _, alone := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h := newHandoverTest(t)
			if !alone {
				h.produce(h.topic, 0, "1")
			}
			ack := h.deliver(1, "")
			logs := h.r.logs
			hold := make(chan struct{})
			logs.Locked(func() { logs.Hold = hold })
			go func() {
				synctest.Wait()
				h.lead(1, -1)
				synctest.Wait()
				if !alone {
					close(hold)
				}
			}()

			began := time.Now()
			if alone {
				h.mustCall(http.StatusServiceUnavailable, "commit", ack, "")
				h.mustCall(http.StatusConflict, "commit", ack, "")
			} else {
				for range 2 {
					got := h.mustCall(http.StatusNoContent, "commit", ack, "").header.Values("Skein-Refused")
					if !slices.Equal(got, []string{"t/1"}) {
						t.Errorf("rejected = %q, want only the moving partition", got)
					}
				}
				h.expectOffset(h.topic, 0, 1)
			}
			if took := time.Since(began); took > 0 {
				t.Errorf("the commit waited for %v", took)
			}
		})
	}
}

func TestSeekDoesNotTakeUnloadedOffsetsForAbsent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandoverTest(t)
		h.mustCall(http.StatusNoContent, "commit", h.deliver(1, ""), "")
		successor := h.brokers[1]
		h.set(func() { successor.partial = true })
		h.lead(1, 1)
		go func() {
			synctest.Wait()
			h.set(func() { successor.partial = false })
		}()
		seek := topology.SeekRequest{Topic: "t", Partition: new(topology.Partition(1)), To: topology.SeekEarliest, DryRun: true}
		changes, err := h.s.Admin.Seek(t.Context(), "g", seek)
		if err != nil || len(changes) != 1 || *changes[0].From != 1 {
			t.Errorf("Seek = %+v, %v", changes, err)
		}
	})
}
