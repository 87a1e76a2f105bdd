package logview

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Transactions implements txnlog.Store.
type Transactions struct {
	Consumed
	FlushAlways bool // every write is flushed before it is acknowledged
}

// Begin is like Led.Begin, for the given generation only.
func (s *Transactions) Begin(log topology.LogID, at token.Token, gen topology.Version) (topology.Offset, bool) {
	return s.src.Replication.BeginIn(log, at, gen)
}

// Horizon returns the offset below which compaction has left no transactional batch (C3).
func (s *Transactions) Horizon(log topology.LogID) topology.Offset { return s.Compaction(log).Horizon }

// Sync makes a log durable up to end.
func (s *Transactions) Sync(ctx context.Context, log topology.LogID, end topology.Offset) error {
	if s.FlushAlways {
		return nil
	}
	// Two followers form a quorum, so the leader's own write may be unfinished.
	for deadline := time.Now().Add(time.Second); s.Store.Info(log).End < end; {
		if time.Now().After(deadline) || !wait.Sleep(ctx, 5*time.Millisecond) {
			return fmt.Errorf("%w: offset %d of %s is not stored here yet", topology.ErrUnavailable, end-1, log)
		}
	}
	return s.Store.Flush(log, end)
}

// ReadCommitted returns contiguous batches from any replica, or else the end of a lost range.
func (s *Transactions) ReadCommitted(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) ([]data.Batch, topology.Offset, []byte, error) {
	res, buf, localErr := s.ReadTo(log, from, to, maxBytes, buf)
	if batches := Contiguous(res.Batches, from); localErr == nil && len(batches) > 0 {
		return batches, 0, buf, nil
	}
	res, buf, err := s.ReadRemote(ctx, log, from, to, maxBytes, buf)
	if err == nil && len(res.Batches)+len(res.Damaged) == 0 {
		err = errors.Join(fmt.Errorf("%w: no live broker has offset %d of %s", topology.ErrUnavailable, from, log), localErr)
	}
	return res.Batches, res.Next, buf, err
}

// Contiguous returns the leading batches that cover the offsets from one on without a gap.
func Contiguous(batches []data.Batch, from topology.Offset) []data.Batch {
	for i, b := range batches {
		if b.Header.BaseOffset > from {
			return batches[:i]
		}
		from = b.Header.Next()
	}
	return batches
}
