package replication

import (
	"fmt"
	"maps"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// TopicsInUse returns the topics whose logs the open generations name. The next decision omits
// such a log only if the replicas know that its topic is deleted (O2), so its tombstone must stay
// (T6). It fails with topology.ErrUnavailable during a leader change, whose decision may name more.
func (r *Runner) TopicsInUse() (map[uuid.UUID]bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.core
	if len(c.todo)+len(c.uncut) > 0 || slices.ContainsFunc(c.order, func(g *gen) bool { return g.sealed }) {
		return nil, fmt.Errorf("%w: a range is changing its leader", topology.ErrUnavailable)
	}
	topics := map[uuid.UUID]bool{}
	for _, g := range c.order {
		for _, ends := range [][]topology.LogEnd{g.begins, g.idle, g.unchecked} {
			for _, e := range ends {
				topics[e.Log.Topic] = true
			}
		}
		for _, l := range g.list {
			topics[l.log.Topic] = true
		}
	}
	return topics, nil
}

// ForgetTopics drops the layouts and known losses of deleted topics that are no longer in use.
func (r *Runner) ForgetTopics(topics []uuid.UUID) error {
	r.mu.Lock()
	for _, id := range topics {
		delete(r.core.layouts, id)
	}
	r.mu.Unlock()

	s := &r.repairing
	s.mu.Lock()
	maps.DeleteFunc(s.asked, func(k lostKey, _ int) bool { return slices.Contains(topics, k.log.Topic) })
	maps.DeleteFunc(s.lost, func(log topology.LogID, _ []data.OffsetRange) bool { return slices.Contains(topics, log.Topic) })
	s.mu.Unlock()

	p := &r.layouts
	p.mu.Lock()
	defer p.mu.Unlock()
	err := r.cfg.Ledger.Update(false, func(_ func(key, value []byte), del func(key []byte)) {
		for _, id := range topics {
			if _, ok := p.known[id]; ok {
				del(slices.Concat(partsPrefix, id[:]))
			}
		}
	})
	if err != nil {
		return fmt.Errorf("forget topic layouts: %w", err)
	}
	for _, id := range topics {
		delete(p.known, id)
	}
	return nil
}
