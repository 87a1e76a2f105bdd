package dedup

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// FirstUnsaved returns the lowest offset in [from, end) that may have a remembered key which no snapshot
// has, or else end. This broker leads the log in gen. It fails if the keys cannot be loaded before ctx ends.
func (d *Keys) FirstUnsaved(ctx context.Context, log topology.LogID, gen topology.Version, from, end topology.Offset) (topology.Offset, error) {
	if d.cfg.Logs.SkipUnkeyed(ctx, log, from, end) >= end {
		return end, nil
	}
	_, encoded, err := d.cfg.Logs.LatestSnapshot(ctx, log)
	if err != nil {
		return 0, err
	}
	saved, _ := findKeySnapshot(encoded, d.kind())
	if saved.End >= end {
		return end, nil
	}
	t, err := d.lockLoaded(ctx, log, gen)
	if err != nil {
		return 0, err
	}
	defer d.mu.Unlock()
	oldest := d.oldest()
	for _, e := range t.index.all() {
		if e.Base >= saved.End && e.Time >= oldest {
			end = min(end, e.Base)
		}
	}
	return max(from, end), nil
}

// FirstUnsaved is like Keys.FirstUnsaved, for the batches whose producer ID stands for an idempotency key.
func (p *Sequences) FirstUnsaved(ctx context.Context, log topology.LogID, gen topology.Version, from, end topology.Offset) (topology.Offset, error) {
	_ = p.awaitLoad(ctx, log, gen) // loadedFor has the result
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if t.loadedFor < gen {
		return 0, fmt.Errorf("%w: the producers of %s are not loaded yet", topology.ErrUnavailable, log)
	}
	from = max(from, t.savedEnd)
	for _, pr := range t.producers {
		for _, b := range pr.batches {
			if IsKeyID(pr.id) && b.stored && b.Base >= from {
				end = min(end, b.Base)
			}
		}
	}
	return end, nil
}

// awaitLoad waits for one attempt to load the producers of a log, unless they are loaded for gen. It
// fails only if ctx ends first.
func (p *Sequences) awaitLoad(ctx context.Context, log topology.LogID, gen topology.Version) error {
	if done := p.Load(log, gen); done != nil {
		select {
		case <-done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
