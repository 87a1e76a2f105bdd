// Package anycopy reads a log from whichever broker has the records (P19).
//
// A local copy may lack any part of its log: gaps and the tail that a new leader inherits (P2), and
// damaged or unreadable batches. Repair can take hours, so no reader waits for it. For each offset, a reader gets
// exactly one of these:
//
//   - the batch, from the local disk or from a current or former replica;
//   - the verdict that no broker has it any more (P4);
//   - ErrGap, if it exists but cannot be fetched now.
//
// The reads are not paced like repair, and store nothing.
package anycopy

import (
	"context"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// ErrGap means that records are missing locally and no replica that has them is reachable. They are
// not lost.
var ErrGap = fmt.Errorf("records are missing on this broker and no other replica can supply them now: %w", topology.ErrUnavailable)

// Copies gives access to the copies of logs.
type Copies interface {
	// ReadTo reads the local copy, as data.Store.ReadTo does.
	ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// ReadRemote reads committed, contiguous batches from another broker, if one has them.
	ReadRemote(ctx context.Context, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// Lost returns the end of the range at the given offset that no broker holds any more (P4).
	Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool)
}

// Result covers the offsets from the requested one up to Next, which is higher.
type Result struct {
	Batches []data.Batch // contiguous; the first may begin below the requested offset
	Next    topology.Offset
	Remote  bool // the batches come from another broker, so they are committed
}

// Lost reports whether the offsets up to Next are permanently lost.
func (r Result) Lost() bool { return len(r.Batches) == 0 }

// Read returns the next part of the offsets [from, to): up to maxBytes, but at least one batch. It
// ignores the local high watermark. The batches alias the returned buffer, which is buf or a larger one.
//
// It fails with *topology.OutOfRange if from is below the local start, and otherwise with ErrGap.
func Read(ctx context.Context, c Copies, log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (Result, []byte, error) {
	local, buf, localErr := c.ReadTo(log, from, to, maxBytes, buf)
	result := contiguous(local.Batches, from)
	if localErr == nil && result.Next > from {
		return result, buf, nil
	}
	if out, ok := errors.AsType[*topology.OutOfRange](localErr); ok {
		if from < out.Start {
			return Result{Next: from}, buf, localErr
		}
		localErr = nil // the local copy ends early
	}
	if end, lost := c.Lost(log, from); lost {
		return Result{Next: min(end, to)}, buf, nil
	}

	remote, buf, remoteErr := c.ReadRemote(ctx, log, from, to, maxBytes, buf)
	result = contiguous(remote.Batches, from)
	if remoteErr == nil && result.Next > from {
		result.Remote = true
		return result, buf, nil
	}
	err := fmt.Errorf("offset %d: %w", from, ErrGap)
	if cause := errors.Join(localErr, remoteErr); cause != nil {
		// The cause is not wrapped, because the bounds of a peer's copy are not those of the log.
		err = fmt.Errorf("%w: %v", err, cause)
	}
	return Result{Next: from}, buf, err
}

// contiguous returns the leading batches that cover the offsets from one on without a gap.
func contiguous(batches []data.Batch, from topology.Offset) Result {
	result := Result{Next: from}
	for i, b := range batches {
		if b.Header.BaseOffset > result.Next {
			break
		}
		result.Batches = batches[:i+1]
		result.Next = b.Header.Next()
	}
	return result
}
