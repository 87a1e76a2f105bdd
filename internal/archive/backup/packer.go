package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/committed"
)

const (
	readBytes = 1 << 20
	// mergeBytes bounds what a log uploads again in order to have fewer extents.
	mergeBytes = 128 << 10
	// A log with more than backlogBytes to upload waits for the archiver, which begins at 8 MiB.
	backlogBytes  = 24 << 20
	retryInterval = 50 * time.Millisecond
	// backlogInterval is longer, because measuring a backlog reads the log.
	backlogInterval = 250 * time.Millisecond
	// readAttempts allows for retention and eviction, which can remove what is about to be read.
	readAttempts = 4
)

// packer uploads the unarchived records of a broker's logs for one cut.
type packer struct {
	logs  Logs
	packs *cut.Packer
	check bool // see packRequest
	buf   []byte
	// checkLed fails once a log is deleted or may have another leader. Its archiver then drops it.
	checkLed func(topology.LogID) error
}

// uploadError is a failure of the store. The pack's name must not be used again, because the request
// may still succeed.
type uploadError struct{ error }

func (e uploadError) Unwrap() error { return e.error }

// add completes the entry of a log, which has its end and its open transactions. previous is the log's
// entry in the parent.
func (p *packer) add(ctx context.Context, captured, previous cut.Log) (cut.Log, error) {
	for attempt := 1; ; attempt++ {
		l, err := p.tryAdd(ctx, captured, previous, attempt == 1)
		p.packs.Discard()
		if err == nil || errors.As(err, new(uploadError)) || attempt == readAttempts || !wait.Sleep(ctx, retryInterval) {
			return l, err
		}
	}
}

func (p *packer) tryAdd(ctx context.Context, l, previous cut.Log, merge bool) (_ cut.Log, err error) {
	if ok, err := p.continues(ctx, l, previous); err != nil {
		return l, err
	} else if !ok {
		previous = cut.Log{}
	}
	if l, previous, err = p.awaitArchive(ctx, l, previous); err != nil {
		return l, err
	}
	l.Extents = slices.DeleteFunc(slices.Clone(previous.Extents), func(e cut.Extent) bool { return e.Next <= l.Archived })
	from := max(previous.End, l.Archived)
	if merge && from < l.End {
		l.Extents, from = absorb(l.Extents, l.Archived, from, l.End)
	}
	if l.Excluded, err = p.carryExclusions(ctx, l, previous, from); err != nil {
		return l, err
	}
	if l.Archived < l.End {
		l.CRC = previous.CRC
	}
	outcomes := committed.NewCursor(p.logs, l.LogID, l.End)
	err = p.read(ctx, l.LogID, from, l.End, previous.End, func(b data.Batch) error {
		l.CRC = b.Header.CRC
		// Open transactions are packed too, so that a long one is uploaded only once (A12).
		outcome, err := outcomes.Outcome(ctx, b.Header)
		if err != nil || outcome != committed.Committed || b.Header.Records == 0 {
			return err
		}
		p.packs.Add(b.Header, b.Bytes)
		if p.packs.Full() {
			l.Extents = p.packs.EndExtent(l.Extents, l.LogID, b.Header.Next())
			if err := p.packs.Flush(ctx); err != nil {
				return uploadError{err}
			}
		}
		return nil
	})
	if err == nil {
		l.Extents = p.packs.EndExtent(l.Extents, l.LogID, l.End)
	}
	return l, err
}

// continues reports whether the log still has the history that previous describes. It may not, if the
// data directories were replaced by older copies.
func (p *packer) continues(ctx context.Context, l, previous cut.Log) (same bool, _ error) {
	if !p.check || previous.End > l.End || previous.End <= max(previous.Archived, p.logs.Local(l.LogID).Start) {
		return previous.End <= l.End, nil
	}
	err := p.read(ctx, l.LogID, previous.End-1, previous.End, 0, func(b data.Batch) error {
		same = b.Header.Next() == previous.End && b.Header.CRC == previous.CRC
		return nil
	})
	return same, err
}

