package txnlog

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// trimInterval is the number of checkpoints between attempts to move the start of an index, which
// costs an fsync.
const trimInterval = 32

// checkpoint stores the committed state of l.
func (s *Service) checkpoint(ctx context.Context, l *ledLog) error {
	info, err := s.info(l)
	l.mu.Lock()
	l.unsaved = idleCheckpointBytes // so that a sweep repeats a failed attempt
	if err != nil {
		l.mu.Unlock()
		return err
	}
	l.index.Advance(info.HighWatermark)
	c := l.index.Checkpoint()
	l.mu.Unlock()

	if c.End > l.begin { // with flush=interval, the checkpoint could otherwise outlast its records
		if err := s.cfg.Store.Sync(ctx, l.id, c.End); err != nil {
			return err
		}
	}
	end, err := s.store(ctx, l, c)
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.index.Saved(c)
	l.indexEnd, l.unsaved = end, l.unsaved-idleCheckpointBytes
	l.mu.Unlock()
	if end%trimInterval != 0 {
		return nil
	}
	// The last checkpoint always stays, and so do those that describe a transactional batch.
	keep, err := s.checkpoints(l, end).search(ctx, max(info.Start, s.cfg.Store.Horizon(l.id)))
	if err != nil {
		return err
	}
	return s.cfg.Store.SetStart(l.indexID, min(keep, end-1))
}

// store appends c to the index in the generation of l, and returns the new end of the index.
func (s *Service) store(ctx context.Context, l *ledLog, c txnstate.Checkpoint) (topology.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	at, err := s.cfg.Appender.AppendIn(ctx, l.gen, l.indexID, l.token, []recordbatch.Record{{Value: c.Encode()}})
	return at + 1, err
}

// checkpoints reads the offsets [start, end) of a transaction index. Their End never decreases. After
// a write with an unknown outcome, the next checkpoint has the same From.
type checkpoints struct {
	store      Store
	log        topology.LogID
	start, end topology.Offset
}

func (s *Service) checkpoints(l *ledLog, end topology.Offset) checkpoints {
	return checkpoints{s.cfg.Store, l.indexID, s.cfg.Store.Info(l.indexID).Start, end}
}

// read returns the first checkpoint at or after an offset that is not lost, and its offset. If there
// is none, the offset is r.end.
func (r checkpoints) read(ctx context.Context, at topology.Offset) (c txnstate.Checkpoint, _ topology.Offset, _ error) {
	for at < r.end {
		batches, lostTo, _, err := r.store.ReadCommitted(ctx, r.log, at, r.end, 1, nil)
		if err != nil {
			return c, 0, err
		}
		if len(batches) == 0 {
			at = lostTo
			continue
		}
		records, err := new(recordbatch.Decoder).Decode(batches[0].Bytes)
		if err != nil {
			return c, 0, err
		}
		i := slices.IndexFunc(records, func(r recordbatch.Record) bool { return r.Offset == at })
		if i < 0 {
			return c, 0, fmt.Errorf("%w: transaction index %s has no offset %d", recordbatch.ErrCorrupt, r.log, at)
		}
		c, err = txnstate.DecodeCheckpoint(records[i].Value)
		return c, at, err
	}
	return c, r.end, nil
}

// search returns the lowest offset at which read yields a checkpoint that ends above a given offset
// of the data log, or none.
func (r checkpoints) search(ctx context.Context, offset topology.Offset) (topology.Offset, error) {
	low, high := r.start, r.end
	for low < high {
		middle := low + (high-low)/2
		c, at, err := r.read(ctx, middle)
		switch {
		case err != nil:
			return 0, err
		case at == r.end || c.End > offset:
			high = middle
		default:
			low = at + 1
		}
	}
	return low, nil
}

// last returns the latest checkpoint that is not lost, or else the state of an empty log.
func (r checkpoints) last(ctx context.Context) (txnstate.Checkpoint, error) {
	c, at, err := r.read(ctx, max(r.end-1, r.start))
	if err != nil || at < r.end {
		return c, err
	}
	if at, err = r.search(ctx, 1<<63-1); err == nil && at > r.start {
		c, _, err = r.read(ctx, at-1)
	}
	return c, err
}
