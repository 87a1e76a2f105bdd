package compaction_test

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// transactions is the model's record of two transactional producers.
type transactions struct {
	open    map[int64][]topology.Offset // the offsets of each producer's records; nil without transactions
	aborted []core.AbortedTxn
	void    map[topology.Offset]bool // markers and aborted records
}

func (m *model) stable() topology.Offset {
	stable := m.end()
	for _, offsets := range m.open {
		stable = min(stable, offsets[0])
	}
	return stable
}

// committed returns the records that a reader of the uncompacted log would get.
func (m *model) committed() []recordbatch.Record {
	return slices.DeleteFunc(slices.Clone(m.history[:m.stable()]), func(r recordbatch.Record) bool { return m.void[r.Offset] })
}

// joinTransaction makes the newest batch part of a transaction, two times out of three.
func (m *model) joinTransaction(base topology.Offset, batch []byte) {
	producer := m.rng.Int64N(3)
	if producer == 0 {
		return
	}
	batch[22] |= 0x10 // the transactional attribute
	recordbatch.SetProducer(batch, producer, 0, 0)
	for at := base; at < m.end(); at++ {
		m.open[producer] = append(m.open[producer], at)
	}
}

// endTransaction commits or aborts the producer's transaction, if it has one.
func (m *model) endTransaction(producer int64) {
	offsets, at := m.open[producer], m.end()
	if offsets == nil {
		return
	}
	commit := m.rng.IntN(2) == 0
	if m.void[at] = true; !commit {
		m.aborted = append(m.aborted, core.AbortedTxn{ProducerID: producer, First: offsets[0], Last: at})
		for _, o := range offsets {
			m.void[o] = true
		}
	}
	delete(m.open, producer)
	m.history = append(m.history, recordbatch.Record{Offset: at})
	m.replicas[0].append(at, recordbatch.AppendMarker(nil, producer, 0, commit, m.now.UnixMilli()))
	m.replicas[0].store.SetHighWatermark(log, m.end())
}

// Outcomes answers for short ranges, and never forgets.
func (m *model) Outcomes(_ context.Context, _ topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	o := core.TxnOutcomes{End: min(to, from+20, m.stable())}
	for _, t := range m.aborted {
		if t.First < o.End && from <= t.Last {
			o.Aborted = append(o.Aborted, t)
		}
	}
	return o, nil
}

// Outcomes is the leader's answer, which lacks the aborts below the horizon.
func (b *broker) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	if horizon := b.m.replicas[0].store.Compaction(log).Horizon; from < horizon {
		return core.TxnOutcomes{}, fmt.Errorf("%w: offset %d is below the horizon %d", topology.ErrUnavailable, from, horizon)
	}
	return b.m.Outcomes(ctx, log, from, to)
}

func (b *broker) CompactionLimit(_ context.Context, _ topology.LogID, want topology.Offset) (topology.Offset, error) {
	return min(want, b.m.stable()), nil
}
