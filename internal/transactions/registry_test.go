package transactions

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// leader believes that it leads every log, and stores nothing.
type leader struct {
	statelog.Cluster
	statelog.Logs
	deposed    atomic.Bool  // only a quorum knows
	markerTime atomic.Int64 // a time.Duration
}

func (*leader) Leader(token.Token) (topology.Ordinal, error)              { return 0, nil }
func (*leader) Lead(token.Token) (topology.Version, error)                { return 1, nil }
func (*leader) Serve(token.Token) (topology.Version, error)               { return 1, nil }
func (*leader) Begin(topology.LogID, token.Token) (topology.Offset, bool) { return 0, true }
func (*leader) Changed() <-chan struct{}                                  { return nil }
func (*leader) Info(topology.LogID) data.LogInfo                          { return data.LogInfo{} }

func (*leader) AppendIn(context.Context, topology.Version, topology.LogID, token.Token, []recordbatch.Record) (topology.Offset, error) {
	return 0, nil
}

func (l *leader) WriteMarkers(context.Context, core.TxnMarker, []topology.LogID) []topology.LogID {
	time.Sleep(time.Duration(l.markerTime.Load()))
	return nil
}

func (l *leader) confirm(context.Context, token.Token, time.Time) error {
	if l.deposed.Load() {
		return topology.ErrNotLeader
	}
	return nil
}

var someLogs = []topology.LogID{{Partition: 3}}

// beginTransaction starts a Coordinator with one open transaction.
func beginTransaction(t *testing.T, l *leader) (*Coordinator, core.TxnProducer) {
	co := New(Config{
		Config:  statelog.Config{Cluster: l, Logs: l, Appender: l},
		Markers: l, Confirm: l.confirm, MaxTimeout: time.Hour, Retention: func() (time.Duration, bool) { return 24 * time.Hour, true }, MemoryBytes: 1 << 20,
	})
	go func() { _ = co.Run(t.Context()) }()
	synctest.Wait()
	p := core.TxnProducer{TransactionalID: "tx", ProducerID: -1, Epoch: -1}
	id, err := co.InitProducer(t.Context(), core.Caller{}, core.TxnInit{TxnProducer: p, Timeout: time.Hour})
	p.ProducerID, p.Epoch = id.ID, id.Epoch
	if _, joinErr := co.Join(t.Context(), p, someLogs, true); errors.Join(err, joinErr) != nil {
		t.Fatal(err, joinErr)
	}
	return co, p
}

func TestX2DeposedCoordinatorVouchesForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{}
		co, p := beginTransaction(t, l)
		for _, want := range []error{nil, core.ErrTxnCoordinator} {
			l.deposed.Store(want != nil)
			if number, err := co.Join(t.Context(), p, someLogs, false); !errors.Is(err, want) || err == nil && number != 1 {
				t.Errorf("Join: got %d, %v; want the error %v", number, err, want)
			}
			if number, err := co.Unfinished(t.Context(), p.ProducerID, someLogs[0]); !errors.Is(err, want) || err == nil && number != 1 {
				t.Errorf("Unfinished: got %d, %v; want the error %v", number, err, want)
			}
		}
	})
}

func TestRequestsWaitBrieflyForMarkers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &leader{}
		co, p := beginTransaction(t, l)
		for _, tc := range []struct {
			markers, end time.Duration
			next         error
		}{
			{markerWait / 2, markerWait / 2, nil},
			{markerWait * 3 / 2, markerWait, nil},
			{markerWait * 5 / 2, markerWait, core.ErrTxnConcurrent},
		} {
			l.markerTime.Store(int64(tc.markers))
			start := time.Now()
			if _, err := co.End(t.Context(), core.Caller{}, core.TxnEnd{TxnProducer: p, Commit: true}); err != nil || time.Since(start) != tc.end {
				t.Errorf("markers take %v: End returned %v after %v", tc.markers, err, time.Since(start))
			}
			if _, err := co.Join(t.Context(), p, someLogs, true); !errors.Is(err, tc.next) {
				t.Errorf("markers take %v: the next transaction got %v, want %v", tc.markers, err, tc.next)
			}
		}
		time.Sleep(markerWait) // for the last markers
	})
}

func TestX4EndThatIsOlderThanTheTransactionIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		co, p := beginTransaction(t, &leader{})
		end := func(received time.Time) error {
			_, err := co.End(t.Context(), core.Caller{Received: received}, core.TxnEnd{TxnProducer: p, Commit: true})
			return err
		}
		abandoned := time.Now()
		time.Sleep(time.Second)
		if err := end(time.Now()); err != nil { // the client's retry
			t.Fatal(err)
		}
		if _, err := co.Join(t.Context(), p, someLogs, true); err != nil {
			t.Fatal(err)
		}
		if err := end(abandoned); !errors.Is(err, core.ErrTxnConcurrent) {
			t.Errorf("the abandoned request: %v", err)
		}
		if number, err := co.Join(t.Context(), p, someLogs, false); number != 2 || err != nil {
			t.Errorf("the next transaction: got %d, %v; want it open", number, err)
		}
	})
}
