package dedup

import (
	"hash/maphash"

	"github.com/skeinmq/skein/internal/core/topology"
)

// keyBytes is the memory that an ordinary key counts for: 72 bytes for its keySlot, and 4 for its bucket.
const keyBytes = 80

// chunkSlots is the number of slots that a keyStore allocates at once.
const chunkSlots = 1024

// slotID names a slot of a keyStore. 0 means none.
type slotID uint32

// keyName identifies a key among those of all logs.
type keyName struct {
	index uint64 // evictingIndex.id
	key   Digest
}

// keySlot holds one key. It has no pointers, so the garbage collector does not scan it.
type keySlot struct {
	name    keyName
	request Digest
	base    topology.Offset
	time    int64 // ms
	version topology.Version
	records int32

	older slotID // the next slot of its bucket
	next  slotID // the next slot of its keyQueue, or the next free one
}

// keyStore is a hash table of the ordinary keys of all logs. A slot that one log frees serves any other,
// so its memory follows the total. A Go map for each log would keep the size of that log's busiest time.
type keyStore struct {
	capacity int          // the expected maximum of len
	seed     maphash.Seed // clients choose the keys

	len     int
	chunks  []*[chunkSlots]keySlot
	buckets []slotID // the newest slot of each; nil while the store is empty
	last    slotID   // the highest slot that has been used
	free    slotID
}

func newKeyStore(capacity int) keyStore {
	return keyStore{capacity: capacity, seed: maphash.MakeSeed()}
}

func (s *keyStore) at(id slotID) *keySlot {
	return &s.chunks[id/chunkSlots][id%chunkSlots]
}

func (s *keyStore) bucket(name keyName) *slotID {
	return &s.buckets[maphash.Comparable(s.seed, name)%uint64(len(s.buckets))]
}

// find returns the newest slot with a name, or nil.
func (s *keyStore) find(name keyName) *keySlot {
	if s.len == 0 {
		return nil
	}
	for id := *s.bucket(name); id != 0; {
		slot := s.at(id)
		if slot.name == name {
			return slot
		}
		id = slot.older
	}
	return nil
}

// insert stores a slot. It hides earlier ones with the same name.
func (s *keyStore) insert(slot keySlot) slotID {
	if s.buckets == nil {
		s.buckets = make([]slotID, s.capacity)
	}
	id := s.allocate()
	bucket := s.bucket(slot.name)
	slot.older = *bucket
	*bucket = id
	*s.at(id) = slot
	s.len++
	return id
}

func (s *keyStore) allocate() slotID {
	if id := s.free; id != 0 {
		s.free = s.at(id).next
		return id
	}
	s.last++
	if int(s.last/chunkSlots) == len(s.chunks) {
		s.chunks = append(s.chunks, new([chunkSlots]keySlot))
	}
	return s.last
}

// remove frees a slot. Removing the last one releases all memory.
func (s *keyStore) remove(id slotID) {
	s.len--
	if s.len == 0 {
		*s = newKeyStore(s.capacity)
		return
	}
	slot := s.at(id)
	link := s.bucket(slot.name)
	for *link != id {
		link = &s.at(*link).older
	}
	*link = slot.older
	slot.next = s.free
	s.free = id
}
