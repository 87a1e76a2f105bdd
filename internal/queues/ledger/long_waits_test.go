package ledger

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const noLongWait topology.Offset = -1

func (w *world) wantLongWait(want topology.Offset) {
	w.t.Helper()
	job, from := w.q().FindLongWait(0)
	if job == nil {
		job = w.q().FindLongWaitIn(&Page{Records: w.records[from:]})
	}
	got := noLongWait
	if job != nil {
		got = job.Offset
	}
	if got != want {
		w.t.Fatalf("the long wait is at offset %d, want %d", got, want)
	}
}

func TestQ18DelayedJobIsFoundInEveryPlace(t *testing.T) {
	for _, settings := range []string{`{"ordering":"key"}`, `{"ordering":"latest"}`} {
		w := withRecords(t, settings, 1)
		leased := w.receive(0)
		w.produce(0, time.Hour) // no partition waits for a job without a key
		w.produce(2, time.Minute)
		w.wantLongWait(noLongWait)

		w.produce(1, time.Hour)
		w.wantLongWait(3) // before the scan
		w.receive()
		w.wantLongWait(3) // behind its key
		w.settle(leased[0], core.VerdictAck)
		w.receive()
		w.wantLongWait(3) // with an entry
		w.must(w.q().Retry(w.records[3], 0))
		w.wantLongWait(noLongWait)

		w.produce(3, time.Hour)
		w.must(w.cancel(4))
		w.wantLongWait(noLongWait)
	}
}

func TestQ18ParkedJobIsFound(t *testing.T) {
	const others = 3 * maxUnparked
	w := newWorld(t, `{"ordering":"key"}`)
	for range others {
		w.produce(0, time.Hour)
	}
	w.produce(1, time.Hour)
	for range others {
		w.produce(0, time.Hour)
	}
	w.receive()
	w.check(w.q().entries.active[others] == nil, "the job is not parked")
	w.wantLongWait(others)
}

func TestQ18FailingJobCountsOnceItsBackoffIsLong(t *testing.T) {
	w := withRecords(t, `{"ordering":"key","retryDelay":"3m"}`, 1)
	w.settle(w.receive(0)[0], core.VerdictNack)
	w.wantLongWait(noLongWait)

	w.advance(4 * time.Minute)
	w.settle(w.receive(0)[0], core.VerdictNack)
	w.wantLongWait(0)
	w.advance(time.Hour)
	w.wantLongWait(0) // it is due, but will probably fail again
	running := w.receive(0)
	w.wantLongWait(0)
	w.settle(running[0], core.VerdictAck)
	w.wantLongWait(noLongWait)
}
