package dedup

import (
	"hash/maphash"
	"iter"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// sharedIndex is the keyIndex of shared keys. It is a queue of entries, oldest first, with hash chains
// as in zlib: each entry links to the previous one of its bucket. A chain ends where it leaves the
// queue, so expiry only advances first.
//
// An entry takes 48 bytes, and its part of the buckets 4 to 16. A Go map with a list for expiry takes
// about 150, and never shrinks.
type sharedIndex struct {
	budget *sharedBudget
	seed   maphash.Seed // clients choose the keys

	// Entries have the positions [first, next). chunks[0] holds the one at first.
	first, next int64
	chunks      []*[chunkEntries]sharedEntry
	buckets     []int64 // 1 + the position of each bucket's newest entry
	overflow    int64   // entries that are charged to the overflow
}

// chunkEntries is small, because most partitions have few keys.
const chunkEntries = 16

type sharedEntry struct {
	key      Digest
	offset   topology.Offset
	time     int64 // ms
	version  topology.Version
	owner    uint32
	previous uint32 // distance to the previous entry of the bucket; 0 if there is none
	overflow bool   // charged to the overflow instead of the pool
}

func (e *sharedEntry) entry() Entry {
	return Entry{owner: e.owner, Base: e.offset, records: 1, Version: e.version, Time: e.time}
}

func newSharedIndex(budget *sharedBudget) *sharedIndex {
	return &sharedIndex{budget: budget, seed: maphash.MakeSeed(), buckets: make([]int64, 1)}
}

func (x *sharedIndex) len() int { return int(x.next - x.first) }

func (x *sharedIndex) at(position int64) *sharedEntry {
	return &x.chunks[position/chunkEntries-x.first/chunkEntries][position%chunkEntries]
}

func (x *sharedIndex) bucket(key Digest) *int64 {
	return &x.buckets[maphash.Comparable(x.seed, key)%uint64(len(x.buckets))]
}

func (x *sharedIndex) get(key Digest) (Entry, bool) {
	for position := *x.bucket(key) - 1; position >= x.first; {
		e := x.at(position)
		if e.key == key {
			return e.entry(), true
		}
		if e.previous == 0 {
			break
		}
		position -= int64(e.previous)
	}
	return Entry{}, false
}

func (x *sharedIndex) all() iter.Seq2[Digest, Entry] {
	return func(yield func(Digest, Entry) bool) {
		for position := x.first; position < x.next; position++ {
			e := x.at(position)
			if !yield(e.key, e.entry()) {
				return
			}
		}
	}
}

func (x *sharedIndex) toSave(limit int) (iter.Seq2[Digest, Entry], bool) {
	return x.all(), x.len() <= limit
}

func (x *sharedIndex) add(key Digest, e Entry) {
	x.budget.pool.Charge(accountOf(e.owner), 1) // its claim was admitted
	x.push(key, e, false)
}

func (x *sharedIndex) restore(key Digest, e Entry, now time.Time) {
	if e.Time < oldestShared(now) {
		return
	}
	// An entry from a leader with a wrong clock would delay the expiry of all later ones. A small
	// difference is kept, because the time is also the timestamp in a duplicate's receipt.
	e.Time = min(e.Time, now.Add(ClockSlack).UnixMilli())
	if x.budget.pool.Allows(accountOf(e.owner), 1) {
		x.add(key, e)
		return
	}
	x.overflow++
	x.budget.overflow.Add(1)
	x.push(key, e, true)
}

func (x *sharedIndex) checkCapacity() error {
	if x.overflow == 0 {
		return nil
	}
	return x.budget.checkOverflow()
}

func (x *sharedIndex) push(key Digest, e Entry, overflow bool) {
	if x.next%chunkEntries == 0 {
		x.chunks = append(x.chunks, new([chunkEntries]sharedEntry))
	}
	*x.at(x.next) = sharedEntry{key: key, offset: e.Base, time: e.Time, version: e.Version, owner: e.owner, overflow: overflow}
	x.link(x.next)
	x.next++
	if x.len() > 2*len(x.buckets) {
		x.rehash()
	}
}

// link makes the entry at position the newest of its bucket.
func (x *sharedIndex) link(position int64) {
	e := x.at(position)
	bucket := x.bucket(e.key)
	e.previous = 0
	if previous := *bucket - 1; previous >= x.first {
		e.previous = uint32(position - previous)
	}
	*bucket = position + 1
}

// rehash provides one bucket per entry.
func (x *sharedIndex) rehash() {
	x.buckets = make([]int64, max(x.len(), 1))
	for position := x.first; position < x.next; position++ {
		x.link(position)
	}
}

func (x *sharedIndex) prune(now time.Time) {
	oldest := oldestShared(now)
	x.dropWhile(func(e *sharedEntry) bool { return e.time < oldest })
}

func (x *sharedIndex) clear() {
	x.dropWhile(func(*sharedEntry) bool { return true })
}

// dropWhile removes the oldest entries as long as they match.
func (x *sharedIndex) dropWhile(match func(*sharedEntry) bool) {
	for x.len() > 0 && match(x.at(x.first)) {
		if e := x.at(x.first); e.overflow {
			x.overflow--
			x.budget.overflow.Add(-1)
		} else {
			x.budget.pool.Release(accountOf(e.owner), 1)
		}
		x.first++
		if x.first%chunkEntries == 0 {
			x.chunks[0] = nil
			x.chunks = x.chunks[1:]
		}
	}
	if x.len() < len(x.buckets)/2 {
		x.chunks = slices.Clone(x.chunks) // frees the slots of dropped chunks
		x.rehash()
	}
}

// truncate cannot drop entries, because the queue only shrinks at its front.
func (x *sharedIndex) truncate(end topology.Offset) bool {
	for position := x.first; position < x.next; position++ {
		if x.at(position).offset >= end {
			return false
		}
	}
	return true
}

// oldestShared returns the time of the oldest shared key that has not expired, in ms.
func oldestShared(now time.Time) int64 { return now.Add(-core.SharedKeyWindow).UnixMilli() }
