package dedup

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// FirstUnsaved returns the lowest offset in [from, end) that may have a remembered key which no snapshot
// has, or else end. This broker leads the log in gen.
func (d *Keys) FirstUnsaved(ctx context.Context, log topology.LogID, gen topology.Version, from, end topology.Offset) topology.Offset {
	if d.cfg.Logs.SkipUnkeyed(ctx, log, from, end) >= end {
		return end
	}
	_, encoded, err := d.cfg.Logs.LatestSnapshot(ctx, log)
	if err != nil {
		return from
	}
	saved, _ := findKeySnapshot(encoded, d.kind())
	if saved.End >= end {
		return end
	}
	t, err := d.lockLoaded(ctx, log, gen)
	if err != nil {
		return from
	}
	defer d.mu.Unlock()
	oldest := d.oldest()
	for _, e := range t.index.all() {
		if e.Base >= saved.End && e.Time >= oldest {
			end = min(end, e.Base)
		}
	}
	return max(from, end)
}

// FirstUnsaved is like Keys.FirstUnsaved, for the batches whose producer ID stands for an idempotency key.
func (p *Sequences) FirstUnsaved(log topology.LogID, gen topology.Version, from, end topology.Offset) topology.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if !p.ensureLoaded(log, t, gen) {
		return from
	}
	from = max(from, t.savedEnd)
	for _, pr := range t.producers {
		for _, b := range pr.batches {
			if IsKeyID(pr.id) && b.stored && b.Base >= from {
				end = min(end, b.Base)
			}
		}
	}
	return end
}
