package txnlog

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

func counterValue(c prometheus.Counter) float64 { return testutil.ToFloat64(c) }

func (w *world) wantAborted(from topology.Offset, want ...core.AbortedTxn) {
	w.t.Helper()
	if o, err := w.s.Outcomes(w.t.Context(), testLog, from, w.log.end); err != nil || !slices.Equal(o.Aborted, want) {
		w.t.Errorf("outcomes %+v, %v, want the aborts %+v", o, err, want)
	}
}

func TestX2MarkerThatOvertakesTheRegistrationFencesTheBatch(t *testing.T) {
	for _, duringCall := range []bool{true, false} {
		w := newWorld(t, 10)
		w.begin(1)
		if duringCall {
			w.afterAnswer = func() { w.end(1, false) }
		}
		appendBatch := w.produce(1)
		if !duringCall { // the marker is in the log, but not yet on a quorum
			w.fault = func() error { return topology.ErrOutcomeUnknown }
			w.deliver(w.decide(1, false))
		}
		if _, err := appendBatch(); !errors.Is(err, core.ErrTxnConcurrent) {
			t.Errorf("a batch behind its marker: %v", err)
		}
	}
}

func TestX2OnlyTheFirstBatchCallsTheCoordinator(t *testing.T) {
	w := newWorld(t, 10)
	for range 3 {
		w.write(1)
	}
	if w.joins != 1 {
		t.Errorf("%d calls", w.joins)
	}
	write := &Write{Log: testLog, Generation: w.gen}
	if w.s.Join(t.Context(), "", core.TxnProducer{TransactionalID: "other", ProducerID: 1}, false, []*Write{write}); !errors.Is(write.Err, core.ErrTxnProducerID) {
		t.Errorf("another transactional id joined the transaction: %v", write.Err)
	}
	w.write(1)
}

func TestX3RepeatedMarkerDoesNotEndTheNextTransaction(t *testing.T) {
	for _, failOver := range []bool{false, true} {
		w := newWorld(t, 10)
		w.write(1)
		old := w.end(1, true)
		w.log.start = w.log.end // no trace of the marker remains
		first := w.write(1)
		if failOver {
			w.failOver(0)
		}
		if !w.deliver(old) || w.bounds().Stable != first {
			t.Errorf("after the old marker: %+v", w.bounds())
		}
		w.end(1, false)
		w.wantAborted(first, core.AbortedTxn{ProducerID: 1, First: first, Last: first + 2})
	}
}

// Otherwise a group that waits for an open transaction would have a lag that it cannot reduce.
func TestVisibleEndIgnoresRecordsBehindAnOpenTransaction(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	want := w.log.end
	w.write(2)
	w.end(2, false)
	stable := w.log.end
	w.write(2)
	w.writePlain()
	w.end(1, true)
	if b := w.bounds(); b.Stable != stable || b.Visible != want {
		t.Errorf("got %+v, want the visible end %d below the stable offset %d", b, want, stable)
	}
}

func TestX5StableOffsetWaitsForTheMarkersQuorum(t *testing.T) {
	w := newWorld(t, 10)
	w.writePlain()
	w.write(1)
	w.fault = func() error { return topology.ErrOutcomeUnknown }
	w.deliver(w.decide(1, true))
	if b := w.bounds(); b != (core.TxnBounds{HighWatermark: 3, Stable: 1, Visible: 1, Transactional: true}) {
		t.Errorf("before the quorum: %+v", b)
	}
	w.log.hw, w.fault = w.log.end, func() error { return nil }
	w.write(2)
	w.end(2, false)
	if b := w.bounds(); b != (core.TxnBounds{HighWatermark: 7, Stable: 7, Visible: 3, Transactional: true}) {
		t.Errorf("after the quorum: %+v", b)
	}
}

func TestX6OnlyTransactionsCreateAnIndex(t *testing.T) {
	w := newWorld(t, 10)
	w.writePlain()
	if b := w.bounds(); !w.s.IsPlain(testLog) || b != plainBounds(1) || w.index.end != 0 {
		t.Errorf("a plain log has %+v and %d checkpoints", b, w.index.end)
	}
	w.fault = func() error { return topology.ErrOutcomeUnknown }
	w.begin(1)
	if _, err := w.produce(1)(); !errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrOutcomeUnknown) {
		t.Errorf("a batch before the first checkpoint: %v", err)
	}
	w.fault = func() error { return nil }
	w.write(1)
	if w.failOver(0); w.s.IsPlain(testLog) || w.bounds().Stable != 1 {
		t.Errorf("the next leader has %+v", w.bounds())
	}
}

func TestX6MarkerBelowTheLogStartLeavesNothingOpen(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	if err := w.checkpoint(); err != nil {
		t.Fatal(err)
	}
	w.end(1, true)
	w.writePlain()
	w.log.start = w.log.end - 1
	if w.failOver(0); w.bounds().Stable != w.log.end {
		t.Errorf("%+v", w.bounds())
	}
}

func TestX6CheckpointsBoundMemoryAndTheIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 10)
		for range checkpointBytes / minBatchBytes / 2 {
			w.write(1)
			w.end(1, false)
			w.log.batches = nil
		}
		synctest.Wait()
		if l := w.s.lookup(testLog); len(l.index.Aborted(0, w.log.end)) > 1 || w.index.end != 2 {
			t.Fatalf("%d aborts in memory after %d checkpoints", len(l.index.Aborted(0, w.log.end)), w.index.end)
		}
		for w.index.end < trimInterval {
			w.log.start = w.write(1)
			w.end(1, false)
			if err := w.checkpoint(); err != nil {
				t.Fatal(err)
			}
		}
		if w.index.start != trimInterval-1 {
			t.Errorf("the index starts at %d", w.index.start)
		}
		w.wantAborted(w.log.start, core.AbortedTxn{ProducerID: 1, First: w.log.start, Last: w.log.start + 2})
	})
}

func TestX6LostRecordsNeverTurnAnAbortIntoACommit(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	w.end(1, false)
	w.write(1)
	w.end(1, true)
	w.log.lost = data.OffsetRange{From: 2, To: 3}
	w.failOver(0)
	w.wantAborted(0, core.AbortedTxn{ProducerID: 1, First: 0, Last: 2})
}

func TestX6CheckpointBeyondTheEndIsDiscarded(t *testing.T) {
	w := newWorld(t, 10)
	w.writePlain()
	w.write(1)
	w.end(1, false)
	if err := w.checkpoint(); err != nil {
		t.Fatal(err)
	}
	w.log.hw = 1 // a power failure with flush=interval
	w.failOver(0)
	w.write(1)
	w.end(1, true)
	if err := w.checkpoint(); err != nil {
		t.Fatal(err)
	}
	w.wantAborted(1)
}

func TestX6PowerFailureKeepsTheFirstCheckpoint(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	w.end(1, false)
	w.index.hw = w.index.synced // the log has reached the disk by chance
	w.failOver(0)
	w.wantAborted(0, core.AbortedTxn{ProducerID: 1, First: 0, Last: 2})
}

func TestX7LostIndexFailsTheRead(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	w.end(1, false)
	w.index = memoryLog{}
	w.failOver(0)
	for _, when := range []string{"without an index", "with a new index"} {
		if o, err := w.s.Outcomes(t.Context(), testLog, 0, 3); !errors.Is(err, errForgotten) {
			t.Errorf("%s: outcomes %+v, %v", when, o, err)
		}
		w.write(2)
	}
	w.end(2, false)
	w.wantAborted(3, core.AbortedTxn{ProducerID: 2, First: 3, Last: 7})
}

func TestX7LostCheckpointFailsTheRead(t *testing.T) {
	w := newWorld(t, 10)
	for range 3 {
		w.write(1)
		w.end(1, false)
		if err := w.checkpoint(); err != nil {
			t.Fatal(err)
		}
	}
	w.index.lost = data.OffsetRange{From: 1, To: 2}
	if o, err := w.s.Outcomes(t.Context(), testLog, 0, 3); !errors.Is(err, errForgotten) {
		t.Errorf("outcomes %+v, %v", o, err)
	}
	w.index.lost = data.OffsetRange{From: 2, To: 4} // the scan replaces the last ones
	w.failOver(0)
	w.wantAborted(3, core.AbortedTxn{ProducerID: 1, First: 3, Last: 5}, core.AbortedTxn{ProducerID: 1, First: 6, Last: 8})
}

func TestX8LeaderAbortsWhatTheCoordinatorHasLost(t *testing.T) {
	for _, failOver := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, 10)
			w.write(1)
			live := w.write(2)
			delete(w.producers, 1)
			if failOver {
				w.failOver(0)
				w.bounds()
			}
			go w.s.Run(t.Context())
			time.Sleep(overdueAge + 2*sweepInterval)
			synctest.Wait()
			if n, age := w.s.census(); w.bounds().Stable != live || n != 1 || age == 0 || counterValue(w.s.abandoned) != 1 {
				t.Errorf("%+v with %d open transactions", w.bounds(), n)
			}
			w.wantAborted(0, core.AbortedTxn{ProducerID: 1, First: 0, Last: 4})
		})
	}
}

func TestOpenTransactionsAreSharedFairly(t *testing.T) {
	w := newWorld(t, 8)
	var err error
	for id := int64(1); err == nil && id < 100; id++ {
		w.begin(id)
		_, err = w.produce(id)()
	}
	if !errors.Is(err, topology.ErrBusy) {
		t.Fatalf("a full pool: %v", err)
	}
	w.begin(100)
	write := &Write{Log: testLog, Generation: w.gen}
	if w.s.Join(t.Context(), "User:other", core.TxnProducer{TransactionalID: "id", ProducerID: 100}, false, []*Write{write}); write.Err != nil {
		t.Errorf("another principal: %v", write.Err)
	}
	w.end(1, true) // markers need no capacity
	w.failOver(0)
	if w.sweep(); w.s.pool.Used() != 0 {
		t.Errorf("%d claims outlive their generation", w.s.pool.Used())
	}
}

func TestDeletedTopicNeedsNoMarker(t *testing.T) {
	w := newWorld(t, 10)
	w.write(1)
	w.deleted = true
	if w.end(1, true); w.log.end != 2 {
		t.Errorf("the log ends at %d", w.log.end)
	}
}
