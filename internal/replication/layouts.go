package replication

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// layoutCache is the Core's view of topic layouts. A layout places a log on the ring.
type layoutCache struct {
	topics  TopicView
	known   map[uuid.UUID]topology.Layout // persisted, or about to be
	unsaved []TopicLayout                 // for the next Store
}

// of returns the layout of a topic, or 0 if it is unknown.
func (c *layoutCache) of(topic uuid.UUID) topology.Layout {
	if n := c.known[topic]; n > 0 {
		return n
	}
	return c.topics.Layout(topic)
}

// learn records the layout of a topic and persists it with the next Store.
func (c *layoutCache) learn(topic uuid.UUID, n topology.Layout) {
	if c.known[topic] != n {
		c.known[topic] = n
		c.unsaved = append(c.unsaved, TopicLayout{Topic: topic, Layout: n})
	}
}

// layoutStore persists layouts, so that logs can be placed after a restart without the catalog.
type layoutStore struct {
	mu      sync.Mutex
	known   map[uuid.UUID]topology.Layout // under mu
	waiting []TopicLayout                 // under mu: could not be persisted
}

var layoutPrefix = []byte("g/parts/")

func (p *layoutStore) load(kv KV) (map[uuid.UUID]topology.Layout, error) {
	p.known = map[uuid.UUID]topology.Layout{}
	err := kv.Scan(layoutPrefix, func(key, value []byte) error {
		id, err := uuid.FromBytes(key[len(layoutPrefix):])
		if err != nil || len(value) != 4 {
			return fmt.Errorf("topic layout: malformed key %x", key)
		}
		p.known[id] = topology.Layout(binary.BigEndian.Uint32(value))
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read topic layouts: %w", err)
	}
	return maps.Clone(p.known), nil
}

func (p *layoutStore) of(topic uuid.UUID) topology.Layout {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.known[topic]
}

// persist stores layouts durably, together with those that earlier calls failed to store.
func (p *layoutStore) persist(kv KV, topics []TopicLayout) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiting = append(p.waiting, topics...)
	if len(p.waiting) == 0 {
		return nil
	}
	err := kv.Update(true, func(put func(key, value []byte), _ func(key []byte)) {
		for _, t := range p.waiting {
			put(slices.Concat(layoutPrefix, t.Topic[:]), binary.BigEndian.AppendUint32(nil, uint32(t.Layout)))
		}
	})
	if err != nil {
		return fmt.Errorf("persist topic layouts: %w", err)
	}
	for _, t := range p.waiting {
		p.known[t.Topic] = t.Layout
	}
	p.waiting = p.waiting[:0]
	return nil
}

func (p *layoutStore) forget(kv KV, topics []uuid.UUID) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	err := kv.Update(false, func(_ func(key, value []byte), del func(key []byte)) {
		for _, id := range topics {
			if _, ok := p.known[id]; ok {
				del(slices.Concat(layoutPrefix, id[:]))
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

// TopicsInUse returns the topics whose logs the open generations name. The next decision omits
// such a log only if the replicas know that its topic is deleted (O2), so its tombstone must stay
// (T6). It fails with topology.ErrUnavailable during a leader change, whose decision may name more.
func (r *Runner) TopicsInUse() (map[uuid.UUID]bool, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := r.core
	if len(c.transitions.queue)+len(c.untruncated) > 0 || slices.ContainsFunc(c.gens.sorted, func(g *generation) bool { return g.sealed }) {
		return nil, fmt.Errorf("%w: a range is changing its leader", topology.ErrUnavailable)
	}
	topics := map[uuid.UUID]bool{}
	for _, g := range c.gens.sorted {
		for _, ends := range [][]topology.LogEnd{g.begins, g.idle, g.unchecked} {
			for _, e := range ends {
				topics[e.Log.Topic] = true
			}
		}
		for _, l := range g.active {
			topics[l.log.Topic] = true
		}
	}
	return topics, nil
}

// ForgetTopics drops the layouts and known losses of deleted topics that are no longer in use.
func (r *Runner) ForgetTopics(topics []uuid.UUID) error {
	r.mu.Lock()
	for _, id := range topics {
		delete(r.core.layouts.known, id)
	}
	r.mu.Unlock()
	r.repair.losses.forgetTopics(topics)
	return r.local.layouts.forget(r.cfg.Ledger, topics)
}
