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
	"github.com/skeinmq/skein/internal/data/anycopy"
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
	res, buf, err := anycopy.Read(ctx, s, log, from, to, maxBytes, buf)
	if _, ok := errors.AsType[*topology.OutOfRange](err); ok {
		err = fmt.Errorf("%w: %w", topology.ErrUnavailable, err) // the next attempt begins at the new start
	}
	return res.Batches, res.Next, buf, err
}
