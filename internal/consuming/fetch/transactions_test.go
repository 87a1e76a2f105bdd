package fetch

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// abortedLog is a log that holds one transaction, which is aborted below stable.
type abortedLog struct {
	decadeLog
	stable topology.Offset
	err    error
	bounds func() core.TxnBounds
}

func newAbortedLog(batches, valueBytes int) *abortedLog {
	l := &abortedLog{stable: topology.Offset(10 * batches)}
	first := newDecadeLog(valueBytes, 10).batches[0]
	first.Header.Attributes |= 0x10
	for i := range batches {
		first.Header.BaseOffset = topology.Offset(10 * i)
		l.batches = append(l.batches, first)
	}
	return l
}

func (l *abortedLog) IsPlain(topology.LogID) bool { return false }

func (l *abortedLog) Bounds(context.Context, topology.LogID) (core.TxnBounds, error) {
	return l.bounds(), nil
}

func (l *abortedLog) Outcomes(_ context.Context, _ topology.LogID, _, to topology.Offset) (core.TxnOutcomes, error) {
	return core.TxnOutcomes{End: min(to, l.stable), Aborted: []core.AbortedTxn{{ProducerID: -1, Last: l.stable}}}, l.err
}

func (l *abortedLog) fetch(t *testing.T, to topology.Offset) *BatchRead {
	r := &BatchRead{Topic: &topology.Topic{Partitions: 1}, To: to, MaxBytes: 1 << 20, Committed: true}
	b, err := NewReader(Config{Logs: l, Transactions: l, Memory: 64 << 20}).ReadBatches(t.Context(), []*BatchRead{r}, 1<<20, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Release)
	return r
}

func TestFetchSkipsALargeAbortedTransactionInSteps(t *testing.T) {
	l := newAbortedLog(100, maxFilteredBytes/200)
	r := l.fetch(t, l.stable)
	h, err := recordbatch.Check(slices.Concat(r.Runs...))
	if err != nil || !h.Control() || h.Next() != 200 || r.Next != 200 {
		t.Errorf("got %+v, %v and the next offset %d, want a marker before offset 200", h, err, r.Next)
	}
}

// To is the high watermark if the caller could not learn the stable offset.
func TestX10FetchDoesNotRelyOnItsEnd(t *testing.T) {
	l := newAbortedLog(3, 1)
	l.stable = 0
	if r := l.fetch(t, 30); len(r.Runs) > 0 || !r.Blocked || r.To != 0 || r.Err != nil {
		t.Errorf("an open transaction: got %+v", r)
	}
	l.stable, l.err = 30, topology.ErrNotLeader
	if r := l.fetch(t, 30); len(r.Runs) > 0 || !errors.Is(r.Err, ErrGap) || errors.Is(r.Err, topology.ErrNotLeader) {
		t.Errorf("without a leader: got %+v", r)
	}
}

func TestBoundsWaitForTheLeadersOwnWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored, calls := time.Now().Add(LocalWriteWait/2), 0
		l := &abortedLog{bounds: func() core.TxnBounds {
			if calls++; time.Now().Before(stored) {
				return core.TxnBounds{HighWatermark: 10, Transactional: true}
			}
			return core.TxnBounds{HighWatermark: 11, Stable: 11, Visible: 10, Transactional: true}
		}}
		rd := NewReader(Config{Logs: l, Transactions: l, Memory: 64 << 20})
		for range 2 {
			calls = 0
			if b, err := rd.Bounds(t.Context(), topology.LogID{}, data.LogInfo{HighWatermark: 11}); err != nil || b.Stable != 11 || b.Visible != 10 {
				t.Errorf("got %+v, %v, want the bounds after the marker", b, err)
			}
		}
		if calls > 0 {
			t.Error("the leader was asked again about an unchanged log")
		}
		if _, err := rd.Bounds(t.Context(), topology.LogID{}, data.LogInfo{HighWatermark: 12}); !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("while the leader stays behind: %v", err)
		}
	})
}
