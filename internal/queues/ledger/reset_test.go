package ledger

import (
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// reset returns the queue's next definition, which starts over at an offset.
func (w *world) reset(start topology.Offset) *Definition {
	d := *w.q().Definition
	d.Revision++
	d.Reset = d.Revision
	d.Start = start
	return &d
}

func TestQ8SeekBackRunsNoCanceledJob(t *testing.T) {
	for _, settings := range []string{"", `{"ordering":"key"}`, `{"ordering":"latest"}`, `{"maxPerKey":1}`} {
		w := withRecords(t, settings, 1, 2, 3, 4)
		w.must(w.q().Cancel(w.records[0], false)) // before the scan
		leased := w.receive(1, 2, 3)
		w.must(w.q().Cancel(w.records[2], true))
		w.settle(leased[0], core.VerdictAck)

		w.m.Define(w.now, w.reset(3))
		w.receive(3)
		w.m.Define(w.now, w.reset(0))
		w.failover()
		w.survey(1, MaxPage)
		w.check(w.status().Backlog == 2, "canceled jobs count as backlog")
		w.receive(1, 3)

		w.must(w.q().Retry(w.records[0], 0))
		w.receive(0)
	}
}

// A ledger can miss a deletion, and get the next queue of that name instead.
func TestQ8NewQueueInheritsNoCancel(t *testing.T) {
	w := withRecords(t, "", 0)
	w.must(w.q().Cancel(w.records[0], false))
	successor := w.reset(0)
	successor.ID = uuid.New()
	w.m.Define(w.now, successor)
	w.receive(0)
}

func TestQ8ChangeOfOrderingKeepsAJobThatWasJustRetried(t *testing.T) {
	w := withRecords(t, `{"ordering":"latest"}`, 1, 2)
	for _, d := range w.receive(0, 1) {
		w.settle(d, core.VerdictAck)
	}
	w.must(w.q().Retry(w.records[0], 0))
	reordered := w.reset(2)
	reordered.Ordering = topology.OrderingKey
	w.m.Define(w.now, reordered)
	w.failover()
	w.receive(0)
	w.check(w.status().Acked == 2, "the totals were reset")
}
