package dedup

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// evictingIndex is the keyIndex of ordinary keys: one log's part of the keyBudget.
type evictingIndex struct {
	budget   *keyBudget
	id       uint64
	queues   map[uint32]*keyQueue // by owner; none is empty
	prunedAt time.Time
}

func (b *keyBudget) newIndex() keyIndex {
	b.lastIndex++
	return &evictingIndex{budget: b, id: b.lastIndex, queues: map[uint32]*keyQueue{}}
}

func (x *evictingIndex) len() (keys int) {
	for _, q := range x.queues {
		keys += q.len
	}
	return keys
}

func (x *evictingIndex) checkCapacity() error { return nil }

// get leaves out the owner, which only the key's queue knows.
func (x *evictingIndex) get(key Digest) (Entry, bool) {
	slot := x.budget.store.find(keyName{x.id, key})
	if slot == nil {
		return Entry{}, false
	}
	return slot.entry(0), true
}

func (s *keySlot) entry(owner uint32) Entry {
	return Entry{request: s.request, owner: owner, Base: s.base, records: int(s.records), Version: s.version, Time: s.time}
}

func (x *evictingIndex) add(key Digest, e Entry) {
	q := x.queues[e.owner]
	if q == nil {
		q = &keyQueue{index: x, owner: e.owner}
	}
	x.budget.push(q, keySlot{
		name: keyName{x.id, key}, request: e.request,
		base: e.Base, time: e.Time, version: e.Version, records: int32(e.records),
	})
	x.budget.fit()
}

// restore skips what it already has, because a scan may overlap the snapshot.
func (x *evictingIndex) restore(key Digest, e Entry, now time.Time) {
	if e.Time < now.Add(-x.budget.window).UnixMilli() {
		return
	}
	known, ok := x.get(key)
	if !ok || known.Base < e.Base {
		x.add(key, e)
	}
}

func (x *evictingIndex) all() iter.Seq2[Digest, Entry] { return x.newest(math.MaxInt) }

func (x *evictingIndex) toSave(limit int) (iter.Seq2[Digest, Entry], bool) {
	return x.newest(limit), true
}

// newest yields up to limit entries. The owners share that limit equally, unless they need less.
func (x *evictingIndex) newest(limit int) iter.Seq2[Digest, Entry] {
	return func(yield func(Digest, Entry) bool) {
		shortestFirst := slices.SortedFunc(maps.Values(x.queues), func(a, b *keyQueue) int { return cmp.Compare(a.len, b.len) })
		left := limit
		for i, q := range shortestFirst {
			share := min(q.len, left/(len(shortestFirst)-i))
			left -= share
			id := q.first
			for range q.len - share {
				id = x.budget.store.at(id).next
			}
			for id != 0 {
				slot := x.budget.store.at(id)
				if !yield(slot.name.key, slot.entry(q.owner)) {
					return
				}
				id = slot.next
			}
		}
	}
}

func (x *evictingIndex) clear() {
	for _, q := range x.queues {
		for q.len > 0 {
			x.budget.remove(q, 0)
		}
	}
}

func (x *evictingIndex) truncate(end topology.Offset) bool {
	for _, q := range x.queues {
		var kept slotID
		for id := q.first; id != 0; {
			slot := *x.budget.store.at(id)
			if slot.base+topology.Offset(slot.records) > end {
				x.budget.remove(q, kept)
			} else {
				kept = id
			}
			id = slot.next
		}
	}
	return true
}

// prune is called for every write and visits every owner, so it acts only once per pruneInterval.
func (x *evictingIndex) prune(now time.Time) {
	if now.Sub(x.prunedAt).Abs() < pruneInterval {
		return
	}
	x.prunedAt = now
	for _, q := range x.queues {
		x.budget.expire(q, now)
	}
}
