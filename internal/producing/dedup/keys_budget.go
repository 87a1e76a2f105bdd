package dedup

import (
	"container/heap"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The ordinary keys of all logs share one budget. They are kept in a queue for each log and owner. A full
// budget makes room in three steps:
//
//  1. It drops the expired keys.
//  2. It picks the owner that holds the most. An owner that holds less than another loses nothing.
//  3. It evicts the oldest key of that owner's heaviest queue. A queue's weight is its length times the age
//     of that key, so a log loses nothing while another has more keys and older ones.
//
// By age alone, a busy log would shorten the window of all others. By length alone, a burst would get only
// an equal share, although the other logs hold keys that are about to expire. Rejecting writes, as for shared
// keys, would limit the throughput of all clients for the sake of their latest retries.

const (
	// queueCost is the memory of a keyQueue and its map entries, in keys.
	queueCost = 2
	// Weights change with time, so each eviction ranks all queues. It frees this fraction of the budget.
	evictedPart = 256
	// A key weighs at least this fraction of the window, so a sudden flood outweighs the logs that have few keys.
	leastAgePart = 60
	// arrivalMillis is the resolution of keyBudget.arrivals.
	arrivalMillis = 10_000
)

// keyBudget holds the ordinary keys of all logs. Keys.mu guards it.
type keyBudget struct {
	limit  int // in keys
	window time.Duration
	now    func() time.Time

	forgotten       prometheus.Counter // keys that were evicted within the window
	forgottenRecent prometheus.Counter // those younger than producerTail

	store     keyStore
	queues    map[*keyQueue]struct{} // none is empty
	arrivals  map[int64]int          // the number of keys, by their time in units of arrivalMillis
	lastIndex uint64                 // evictingIndex.id
}

// keyQueue lists the keys of one owner in one log, oldest first.
type keyQueue struct {
	index       *evictingIndex
	owner       uint32
	first, last slotID
	len         int
}

func (b *keyBudget) used() int { return b.store.len + queueCost*len(b.queues) }

// recent returns the number of keys that are younger than about producerTail.
func (b *keyBudget) recent() (keys int64) {
	now := b.now().UnixMilli()
	for ms := now; ms > now-producerTail.Milliseconds(); ms -= arrivalMillis {
		keys += int64(b.arrivals[ms/arrivalMillis])
	}
	return keys
}

// push adds a key to the end of q. The caller must then call fit.
func (b *keyBudget) push(q *keyQueue, slot keySlot) {
	slot.next = 0
	id := b.store.insert(slot)
	if q.len == 0 {
		q.first = id
		q.index.queues[q.owner] = q
		b.queues[q] = struct{}{}
	} else {
		b.store.at(q.last).next = id
	}
	q.last = id
	q.len++
	b.arrivals[slot.time/arrivalMillis]++
}

// remove drops the key of q that follows previous, or its first key if previous is 0.
func (b *keyBudget) remove(q *keyQueue, previous slotID) {
	link := &q.first
	if previous != 0 {
		link = &b.store.at(previous).next
	}
	id := *link
	slot := b.store.at(id)
	*link = slot.next
	if q.last == id {
		q.last = previous
	}
	q.len--
	if q.len == 0 {
		delete(q.index.queues, q.owner)
		delete(b.queues, q)
	}

	interval := slot.time / arrivalMillis
	b.arrivals[interval]--
	if b.arrivals[interval] == 0 {
		delete(b.arrivals, interval)
	}
	b.store.remove(id)
}

// age returns the age of the first key of q, which must not be empty.
func (b *keyBudget) age(q *keyQueue, now time.Time) time.Duration {
	return time.Duration(now.UnixMilli()-b.store.at(q.first).time) * time.Millisecond
}

// expire drops the expired keys at the front of q.
func (b *keyBudget) expire(q *keyQueue, now time.Time) {
	for q.len > 0 && b.age(q, now) > b.window {
		b.remove(q, 0)
	}
}

// fit evicts keys if they exceed the limit.
func (b *keyBudget) fit() {
	if b.used() <= b.limit {
		return
	}
	now := b.now()
	for q := range b.queues {
		b.expire(q, now)
	}
	owners := b.rank(now)
	for b.used() > b.limit-b.limit/evictedPart {
		owner := owners[0]
		heaviest := owner.queues[0]
		before := b.used()
		b.evict(heaviest.queue, now)
		heaviest.weight = b.weigh(heaviest.queue, now)
		heap.Fix(&owner.queues, 0)
		owner.weight -= int64(before - b.used())
		heap.Fix(&owners, 0)
	}
}

// evict drops the first key of q, and counts it.
func (b *keyBudget) evict(q *keyQueue, now time.Time) {
	age := b.age(q, now)
	if age <= b.window {
		b.forgotten.Inc()
	}
	if age < min(producerTail, b.window) {
		b.forgottenRecent.Inc()
	}
	b.remove(q, 0)
}

// weigh returns the weight of q, which is 0 only if it is empty.
func (b *keyBudget) weigh(q *keyQueue, now time.Time) int64 {
	if q.len == 0 {
		return 0
	}
	age := max(b.age(q, now), b.window/leastAgePart, time.Millisecond)
	return int64(q.len) * age.Milliseconds()
}

// rank returns a heap of the owners, each with a heap of its queues.
func (b *keyBudget) rank(now time.Time) ranking {
	var owners ranking
	byOwner := map[uint32]*ranked{}
	for q := range b.queues {
		owner := byOwner[q.owner]
		if owner == nil {
			owner = &ranked{}
			byOwner[q.owner] = owner
			owners = append(owners, owner)
		}
		owner.weight += int64(q.len + queueCost)
		heap.Push(&owner.queues, &ranked{weight: b.weigh(q, now), queue: q})
	}
	heap.Init(&owners)
	return owners
}

// ranked is an owner or a queue in a ranking.
type ranked struct {
	weight int64
	queues ranking   // only for an owner
	queue  *keyQueue // only for a queue
}

// ranking implements heap.Interface, with the heaviest first.
type ranking []*ranked

func (r ranking) Len() int           { return len(r) }
func (r ranking) Less(i, j int) bool { return r[i].weight > r[j].weight }
func (r ranking) Swap(i, j int)      { r[i], r[j] = r[j], r[i] }
func (r *ranking) Push(x any)        { *r = append(*r, x.(*ranked)) }

func (r *ranking) Pop() any {
	last := (*r)[len(*r)-1]
	*r = (*r)[:len(*r)-1]
	return last
}
