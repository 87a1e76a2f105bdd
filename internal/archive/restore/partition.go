package restore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// lookBack is how many offsets at the end of a log a resumed copy reads again, to find the last record.
const lookBack = 1000

// partition is the copy of one log.
type partition struct {
	run     *Run
	topic   *restoring
	log     cut.Log
	span    receiver.Span   // of the next request
	batches []byte          // of the next request
	reached topology.Offset // the highest end that the cluster has reported

	// holes are those that the partition has skipped, in any run, and the one that stopped the copy.
	holes   []cut.Hole
	stopped bool

	// counted is the offset below which the records are counted, or were there before this run. A retry
	// may read a batch again, or find that a failed request has arrived.
	counted        topology.Offset
	began          bool
	records, bytes int64
	stored         struct{ records, bytes int64 } // as of the last request that succeeded
}

// errStopped ends the copy at a hole.
var errStopped = errors.New("the partition is damaged")

// copy asks where the partition ends, and sends the rest. Each request begins where the last one ended,
// so that the broker can tell offsets without records from offsets that it has missed (A16).
func (p *partition) copy(ctx context.Context) error {
	p.span.From, p.span.To, p.batches = 0, 0, nil
	end, err := p.post(ctx)
	if err != nil {
		return err
	}
	if p.advance(end); !p.began {
		p.began, p.counted = true, max(end, p.log.Start)
	}
	var failed error // of a callback, not of the store
	from := max(p.log.Start, min(end, p.log.End-lookBack))
	recordsEnd := from
	err = cut.Salvage(ctx, p.run.Store, p.log, from, func(h recordbatch.Header, batch []byte) error {
		if recordsEnd = h.Next(); recordsEnd > end && !p.skipped(recordsEnd-1) {
			failed = p.add(ctx, h, batch)
		}
		return failed
	}, func(h cut.Hole) error {
		if h.From < end { // the cluster may have records there, from before the damage
			recordsEnd, h.From = min(h.To, end), end
		}
		if h.From < h.To {
			failed = p.skip(ctx, h)
		}
		return failed
	})
	if failed != nil {
		return failed
	} else if err != nil {
		return storeError{err}
	}
	p.span.To = max(end, p.run.Plan.end(p.log))
	// The margin includes the transaction markers and aborted records after the last record.
	p.topic.margins[p.log.Partition] = p.topic.marginsOf(p.log.Partition).Add(recordsEnd, p.run.Plan.end(p.log))
	return p.send(ctx)
}

// skipped reports whether an offset lies in a hole that the cluster may have recorded as a margin. It
// stays empty even if the store has been repaired since.
func (p *partition) skipped(o topology.Offset) bool {
	return slices.ContainsFunc(p.holes, func(h cut.Hole) bool { return h.From <= o && o < h.To })
}

func (p *partition) add(ctx context.Context, h recordbatch.Header, batch []byte) error {
	if len(p.batches) > 0 && len(p.batches)+h.Size() > requestBytes {
		if err := p.send(ctx); err != nil {
			return err
		}
		p.batches = make([]byte, 0, requestBytes)
	}
	p.batches, p.span.To = append(p.batches, batch[:h.Size()]...), h.Next()
	if h.Next() > p.counted {
		records, err := cut.CountFrom(h, batch, p.counted)
		if err != nil {
			return err
		}
		p.counted, p.records, p.bytes = h.Next(), p.records+records, p.bytes+int64(h.Size())
	}
	return nil
}

// skip leaves the offsets of a hole without records if the plan allows that, or else stops the copy.
func (p *partition) skip(ctx context.Context, h cut.Hole) error {
	if err := cut.CheckExists(ctx, p.run.Store, p.run.Plan.Cut); err != nil {
		return storeError{err}
	}
	p.holes = append(p.holes, h)
	if p.stopped = !p.run.Plan.Salvage; p.stopped {
		return errStopped
	}
	p.span.To, p.span.Lost = h.To, h.To-h.From
	defer func() { p.span.Lost = 0 }()
	return p.send(ctx)
}

func (p *partition) send(ctx context.Context) error {
	end, err := p.post(ctx)
	if err != nil {
		return err
	}
	if end != p.span.To {
		return fmt.Errorf("%w: %d instead of %d", errDiverged, end, p.span.To)
	}
	p.run.bytes.Add(int64(len(p.batches)))
	p.stored.records, p.stored.bytes = p.records, p.bytes
	p.batches = nil // net/http may still read the old buffer
	p.advance(end)
	return nil
}

// post sends the batches of p.span, and returns the partition's high watermark.
func (p *partition) post(ctx context.Context) (topology.Offset, error) {
	s := p.span
	query := url.Values{"topicId": {s.TopicID.String()}, "from": {fmt.Sprint(s.From)}, "to": {fmt.Sprint(s.To)}, "start": {fmt.Sprint(s.Start)}}
	if s.Lost > 0 {
		query.Set("lost", fmt.Sprint(s.Lost))
	}
	var progress receiver.Progress
	err := p.run.Client.PostBinary(ctx, fmt.Sprintf("%s/partitions/%d", topicPath(s.Topic), s.Partition), query, p.batches, &progress)
	return progress.End, err
}

// advance begins the next span at end.
func (p *partition) advance(end topology.Offset) {
	p.span.From, p.span.To = end, end
	if end > p.reached {
		p.run.offsets.Add(p.topic.offsetsIn(p.log, p.reached, end))
		p.reached = end
	}
}
