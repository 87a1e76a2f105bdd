package txnlog

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

var errForgotten = fmt.Errorf("%w: the outcomes of these transactions are no longer stored", topology.ErrUnavailable)

type outcomesRequest struct {
	Log  topology.LogID  `json:"log"`
	From topology.Offset `json:"from"`
	To   topology.Offset `json:"to"`
}

// IsPlain reports, without blocking, whether this broker leads the log and knows that it has no
// transactional batch below any high watermark that was read before the call.
func (s *Service) IsPlain(log topology.LogID) bool {
	l, err := s.led(log)
	if err != nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.indexBegin == 0 && l.index == nil
}

// Bounds returns a log's bounds. The leader does no I/O, except once per generation for a log with
// transactions. Other brokers call the leader.
func (s *Service) Bounds(ctx context.Context, log topology.LogID) (core.TxnBounds, error) {
	o, err := s.Outcomes(ctx, log, 0, 0)
	return o.TxnBounds, err
}

func plainBounds(highWatermark topology.Offset) core.TxnBounds {
	return core.TxnBounds{HighWatermark: highWatermark, Stable: highWatermark, Visible: highWatermark}
}

// Outcomes is like Bounds, and also lists aborted transactions (X7). It fails if from is below the
// log start or the compaction horizon and the aborts there are forgotten. It also fails for a range
// that begins below the first checkpoint, because callers ask only from a transactional batch on.
func (s *Service) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	leader, err := s.leaderOf(log)
	switch {
	case err != nil:
		return core.TxnOutcomes{}, err
	case leader == s.cfg.Self: // without the timer of a call
		return s.localOutcomes(ctx, outcomesRequest{log, from, to})
	}
	return s.outcomesCall.At(ctx, leader, outcomesRequest{log, from, to})
}

func (s *Service) localOutcomes(ctx context.Context, req outcomesRequest) (o core.TxnOutcomes, _ error) {
	l, err := s.loaded(ctx, req.Log)
	if err != nil {
		return o, err
	}
	info, err := s.info(l)
	if err != nil {
		return o, err
	}
	if s.cfg.LogicalStart != nil { // the last visible record may be evicted
		info.Start = s.cfg.LogicalStart(l.id, info.Start)
	}
	l.mu.Lock()
	if l.index == nil {
		l.mu.Unlock()
		if req.From < min(req.To, info.HighWatermark) { // a transactional batch without an index (X7)
			return o, errForgotten
		}
		return core.TxnOutcomes{TxnBounds: plainBounds(info.HighWatermark), End: min(req.To, info.HighWatermark)}, nil
	}
	o.TxnBounds = l.index.Bounds(info.Start, info.HighWatermark)
	o.End = min(req.To, o.Stable)
	if open := l.index.Open(); len(open) > 0 { // it may begin below the log start, unlike Stable
		o.End = min(o.End, open[0].First)
	}
	saved, indexEnd := l.index.SavedEnd(), l.indexEnd
	if req.From < o.End {
		o.Aborted = l.index.Aborted(req.From, o.End)
	}
	l.mu.Unlock()
	if req.From >= min(o.End, saved) {
		return o, nil
	}
	if o.End, o.Aborted, err = s.checkpoints(l, indexEnd).aborted(ctx, req.From, o.End, saved, o.Aborted); err != nil {
		return core.TxnOutcomes{}, err
	}
	return o, nil
}

// loaded returns a log that this broker leads, once its transactions are known.
func (s *Service) loaded(ctx context.Context, log topology.LogID) (*ledLog, error) {
	l, err := s.led(log)
	if err != nil {
		return nil, err
	}
	return l, s.prepare(l, false).wait(ctx)
}

// aborted returns the aborted transactions that overlap [from, end), where end is at most to. recent
// lists those whose markers are at or above saved. The range ends with the checkpoint that contains
// from, which bounds the result. Later checkpoints are read until all of its transactions have ended.
func (r checkpoints) aborted(ctx context.Context, from, to, saved topology.Offset, recent []core.AbortedTxn) (end topology.Offset, list []core.AbortedTxn, _ error) {
	at, err := r.search(ctx, from)
	if err != nil {
		return 0, nil, err
	}
	end, covered := to, from
	for ; covered < saved; at++ {
		var c txnstate.Checkpoint
		if c, at, err = r.read(ctx, at); err != nil {
			return 0, nil, err
		}
		if at == r.end || c.From > covered { // a missing checkpoint never means "no aborts" (X7)
			return 0, nil, errForgotten
		}
		end = min(end, c.End)
		list, covered = txnstate.AppendOverlapping(list, c.Aborted, covered, end), c.End
		if c.Stable() >= end {
			return end, list, nil
		}
	}
	return end, txnstate.AppendOverlapping(list, recent, covered, end), nil
}

// CompactionLimit returns how far, up to want, a log that this broker leads may be compacted. It may
// write a checkpoint first. Compaction removes markers, so it stays below the last checkpoint, where
// the scan of a new leader begins (X6).
func (s *Service) CompactionLimit(ctx context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error) {
	l, err := s.loaded(ctx, log)
	if err != nil {
		return 0, err
	}
	info, err := s.info(l)
	if err != nil {
		return 0, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.index == nil {
		return min(want, info.HighWatermark), nil
	}
	limit := min(want, l.index.Bounds(info.Start, info.HighWatermark).Stable)
	if l.index.SavedEnd() < limit {
		j := s.startJob(l, s.checkpoint)
		l.mu.Unlock()
		err = j.wait(ctx)
		l.mu.Lock()
	}
	return min(limit, l.index.SavedEnd()), err
}

// OpenTransactions lists the open transactions of a log that this broker leads, oldest first.
func (s *Service) OpenTransactions(ctx context.Context, log topology.LogID) ([]txnstate.Open, error) {
	l, err := s.loaded(ctx, log)
	if err != nil {
		return nil, err
	}
	return s.openIn(l)
}

func (s *Service) openIn(l *ledLog) ([]txnstate.Open, error) {
	info, err := s.info(l)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || l.index == nil {
		return nil, err
	}
	l.index.Advance(info.HighWatermark)
	return slices.Clone(l.index.Open()), nil
}
