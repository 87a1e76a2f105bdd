package producing

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// inheritedLog is a new leader's view of a log, whose records in gap only another broker has.
type inheritedLog struct {
	*fixture.Store // the complete log
	gap            data.OffsetRange

	mu              sync.Mutex
	recordsDown     bool // no broker can supply the gap
	snapshotsDown   bool // nor the log of snapshots
	producers, keys []byte
	saves           int
}

func (l *inheritedLog) set(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

func (l *inheritedLog) Begin(log topology.LogID) (topology.Offset, bool) {
	return l.Store.Info(log).End, true
}

func (l *inheritedLog) Info(log topology.LogID) data.LogInfo {
	info := l.Store.Info(log)
	if l.gap.To == info.End {
		info.End, info.HighWatermark = l.gap.From, l.gap.From
	}
	return info
}

func (l *inheritedLog) ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	if l.gap.From <= from && from < l.gap.To {
		return data.ReadResult{Next: l.gap.To, Missing: []data.OffsetRange{l.gap}}, buf, nil
	}
	return l.Store.ReadTo(log, from, to, maxBytes, buf)
}

func (l *inheritedLog) ReadRemote(_ context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recordsDown {
		return data.ReadResult{Next: from}, buf, nil
	}
	return l.Store.ReadTo(log, from, to, maxBytes, buf)
}

func (l *inheritedLog) OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.recordsDown && l.gap.From == 0 { // every record is recent, so the search ends at the first
		return 0, anycopy.ErrGap
	}
	return l.Store.OffsetForTime(log, t)
}

func (l *inheritedLog) LatestSnapshot(context.Context, topology.LogID) (producers, keys []byte, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.snapshotsDown {
		return nil, nil, anycopy.ErrGap
	}
	return l.producers, l.keys, nil
}

func (l *inheritedLog) SaveSnapshot(_ context.Context, _ topology.LogID, producers, keys []byte) error {
	l.set(func() {
		l.producers, l.keys = producers, keys
		l.saves++
	})
	return nil
}

const inheritedRecords = 3

// inheritKeys writes records with idempotency keys to partition 0, and returns the next leader.
func inheritKeys(t *testing.T, gap data.OffsetRange) (*testProducer, *inheritedLog) {
	logs := &inheritedLog{Store: fixture.NewStore(), gap: gap}
	first := newTestProducer(t, CoalescerConfig{Replicator: fixture.Replicate(logs.Store)}, nil)
	for _, key := range []string{"a", "b", "c"} {
		w := first.do(fixture.Call{Query: "?partition=0", Headers: []string{"Idempotency-Key: " + key}, Body: "1"})
		if w.Code != 200 {
			t.Fatalf("write %s: %d %s", key, w.Code, w.Body)
		}
	}
	first.stop()
	latest := func(cfg *ProducerConfig) {
	}
	return newTestProducer(t, CoalescerConfig{Replicator: fixture.Replicate(logs.Store), Logs: logs, Size: 3}, latest), logs
}

// retainAll asks to delete every record, as several passes of retention would, and returns how far it may.
func (d *testProducer) retainAll() (allowed topology.Offset) {
	for range 5 {
		allowed, _ = d.producer.SaveKeys(&fixture.TopicA, 0, inheritedRecords)
		time.Sleep(5 * time.Second)
	}
	return allowed
}

func TestRetentionWaitsForTheKeysInAGap(t *testing.T) {
	for name, gap := range map[string]data.OffsetRange{
		"start":         {From: 0, To: 1},
		"middle":        {From: 1, To: 2},
		"end":           {From: 2, To: 3},
		"no local copy": {From: 0, To: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, logs := inheritKeys(t, gap)
				logs.set(func() { logs.recordsDown = true })
				if allowed := leader.retainAll(); allowed != 0 {
					t.Errorf("without the records, retention may go to %d", allowed)
				}
				if _, loaded := leader.producer.SaveKeys(&fixture.TopicA, 0, inheritedRecords); loaded {
					t.Error("without the records, their keys count as loaded")
				}
				logs.set(func() { logs.recordsDown, logs.snapshotsDown = false, true })
				if allowed := leader.retainAll(); allowed != 0 {
					t.Errorf("without the snapshots, retention may go to %d", allowed)
				}
				logs.set(func() { logs.snapshotsDown = false })
				if allowed := leader.retainAll(); allowed != inheritedRecords || len(logs.keys) == 0 {
					t.Errorf("retention may go to %d with %d bytes of saved keys, want %d", allowed, len(logs.keys), inheritedRecords)
				}
			})
		})
	}
}

// A snapshot repeats the keys of the previous one unless they are in memory. Their records may be gone.
func TestSnapshotDoesNotReplaceOneThatCannotBeRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, logs := inheritKeys(t, data.OffsetRange{})
		leader.retainAll()
		saves := logs.saves
		logs.set(func() { logs.snapshotsDown = true })
		route, _ := leader.routes.Route(fixture.TopicA.PartitionToken(0))
		leader.SaveProducers(fixture.TopicA.Log(0), route.Generation.Version, inheritedRecords+1)
		synctest.Wait()
		if saves == 0 || logs.saves != saves {
			t.Errorf("%d snapshots before the outage, and %d after it", saves, logs.saves)
		}
	})
}
