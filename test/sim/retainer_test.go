//go:build integration

package sim

import (
	"context"
	"iter"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/replication"
)

const retainInterval = 500 * time.Millisecond

// policy returns the limits of a topic, which all brokers learn at once.
func (s *Sim) policy(id uuid.UUID) (data.Policy, bool) {
	for _, t := range s.topics {
		if t.id == id {
			return t.policy, s.cfg.Retention
		}
	}
	return data.Policy{}, false
}

// leased returns the generation in which this broker leads a log and holds the lease.
func (b *broker) leased(log topology.LogID) (topology.Generation, bool) {
	for _, state := range b.replica.core.Generations(b.now()) {
		g := b.s.check.gens[state.Gen]
		if state.Lease && g.Contains(b.s.tokenOf(log)) {
			return g, true
		}
	}
	return topology.Generation{}, false
}

func (b *broker) retains(log topology.LogID) bool {
	_, ok := b.leased(log)
	return ok
}

// retain does the work of the store's loop, logview.Retention and Runner.watchStarts.
func (b *broker) retain() {
	b.store.Retain()
	for _, log := range b.s.logs() {
		if b.diskCrashed() || !b.up {
			return
		}
		g, ok := b.leased(log)
		if !ok {
			continue
		}
		b.retainAcrossGaps(g, log)
		if b.diskCrashed() {
			return
		}
		if start := b.store.Info(log).Start; start > 0 {
			b.replica.step(replication.StartMoved{Log: log, Start: start})
		}
	}
}

func (b *broker) retainAcrossGaps(g topology.Generation, log topology.LogID) {
	decided, _ := topology.FindEnd(b.replica.begins[g.ID()], log)
	if len(b.replica.missing(log, data.OffsetRange{From: decided.Start, To: decided.End})) == 0 {
		return
	}
	info := b.store.Info(log)
	committed := data.OffsetRange{From: max(info.Start, decided.Start), To: max(info.HighWatermark, decided.End)}
	p, _ := b.s.policy(log.Topic)
	start, _, err := anycopy.Expiry(context.Background(), expiringCopies{b.store, b, g}, log, committed, p)
	if err == nil && start > committed.From {
		b.s.tracef(b, "retention moves %s to %d across gaps", b.s.logName(log), start)
		b.store.RetainFrom(log, start)
	}
}

// expiringCopies implements anycopy.ExpiringCopies. A reachable peer responds at once, or not at all.
type expiringCopies struct {
	*data.Store
	b   *broker
	gen topology.Generation
}

func (c expiringCopies) Lost(log topology.LogID, at topology.Offset) (topology.Offset, bool) {
	return c.b.replica.losses.Lost(log, at)
}

func (c expiringCopies) RemoteExpiries(_ context.Context, q data.ExpiryQuery) iter.Seq[data.Expiry] {
	b, s := c.b, c.b.s
	return func(yield func(data.Expiry) bool) {
		for _, peer := range replication.RepairSources(b.ordinal, &c.gen, b.holders(c.gen.Range)) {
			p := s.brokers[peer]
			connected := s.net.open(b.ordinal, peer) && s.net.open(peer, b.ordinal)
			if !p.up || !connected || p.refuses(b) || b.refuses(p) || s.chance(s.net.loss) {
				continue
			}
			result, err := p.store.Expiry(q)
			if err == nil && !yield(result) {
				return
			}
		}
	}
}