// awaitArchive sets the start and the archived end of l, once little is left for the packs. It also
// returns what remains valid of previous.
func (p *packer) awaitArchive(ctx context.Context, l, previous cut.Log) (_, _ cut.Log, _ error) {
	for {
		state, listed := p.logs.Archive(l.LogID)
		if !listed && p.check && previous.Archived > state.End { // the objects may have another history (A8)
			if err := p.waitForArchiver(ctx, l.LogID, retryInterval); err != nil {
				return l, previous, fmt.Errorf("its archive has diverged or cannot be listed: %w", err)
			}
			continue
		}
		if !listed {
			state.End, state.Base = max(state.End, previous.Archived), previous.Base
		} else if state.End < previous.Archived { // objects have disappeared
			previous = cut.Log{}
		}
		l.Start = min(max(state.Start, previous.Start), l.End)
		l.Archived, l.Base = min(max(state.End, l.Start), l.End), state.Base
		if !p.hasBacklog(l.LogID, max(previous.End, l.Archived), l.Stable()) {
			return l, previous, nil
		}
		if err := p.waitForArchiver(ctx, l.LogID, backlogInterval); err != nil {
			return l, previous, fmt.Errorf("its archive has only reached offset %d of %d: %w", l.Archived, l.End, err)
		}
	}
}

// waitForArchiver gives the archiver time to work on a log. It fails if the archiver no longer will.
func (p *packer) waitForArchiver(ctx context.Context, log topology.LogID, d time.Duration) error {
	if err := p.checkLed(log); err != nil {
		return err
	}
	wait.Sleep(ctx, d)
	return ctx.Err()
}

// hasBacklog reports whether the offsets [from, to) take more than backlogBytes.
func (p *packer) hasBacklog(log topology.LogID, from, to topology.Offset) bool {
	if from >= to || p.logs.Local(log).Bytes <= backlogBytes {
		return false
	}
	return p.logs.BytesFrom(log, from)-p.logs.BytesFrom(log, to) > backlogBytes
}

// absorb removes the last extents that the next one, for the offsets [from, end), should include again.
// Each remaining small extent spans at least twice the offsets of the next. A log that grows in each of
// n cuts thus has about log2(n)/2 extents, which keeps cuts small and restores fast.
func absorb(extents []cut.Extent, archived, from, end topology.Offset) ([]cut.Extent, topology.Offset) {
	for size := int64(0); len(extents) > 0; {
		last, first := len(extents)-1, archived
		if last > 0 {
			first = extents[last-1].Next
		}
		if size += extents[last].Size; size > mergeBytes || from-first >= 2*(end-from) {
			break
		}
		extents, from = extents[:last], first
	}
	return extents, from
}

// carryExclusions returns the open transactions of l, and the aborted ones that were still open when
// the extents below from were packed (A12).
func (p *packer) carryExclusions(ctx context.Context, l, previous cut.Log, from topology.Offset) ([]cut.Transaction, error) {
	excluded := slices.Clone(l.Excluded)
	for _, t := range previous.Excluded {
		at := max(t.First, l.Archived)
		if at >= from {
			continue
		}
		if t.Marker == 0 {
			o, err := p.logs.Outcomes(ctx, l.LogID, at, at+1)
			if err != nil {
				return nil, err
			}
			for _, aborted := range o.Aborted {
				if aborted.ProducerID == t.ProducerID {
					t.First, t.Marker = aborted.First, aborted.Last
				}
			}
		}
		if t.Marker > l.Archived && !slices.Contains(excluded, t) {
			excluded = append(excluded, t)
		}
	}
	return excluded, nil
}

// read visits the batches of [from, to). It skips lost offsets (P4), except below packed: an earlier
// pack has those, and must not be replaced.
func (p *packer) read(ctx context.Context, log topology.LogID, from, to, packed topology.Offset, visit func(data.Batch) error) error {
	for from < to {
		r, buf, err := p.logs.ReadRange(ctx, log, from, to, readBytes, p.buf)
		if p.buf = buf; err != nil {
			return err
		}
		if len(r.Batches) == 0 && from < packed || r.Next <= from {
			return fmt.Errorf("%w: cannot read offset %d", topology.ErrUnavailable, from)
		}
		for _, b := range r.Batches {
			if b.Header.BaseOffset >= to {
				break
			}
			if err := visit(b); err != nil {
				return err
			}
		}
		from = r.Next
	}
	return ctx.Err()
}
