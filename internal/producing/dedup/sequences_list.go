package dedup

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Clients lists the unexpired client producers of a log that this broker leads in gen. It waits for
// one attempt to load their state, and returns ErrBehind if that fails.
func (p *Sequences) Clients(ctx context.Context, log topology.LogID, gen topology.Version) (list []core.ActiveProducer, _ error) {
	if err := p.awaitLoad(ctx, log, gen); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	t := p.table(log)
	if t.loadedFor < gen {
		return nil, ErrBehind
	}
	oldest := time.Now().Add(-clientAge).UnixMilli()
	for id, pr := range t.producers {
		for _, b := range slices.Backward(pr.batches) {
			if id <= MaxClientID && b.stored && b.AppendTime >= oldest {
				active := core.ActiveProducer{ID: id, Epoch: pr.epoch, LastSequence: nextSequence(b.seq, b.records-1), AppendTime: b.AppendTime, TxnStart: -1}
				if pr.markerEpoch > pr.epoch { // a marker has begun the next epoch
					active.Epoch, active.LastSequence = pr.markerEpoch, -1
				}
				list = append(list, active)
				break
			}
		}
	}
	return list, nil
}
