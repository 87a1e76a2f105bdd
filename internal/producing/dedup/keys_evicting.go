package dedup

import (
	"iter"
	"maps"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core/topology"
)

// evictingIndex is the keyIndex of ordinary keys. Beyond its limit, it forgets the oldest keys
// of the largest owners.
type evictingIndex struct {
	limit     int
	window    time.Duration
	evictions prometheus.Counter // of keys younger than producerTail

	entries map[Digest]Entry
	held    map[uint32]int // number of entries by owner
	squares int            // sum of the squares of held
	order   []keyAge       // next to evict first, from head on; may include replaced keys
	head    int
}

type keyAge struct {
	key  Digest
	time int64
}

func newEvictingIndex(limit int, window time.Duration, evictions prometheus.Counter) *evictingIndex {
	return &evictingIndex{limit: limit, window: window, evictions: evictions, entries: map[Digest]Entry{}, held: map[uint32]int{}}
}

func (x *evictingIndex) len() int             { return len(x.entries) }
func (x *evictingIndex) checkCapacity() error { return nil }

func (x *evictingIndex) all() iter.Seq2[Digest, Entry] { return maps.All(x.entries) }

func (x *evictingIndex) get(key Digest) (Entry, bool) {
	e, ok := x.entries[key]
	return e, ok
}

func (x *evictingIndex) add(key Digest, e Entry) {
	x.remove(key)
	x.entries[key] = e
	x.count(e.owner, 1)
	x.order = append(x.order, keyAge{key, e.Time})
}

func (x *evictingIndex) restore(key Digest, e Entry, _ time.Time) { x.add(key, e) }

// remove deletes an entry, if there is one.
func (x *evictingIndex) remove(key Digest) {
	e, ok := x.entries[key]
	if !ok {
		return
	}
	delete(x.entries, key)
	x.count(e.owner, -1)
}

// count changes the number of an owner's entries.
func (x *evictingIndex) count(owner uint32, by int) {
	before := x.held[owner]
	after := before + by
	x.squares += after*after - before*before
	x.held[owner] = after
	if after == 0 {
		delete(x.held, owner)
	}
}

// isSpared reports whether an owner holds fewer entries than the owner of an average entry. That is
// never true of the largest. An average over owners would let a few tiny ones expose all others.
func (x *evictingIndex) isSpared(owner uint32) bool { return x.held[owner]*len(x.entries) < x.squares }

func (x *evictingIndex) clear() {
	clear(x.entries)
	clear(x.held)
	x.squares = 0
	x.order = nil
	x.head = 0
}

func (x *evictingIndex) truncate(end topology.Offset) bool {
	for key, e := range x.entries {
		if e.Base+topology.Offset(e.records) > end {
			x.remove(key)
		}
	}
	return true
}

// prune drops expired and excess entries. The keys that it spares move to the end of the order.
func (x *evictingIndex) prune(now time.Time) {
	oldest := now.Add(-x.window).UnixMilli()
	for ; x.head < len(x.order); x.head++ {
		age := x.order[x.head]
		e, ok := x.entries[age.key]
		if !ok || e.Time != age.time {
			continue
		}
		if age.time >= oldest {
			if len(x.entries) <= x.limit {
				break
			}
			if x.isSpared(e.owner) {
				x.order = append(x.order, age)
				continue
			}
			if now.Sub(time.UnixMilli(age.time)) < producerTail {
				x.evictions.Inc()
			}
		}
		x.remove(age.key)
	}
	if x.head > len(x.order)/2 {
		x.order = append([]keyAge(nil), x.order[x.head:]...)
		x.head = 0
	}
}

// countSince returns the number of keys that arrived at or after since, in ms.
func (x *evictingIndex) countSince(since int64) (n int64) {
	for _, age := range x.order[x.head:] {
		if age.time >= since {
			n++
		}
	}
	return n
}
