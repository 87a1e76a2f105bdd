package dedup

import (
	"container/list"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Producer state is bounded by age, by batches per producer and, except for brokers' pipelines, by
// the number of producers.

// lru lists the producers of one kind, least recently seen first.
type lru struct {
	list.List               // of *producer
	age       time.Duration // idle expiry
	limit     int
	shares    share
	evictions prometheus.Counter // of active producers; nil before Register
}

// Register exports the usage of the bounded pools. r may be nil.
func (p *Sequences) Register(r prometheus.Registerer) {
	for name, pool := range map[string]*lru{"producer_ids": &p.clients, "batch_idempotency_keys": &p.keys} {
		pool.evictions = fair.RegisterMetrics(r, name, int64(pool.limit), func() (active int64) {
			p.mu.Lock()
			defer p.mu.Unlock()
			now := time.Now()
			for at := pool.Back(); at != nil && now.Sub(at.Value.(*producer).seen) <= producerAge; at = at.Prev() {
				if at.Value.(*producer).isActive(now) {
					active++
				}
			}
			return active
		})
	}
}

// isActive reports whether pr wrote so recently that it may retry. Idle producers fill a pool in
// normal operation. pr.seen would not do, because loading renews it.
func (pr *producer) isActive(now time.Time) bool {
	n := len(pr.batches)
	return n > 0 && (!pr.batches[n-1].stored || now.Sub(time.UnixMilli(pr.batches[n-1].AppendTime)) <= producerAge)
}

// kind returns the list for a producer ID.
func (p *Sequences) kind(id int64) *lru {
	switch {
	case IsBrokerID(id):
		return &p.brokers
	case IsKeyID(id):
		return &p.keys
	default:
		return &p.clients
	}
}

// table returns the table of a log, and creates it if necessary. p.mu must be held.
func (p *Sequences) table(log topology.LogID) *producerTable {
	t := p.tables[log]
	if t == nil {
		if len(p.tables) >= max(p.sweepAt, 1<<14) {
			p.sweep()
			p.sweepAt = 2 * len(p.tables)
		}
		t = &producerTable{topic: log.Topic}
		p.tables[log] = t
	}
	return t
}

// sweep drops expired producers and empty tables. p.mu must be held.
func (p *Sequences) sweep() {
	p.brokers.forgetOld()
	p.clients.forgetOld()
	p.keys.forgetOld()
	maps.DeleteFunc(p.tables, func(_ topology.LogID, t *producerTable) bool { return len(t.producers) == 0 && t.loading == nil })
}

// touch returns a producer and marks it as recently seen. Creating one evicts expired and excess
// producers. principal is empty if unknown. p.mu must be held.
func (p *Sequences) touch(t *producerTable, id int64, principal string) *producer {
	kind := p.kind(id)
	pr := t.producers[id]
	if pr == nil {
		kind.forgetOld()
		if kind.Len() >= kind.limit {
			victim := kind.victim()
			if kind.evictions != nil && victim.isActive(time.Now()) {
				kind.evictions.Inc()
			}
			kind.forget(victim.element)
		}
		if t.producers == nil {
			t.producers = map[int64]*producer{}
		}
		pr = &producer{id: id, table: t, epoch: -1}
		pr.element = kind.PushBack(pr)
		t.producers[id] = pr
		if principal == "" && p.Creator != nil {
			principal = p.Creator(t.topic)
		}
		kind.shares.add(pr, principal, t.topic)
	} else if principal != "" && principal != pr.share.parent.key.principal {
		pr.leaveShare()
		kind.shares.add(pr, principal, t.topic)
	}
	kind.MoveToBack(pr.element)
	pr.share.producers.MoveToBack(pr.inShare)
	pr.seen = time.Now()
	return pr
}

// victim returns the producer to evict from a full pool. It passes over those with an open
// transaction, in which a repeated batch would break the promise of exactly once. The search is
// bounded, because the largest share may hold nothing else.
func (a *lru) victim() *producer {
	const maxSpared = 64
	pr := a.shares.victim()
	for i := 0; pr.inTransaction && i < maxSpared; i++ {
		pr.share.producers.MoveToBack(pr.inShare)
		pr = a.shares.victim()
	}
	return pr
}

// known returns a producer, or nil. p.mu must be held.
func (p *Sequences) known(log topology.LogID, id int64) *producer {
	if t := p.tables[log]; t != nil {
		return t.producers[id]
	}
	return nil
}

// Len returns the number of producer and log pairs of clients and keys.
func (p *Sequences) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clients.Len() + p.keys.Len()
}

// forgetOld drops expired producers.
func (a *lru) forgetOld() {
	for at := a.Front(); at != nil && time.Since(at.Value.(*producer).seen) > a.age; at = a.Front() {
		a.forget(at)
	}
}

func (a *lru) forget(at *list.Element) {
	pr := a.Remove(at).(*producer)
	pr.leaveShare()
	delete(pr.table.producers, pr.id)
}

// beginEpoch discards the history.
func (pr *producer) beginEpoch(epoch int16, next int32) {
	pr.epoch, pr.next, pr.batches = epoch, next, nil
}

// trim drops the oldest batches above the limit. For a pipeline it also drops all but a few of
// those that are too old to be retried. A client may retry indefinitely, but has at most
// MaxInFlight batches unacknowledged.
func (pr *producer) trim() {
	most := clientHistory
	if IsBrokerID(pr.id) {
		most = brokerHistory
	}
	old, n := 0, len(pr.batches)
	for n-old > most || IsBrokerID(pr.id) && n-old > minBrokerHistory && pr.seen.Sub(pr.batches[old].added) > producerTail {
		old++
	}
	pr.batches = slices.Delete(pr.batches, 0, old)
}
