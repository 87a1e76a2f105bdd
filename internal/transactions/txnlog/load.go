package txnlog

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

const scanBytes = 1 << 20

// prepare starts to give l its state, and returns the job to wait for, if any. A log without
// transactions gets state only for a write.
func (s *Service) prepare(l *ledLog, write bool) *job {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.index != nil:
		return nil
	case l.indexBegin > 0:
		return s.startJob(l, s.load)
	case write:
		return s.startJob(l, s.initialize)
	}
	return nil
}

// initialize stores the first checkpoint, which tells all later leaders to look for transactions (X6).
// It covers no offsets, so it cannot vouch for the batches of an earlier index that was lost (X7).
func (s *Service) initialize(ctx context.Context, l *ledLog) error {
	info, err := s.info(l)
	if err != nil {
		return err
	}
	at := info.HighWatermark
	c := txnstate.Checkpoint{From: at, End: at, Visible: at}
	end, err := s.store(ctx, l, c)
	if err == nil { // with flush=interval, the log could otherwise reach the disk before its index
		err = s.cfg.Store.Sync(ctx, l.indexID, end)
	}
	if err == nil {
		s.install(l, txnstate.NewIndex(c), end, 0)
	}
	return err
}

// load derives the state at the beginning of the generation. No transactional batch is appended
// until it has finished.
func (s *Service) load(ctx context.Context, l *ledLog) error {
	select {
	case s.scans <- struct{}{}:
		defer func() { <-s.scans }()
	case <-ctx.Done():
		return ctx.Err()
	}
	last, err := s.checkpoints(l, l.indexBegin).last(ctx)
	if err != nil {
		return err
	}
	// If the log start has passed the checkpoint, the markers of its open transactions may be gone.
	// Those that still have records are found again by them.
	// A checkpoint beyond the log's end describes records that a power failure has destroyed.
	next, obsolete := last.End, last.End > l.begin
	if start := s.cfg.Store.Info(l.id).Start; start > next || obsolete {
		last, next = txnstate.Checkpoint{End: start}, start
		last.Visible = start // any earlier offset may be an evicted record
	}
	index := txnstate.NewIndex(last)
	var buf []byte
	var scanned int64
	for next < l.begin {
		batches, lostTo, grown, err := s.cfg.Store.ReadCommitted(ctx, l.id, next, l.begin, scanBytes, buf)
		if buf = grown; err != nil {
			return err
		}
		if len(batches) == 0 {
			if n := len(index.Open()); n > 0 {
				s.cfg.Logger.Error().Stringer("log", l.id).Int("transactions", n).Int64("offset", int64(next)).
					Msg("records are lost; the transactions that were open before them count as aborted")
			}
			next = min(lostTo, l.begin)
			index.Lose(next)
		}
		for _, stored := range batches {
			b, err := classify(stored.Header, stored.Bytes)
			if err != nil {
				return err
			}
			if b.Base < next { // the log start lies within its first batch
				index = txnstate.NewIndex(txnstate.Checkpoint{End: b.Base, Visible: b.Base})
			}
			index.Append(b)
			index.Advance(b.Next)
			next, scanned = b.Next, scanned+max(int64(stored.Header.Size()), minBatchBytes)
		}
	}
	indexEnd := l.indexBegin
	if obsolete {
		c := index.Checkpoint()
		if indexEnd, err = s.store(ctx, l, c); err != nil {
			return err
		}
		if err := s.cfg.Store.SetStart(l.indexID, indexEnd-1); err != nil {
			return err
		}
		index.Saved(c)
	}
	s.install(l, index, indexEnd, scanned)
	return nil
}

func (s *Service) install(l *ledLog, index *txnstate.Index, indexEnd topology.Offset, unsaved int64) {
	end := s.cfg.Store.Info(l.id).End
	l.mu.Lock()
	defer l.mu.Unlock()
	if end = max(end, l.plainEnd); end > l.begin {
		index.Append(txnstate.Batch{Kind: txnstate.Plain, Next: end})
	}
	l.index, l.gate, l.indexEnd, l.unsaved = index, txnstate.NewGate(index, s.pool), indexEnd, unsaved
	if l.closed {
		l.gate.Close()
	}
}
