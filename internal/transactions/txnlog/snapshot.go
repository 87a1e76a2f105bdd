package txnlog

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// Snapshot returns a committed end of a log that this broker leads, and the transactions that are
// open there. The end is at least highWatermark, which the caller has read in this generation.
func (s *Service) Snapshot(ctx context.Context, log topology.LogID, highWatermark topology.Offset) (topology.Offset, []txnstate.Open, error) {
	l, err := s.loaded(ctx, log)
	if err != nil {
		return 0, nil, err
	}
	if _, err := s.info(l); err != nil {
		return 0, nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == nil {
		return highWatermark, nil, nil
	}
	l.index.Advance(highWatermark)
	return l.index.End(), slices.Clone(l.index.Open()), nil
}

// Aborts is Outcomes for a log that this broker leads, but does not stop at the stable offset. A
// transaction that it does not list is therefore committed or still open. It sets no bounds.
func (s *Service) Aborts(ctx context.Context, log topology.LogID, from, to topology.Offset) (o core.TxnOutcomes, _ error) {
	l, err := s.loaded(ctx, log)
	if err != nil {
		return o, err
	}
	l.mu.Lock()
	if l.index == nil {
		l.mu.Unlock()
		return o, errForgotten
	}
	o.End, o.Aborted = to, l.index.Aborted(from, to)
	saved, indexEnd := l.index.SavedEnd(), l.indexEnd
	l.mu.Unlock()
	if from < saved {
		o.End, o.Aborted, err = s.checkpoints(l, indexEnd).aborted(ctx, from, to, saved, o.Aborted)
	}
	return o, err
}
