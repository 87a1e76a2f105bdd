package producing

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Import appends each batch at the offset in its header (M1), and waits for the outcomes. It never
// forwards or retries, and is the only way to write to a closed topic (M3). The batches are charged
// to the produce memory budget, so the caller must keep the sum of its calls small.
func (p *Producer) Import(ctx context.Context, imports []core.Import) {
	co := p.cfg.Coalescer
	size := int64(0)
	for i := range imports {
		size += int64(len(imports[i].Batches))
	}
	if err := co.budget.Wait(ctx, size, workspaceWait); err != nil {
		for i := range imports {
			imports[i].Err = err
		}
		return
	}
	results := &inbound{here: make(chan struct{}), isInBudget: true}
	var batches []*batch
	var owners []*core.Import // by batch.index
	for i := range imports {
		in := &imports[i]
		dest := destinationIn(in.Topic, in.Partition)
		dest.imported, in.Err = true, nil
		dest.finishing = in.IsMargin
		body := copyOf(in.Batches)
		for rest := body.Bytes; len(rest) > 0; {
			h, err := recordbatch.ParseHeader(rest)
			if err != nil || h.Size() > len(rest) {
				panic(fmt.Sprintf("producing: an import into %s is not a run of batches", dest.log))
			}
			batches = append(batches, &batch{
				dest: &dest, sealed: body.View(rest[:h.Size()]), records: int(h.Span()),
				from: results, index: len(batches), sentFor: in.Generation,
			})
			owners, rest = append(owners, in), rest[h.Size():]
		}
		body.Release()
	}
	if len(batches) == 0 {
		return
	}
	results.results, results.left = make([]batchResult, len(batches)), len(batches)
	slices.SortStableFunc(batches, func(a, b *batch) int { return cmp.Compare(a.dest.start, b.dest.start) })
	co.putSealed(batches)
	unfinished := p.waitDone(ctx, nil, results.here)
	for _, rb := range batches {
		if in := owners[rb.index]; unfinished != nil {
			in.Err = unfinished
		} else if in.Err == nil {
			in.Err = rb.err
		}
	}
}

// SkipTo raises the end of an internal log from one offset to another, with batches that hold no
// records. It writes only in the given generation, and fails with *topology.OffsetMismatch unless the
// log ends at from. Its other errors are those of Append.
func (c *Coalescer) SkipTo(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, from, to topology.Offset) error {
	dest := destination{log: log, start: start, internal: true, imported: true}
	for from < to {
		next := from + min(to-from, recordbatch.MaxSpan)
		rb := &batch{dest: &dest, sealed: memory.NewBuffer(), records: int(next - from), sentFor: generation}
		rb.sealed.Bytes = recordbatch.AppendHole(rb.sealed.Bytes[:0], from, next, c.now())
		results := c.submit([]*batch{rb}, &inbound{})
		select {
		case <-results.here:
		case <-ctx.Done():
			return fmt.Errorf("%w: append to internal log %s: %w", topology.ErrOutcomeUnknown, log, ctx.Err())
		}
		if rb.err != nil {
			return rb.err
		}
		from = next
	}
	return nil
}

// SaveProducers returns the offset below which a log's records may be evicted without losing producer
// state. If that is less than want, it saves a snapshot in the background (A4).
func (c *Coalescer) SaveProducers(log topology.LogID, generation topology.Version, want topology.Offset) topology.Offset {
	return c.sequences.Save(log, generation, want, c.committedEnd(log))
}

// committedEnd returns the high watermark of a log that this broker leads.
func (c *Coalescer) committedEnd(log topology.LogID) topology.Offset {
	inherited, _ := c.cfg.Logs.Begin(log) // the local copy may end earlier (P2)
	return max(inherited, c.cfg.Logs.Info(log).HighWatermark)
}

// placement returns the offset at which rb must be stored, or false if any will do.
func (rb *batch) placement() (topology.Offset, bool) {
	switch {
	case rb.dest.imported:
		h, _ := recordbatch.ParseHeader(rb.sealed.Bytes) // Import has parsed it
		return h.BaseOffset, true
	case rb.dest.expected != nil:
		return *rb.dest.expected, true
	}
	return 0, false
}

// checkWriter enforces M3: a topic takes either imports or the writes of clients. A topic is closed
// from its creation and never again once it has opened, so an outdated view admits no client.
func (rb *batch) checkWriter(t *topology.Topic) error {
	if rb.dest.imported && !rb.dest.internal && !t.Import.Closed() {
		return fmt.Errorf("%w: topic %s is not importing", topology.ErrConflict, t.Name)
	}
	if !rb.dest.imported && t.Import.Closed() {
		return fmt.Errorf("%w: topic %s is still closed to clients on its leader", topology.ErrUnavailable, t.Name)
	}
	return nil
}
