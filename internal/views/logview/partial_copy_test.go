package logview

import (
	"context"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// completePeer is a holder that serves reads from a store, and has no time index.
type completePeer struct {
	emptyPeers
	store *data.Store
	down  bool
}

func (p *completePeer) IsHostUp(topology.Ordinal) bool { return !p.down }

func (p *completePeer) Call(context.Context, topology.Ordinal, string, []byte) ([]byte, error) {
	return nil, topology.ErrUnavailable
}

func (p *completePeer) StreamFile(_ context.Context, _ []topology.Ordinal, id *topology.TopicDataID, from, to topology.Offset, maxBytes int, buf []byte) (interbroker.StreamResult, []byte, error) {
	read, buf, err := p.store.ReadTo(id.Log, from, to, maxBytes, buf)
	result := interbroker.StreamResult{HighWatermark: p.store.HighWatermark(id.Log)}
	for _, b := range read.Batches {
		result.Batches = append(result.Batches, b.Bytes)
	}
	return result, buf, err
}

// newPartialLeader returns a leader that stores only some records of a log of four, and the peer that has all.
func newPartialLeader(t *testing.T, stored []topology.Offset) (*timedLog, *completePeer) {
	const end = 4
	source := newTimedLog(t)
	for range end {
		source.append(1, 1000)
	}
	source.commit()

	l := newTimedLog(t)
	l.topic, l.log = source.topic, source.log
	peer := &completePeer{store: source.Store}
	peer.holders = []topology.Ordinal{1}
	l.Ownership, l.Peers = peer, peer
	l.Times = NewTimeIndexes(l.Sources, call.NewSet(0, peer))
	for _, offset := range stored {
		read, _, err := source.Store.ReadTo(l.log, offset, offset+1, 1, nil)
		l.must(err)
		a := &data.Append{Log: l.log, Version: 1, Batch: read.Batches[0].Bytes, Placed: true, Base: offset}
		l.Store.Commit([]*data.Append{a})
		l.must(a.Err)
	}
	l.Store.SetHighWatermark(l.log, end)
	l.decided[l.log] = topology.LogEnd{End: end}
	return l, peer
}

func TestP19SizeAndLastAppendCoverGaps(t *testing.T) {
	const recordBytes = 64<<10 + recordbatch.HeaderSize
	for name, tc := range map[string]struct {
		stored    []topology.Offset
		damaged   bool // the last record
		lacksLast bool
	}{
		"gap at the start":  {stored: []topology.Offset{2, 3}},
		"gap in the middle": {stored: []topology.Offset{0, 3}},
		"gap at the end":    {stored: []topology.Offset{0, 1}, lacksLast: true},
		"damage at the end": {stored: []topology.Offset{0, 1, 2, 3}, damaged: true, lacksLast: true},
		"no local copy":     {lacksLast: true},
	} {
		t.Run(name, func(t *testing.T) {
			l, peer := newPartialLeader(t, tc.stored)
			if tc.damaged {
				l.damage(l.log, 3)
			}
			led := l.Led()
			if !led.ExceedsBytes(l.log, 3*recordBytes+1000) || led.ExceedsBytes(l.log, 5*recordBytes) {
				t.Error("the size is not that of four records")
			}
			if last, err := led.LastAppend(l.log); last.UnixMilli() != 3 || err != nil {
				t.Errorf("LastAppend = %d ms, %v, want 3", last.UnixMilli(), err)
			}
			peer.down = true
			if _, err := led.LastAppend(l.log); errors.Is(err, anycopy.ErrGap) != tc.lacksLast {
				t.Errorf("LastAppend without the peer: %v", err)
			}
		})
	}
}

func TestLastAppendOfALostTail(t *testing.T) {
	l, _ := newPartialLeader(t, []topology.Offset{0, 1})
	l.lostFrom = 2
	if last, err := l.Led().LastAppend(l.log); last.UnixMilli() != 1 || err != nil {
		t.Errorf("LastAppend = %d ms, %v, want that of the last record that is left", last.UnixMilli(), err)
	}
}

// Retention leaves a log with a logical start to the Archiver, so a new leader must know of it at once (A3).
func TestA3LogicalStartNeedsNoLocalCopy(t *testing.T) {
	l, _ := newPartialLeader(t, nil)
	l.decided[l.log.Starts()] = topology.LogEnd{End: 3}
	if end := l.Evicted().StartsEnd(l.log); end != 3 {
		t.Errorf("the log of logical starts ends at %d, want 3", end)
	}
}
