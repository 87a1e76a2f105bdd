package dedup

import (
	"container/heap"
	"container/list"

	"github.com/google/uuid"
)

// share counts the producers of a pool, of one principal in it, or of one of that principal's
// topics. A full pool evicts the least recently seen producer of the largest topic of the largest
// principal, so a principal that holds less than another loses nothing.
//
// Logs do not name principals. A producer that was only replicated, loaded or forwarded here
// counts for its topic's creator, within whose share the level of topics keeps tenants apart.
type share struct {
	parent *share
	key    shareKey
	size   int
	index  int // in parent.bySize

	children  map[shareKey]*share
	bySize    shareHeap // the children
	producers list.List // of *producer, least recently seen first; only for a topic
}

// shareKey has one field set, depending on the level.
type shareKey struct {
	principal string
	topic     uuid.UUID
}

// child returns a child, and creates it if necessary.
func (s *share) child(key shareKey) *share {
	c := s.children[key]
	if c == nil {
		if s.children == nil {
			s.children = map[shareKey]*share{}
		}
		c = &share{parent: s, key: key}
		s.children[key] = c
		heap.Push(&s.bySize, c)
	}
	return c
}

// add counts pr in the pool s.
func (s *share) add(pr *producer, principal string, topic uuid.UUID) {
	pr.share = s.child(shareKey{principal: principal}).child(shareKey{topic: topic})
	pr.inShare = pr.share.producers.PushBack(pr)
	pr.share.resize(1)
}

// leaveShare undoes add.
func (pr *producer) leaveShare() {
	pr.share.producers.Remove(pr.inShare)
	pr.share.resize(-1)
}

// resize changes the size of s and its ancestors, and removes those that become empty.
func (s *share) resize(by int) {
	for ; s.parent != nil; s = s.parent {
		if s.size += by; s.size > 0 {
			heap.Fix(&s.parent.bySize, s.index)
		} else {
			heap.Remove(&s.parent.bySize, s.index)
			delete(s.parent.children, s.key)
		}
	}
}

// victim returns the producer to evict from a pool that is not empty.
func (s *share) victim() *producer { return s.bySize[0].bySize[0].producers.Front().Value.(*producer) }

// shareHeap implements heap.Interface, with the largest share first.
type shareHeap []*share

func (h shareHeap) Len() int           { return len(h) }
func (h shareHeap) Less(i, j int) bool { return h[i].size > h[j].size }

func (h shareHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *shareHeap) Push(x any) {
	s := x.(*share)
	s.index, *h = len(*h), append(*h, s)
}

func (h *shareHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return s
}
