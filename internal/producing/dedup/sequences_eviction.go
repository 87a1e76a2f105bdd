package dedup

import (
	"container/list"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// What is remembered of producers is bounded: by age, by number (but for lanes), and by chunks of each.

// ages are producers of one kind, those that were seen last at the back.
type ages struct {
	list.List               // of *producer
	age       time.Duration // after which one is forgotten
	most      int
}

// kind is that of a producer id.
func (p *Sequences) kind(id int64) *ages {
	switch {
	case IsBrokerID(id):
		return &p.lanes
	case IsKeyID(id):
		return &p.keys
	default:
		return &p.clients
	}
}

// table is that of a log; it is made on first use. p.mu is held.
func (p *Sequences) table(log topology.LogID) *producerTable {
	t := p.tables[log]
	if t == nil {
		if len(p.tables) >= max(p.sweepAt, 1<<14) {
			p.sweep()
			p.sweepAt = 2 * len(p.tables)
		}
		t = &producerTable{}
		p.tables[log] = t
	}
	return t
}

// sweep forgets producers that sent nothing for long, and logs without any. p.mu is held.
func (p *Sequences) sweep() {
	p.lanes.forgetOld()
	p.clients.forgetOld()
	p.keys.forgetOld()
	for log, t := range p.tables {
		if len(t.producers) == 0 && !t.reading {
			delete(p.tables, log)
		}
	}
}

// of is a producer in a log; it is made on first use, and others that are too old or too many are forgotten then. p.mu is
// held.
func (p *Sequences) of(t *producerTable, id int64) *producer {
	kind := p.kind(id)
	pr := t.producers[id]
	if pr == nil {
		kind.forgetOld()
		if kind.Len() >= kind.most {
			kind.forget(kind.Front())
		}
		if t.producers == nil {
			t.producers = map[int64]*producer{}
		}
		pr = &producer{id: id, table: t, epoch: -1}
		pr.place = kind.PushBack(pr)
		t.producers[id] = pr
	} else {
		kind.MoveToBack(pr.place)
	}
	pr.seen = time.Now()
	return pr
}

// known is a producer in a log, if it is remembered. p.mu is held.
func (p *Sequences) known(log topology.LogID, id int64) *producer {
	if t := p.tables[log]; t != nil {
		return t.producers[id]
	}
	return nil
}

// remembered counts clients and keys.
func (p *Sequences) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.clients.Len() + p.keys.Len()
}

// forgetOld forgets those that sent nothing for long.
func (a *ages) forgetOld() {
	for at := a.Front(); at != nil && time.Since(at.Value.(*producer).seen) > a.age; at = a.Front() {
		a.forget(at)
	}
}

func (a *ages) forget(at *list.Element) {
	pr := a.Remove(at).(*producer)
	delete(pr.table.producers, pr.id)
}

// begin begins an epoch: what was remembered is of no use any more.
func (pr *producer) begin(epoch int16, next int32) {
	pr.epoch, pr.next, pr.chunks = epoch, next, nil
}

// trim forgets the oldest chunks: those that are too many, and of a lane but for a few those that nobody tries to write
// any more. How long a client tries nobody knows, but it sends one request after the other.
func (pr *producer) trim() {
	most := rememberClient
	if IsBrokerID(pr.id) {
		most = rememberChunks
	}
	old, n := 0, len(pr.chunks)
	for n-old > most || IsBrokerID(pr.id) && n-old > keepChunks && pr.seen.Sub(pr.chunks[old].noted) > producerTail {
		old++
	}
	pr.chunks = slices.Delete(pr.chunks, 0, old)
}
