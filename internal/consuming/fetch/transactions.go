package fetch

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

// Transactions is the part of txnlog.Service that readers use.
type Transactions interface {
	committed.Source
	Bounds(ctx context.Context, log topology.LogID) (core.TxnBounds, error)
	IsPlain(log topology.LogID) bool
}

// noTransactions is the default. It fails the read of a transactional batch.
type noTransactions struct{ Transactions }

func (noTransactions) IsPlain(topology.LogID) bool { return true }

func (noTransactions) Outcomes(context.Context, topology.LogID, topology.Offset, topology.Offset) (core.TxnOutcomes, error) {
	return core.TxnOutcomes{}, topology.ErrUnavailable
}

// filter applies committed.Filter to r. It releases the slot meanwhile, because it may wait for the
// leader. Like a gap, a missing outcome is transient.
func (rd *Reader) filter(ctx context.Context, log topology.LogID, r *Result, keepMarkers bool, slot *Slot) (err error) {
	if !committed.NeedsFilter(&r.ReadResult) {
		return nil
	}
	held := slot.held
	slot.Release()
	if r.Filtered, err = committed.Filter(ctx, rd.cfg.Transactions, log, &r.ReadResult, keepMarkers); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return fmt.Errorf("the outcome of a transaction is not available now: %s%.0w", err, ErrGap)
	}
	return slot.Acquire(ctx, held)
}

// Bounds adds the stable offset and the visible end to the start and the high watermark of info, which
// the caller has read before. Errors wrap topology.ErrUnavailable.
func (rd *Reader) Bounds(ctx context.Context, log topology.LogID, info data.LogInfo) (committed.Bounds, error) {
	b := committed.Plain(info)
	if info.HighWatermark <= info.Start || rd.cfg.Transactions.IsPlain(log) {
		return b, nil
	}
	known, ok := rd.settled.Load(log)
	if !ok || known.(core.TxnBounds).Stable != info.HighWatermark {
		current, err := rd.leaderBounds(ctx, log, info.HighWatermark)
		if err != nil {
			return b, fmt.Errorf("%w: the stable offset is not known now: %s", topology.ErrUnavailable, err)
		}
		if known = current; current.Stable == current.HighWatermark {
			rd.settled.Store(log, known)
		}
	}
	if t := known.(core.TxnBounds); t.Transactional {
		clamp := func(at topology.Offset) topology.Offset { return max(info.Start, min(at, info.HighWatermark)) }
		b.Stable, b.Visible, b.Transactional = clamp(t.Stable), clamp(t.Visible), true
	}
	return b, nil
}

// leaderBounds returns the leader's bounds once they cover the given high watermark. Two followers
// form a quorum, so the leader can store a marker after others have, and no wake-up would follow.
func (rd *Reader) leaderBounds(ctx context.Context, log topology.LogID, highWatermark topology.Offset) (core.TxnBounds, error) {
	for deadline := time.Now().Add(LocalWriteWait); ; {
		b, err := rd.cfg.Transactions.Bounds(ctx, log)
		if err != nil || b.HighWatermark >= highWatermark {
			return b, err
		}
		if time.Now().After(deadline) || !wait.Sleep(ctx, 5*time.Millisecond) {
			return b, fmt.Errorf("the leader has not stored offset %d yet", highWatermark-1)
		}
	}
}

// settledLogs maps a log to its latest core.TxnBounds without an open transaction. They hold until
// the high watermark moves, so the readers of an idle follower need not call the leader.
type settledLogs = sync.Map

// estimateTimeout limits the wait of EstimateBounds for the leader.
const estimateTimeout = time.Second

// EstimateBounds is Bounds for callers that pace reads or display offsets. If the leader does not
// respond, or this replica has no record of a transaction, all ends are the high watermark. A read up
// to that is still safe, because it is filtered.
func (rd *Reader) EstimateBounds(ctx context.Context, log topology.LogID, info data.LogInfo) committed.Bounds {
	if info.HighWatermark <= info.Start || rd.cfg.Transactions.IsPlain(log) || rd.cfg.Logs.Info(log.TxnIndex()).End == 0 {
		return committed.Plain(info)
	}
	ctx, cancel := context.WithTimeout(ctx, estimateTimeout)
	defer cancel()
	b, _ := rd.Bounds(ctx, log, info)
	return b
}

// End returns where a committed read at from stops now. That is from itself if it lies between the
// stable offset and the high watermark.
func (rd *Reader) End(ctx context.Context, log topology.LogID, from topology.Offset) topology.Offset {
	info := rd.cfg.Logs.Info(log)
	if from >= info.HighWatermark {
		return info.HighWatermark
	}
	return max(from, rd.EstimateBounds(ctx, log, info).Stable)
}

// WaitForStable is like WaitFor, but also waits while an open transaction holds back the offset. The
// stable offset moves only with the high watermark.
func (rd *Reader) WaitForStable(ctx context.Context, log topology.LogID, from topology.Offset, timeout time.Duration) error {
	deadline := time.Now().Add(timeout)
	for seen := from; timeout > 0; timeout = time.Until(deadline) {
		if err := rd.WaitFor(ctx, log, seen, timeout); err != nil {
			return err
		}
		info := rd.cfg.Logs.Info(log)
		if info.HighWatermark <= seen || rd.EstimateBounds(ctx, log, info).Stable > from {
			break
		}
		seen = info.HighWatermark
	}
	return nil
}
