package members

import (
	"errors"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// watchers lists the ready sets to notify of each partition's next append. A ready set is notified once, and
// watches again when it clears its ready bit. Groups that do not read thus cost an append nothing.
type watchers struct {
	mu    sync.Mutex // taken after the group's lock
	byLog map[topology.LogID][]*ReadySet
}

// add makes set watch p.
func (w *watchers) add(set *ReadySet, p topology.Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if set.watching[p] {
		return
	}
	set.watching[p] = true
	log := topology.LogID{Topic: set.topic, Partition: p}
	w.byLog[log] = append(w.byLog[log], set)
}

// remove ends all watches of set.
func (w *watchers) remove(set *ReadySet) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for p := range set.watching {
		log := topology.LogID{Topic: set.topic, Partition: topology.Partition(p)}
		if rest := slices.DeleteFunc(w.byLog[log], func(o *ReadySet) bool { return o == set }); len(rest) > 0 {
			w.byLog[log] = rest
		} else {
			delete(w.byLog, log)
		}
	}
}

// take removes and returns the ready sets that watch log.
func (w *watchers) take(log topology.LogID) []*ReadySet {
	w.mu.Lock()
	defer w.mu.Unlock()
	sets := w.byLog[log]
	delete(w.byLog, log)
	for _, set := range sets {
		set.watching[log.Partition] = false
	}
	return sets
}

// ReadySet tracks which partitions of a bound subscription may have new records.
type ReadySet struct {
	sub      *Subscription
	topic    uuid.UUID
	layout   topology.Layout
	bits     []atomic.Uint64 // bitset by partition; needs no lock
	watching []bool          // by partition; under watchers.mu
}

// IsSet reports whether p is marked ready.
func (set *ReadySet) IsSet(p topology.Partition) bool { return set.bits[p/64].Load()&(1<<(p%64)) != 0 }

// Set marks p ready.
func (set *ReadySet) Set(p topology.Partition) { set.bits[p/64].Or(1 << (p % 64)) }

// advanced marks p ready and wakes its owner. It takes the group's lock only if a poll is waiting.
func (set *ReadySet) advanced(p topology.Partition) {
	set.Set(p)
	sub, g := set.sub, set.sub.Group
	if g.Waiting.Load() == 0 {
		return
	}
	g.Lock()
	defer g.Unlock()
	if sub.Owners.Stale() || sub.Ready != set {
		g.wakeAll()
		return
	}
	if m := g.Members[sub.Owners.Of(p)]; m != nil {
		for _, ses := range m.Sessions {
			if ses.Sleeping {
				ses.Signal()
			}
		}
	}
}

// ClearReady clears the ready bit of p until the next append. The caller holds the group's lock, and
// reads the partition afterwards.
func (sub *Subscription) ClearReady(p topology.Partition) {
	sub.Ready.bits[p/64].And(^(uint64(1) << (p % 64)))
	sub.Group.table.notifier.watchers.add(sub.Ready, p)
}

// Ignore clears the ready bit of p, which a peer leads, until the leadership changes. The caller holds
// the group's lock.
func (sub *Subscription) Ignore(p topology.Partition, start token.Token) {
	sub.ClearReady(p)
	if _, err := sub.Lease(start); !errors.Is(err, topology.ErrNotLeader) {
		sub.MarkReady(p) // leadership arrived concurrently
	}
}

// MayHaveRecords reports whether a partition of ses may have unread records. The caller holds the
// group's lock.
func (ses *Session) MayHaveRecords() bool {
	for _, sub := range ses.Subs {
		if !sub.Bound {
			continue
		}
		if ses.Closed || sub.Owners.Stale() {
			return true
		}
		for i, owned := range sub.Owners.Mask(ses.ID) {
			if owned&sub.Ready.bits[i].Load() != 0 {
				return true
			}
		}
	}
	return false
}

// NextCandidate returns the first partition >= p in mask that is ready or has unacknowledged
// records, or a number above any partition.
func (sub *Subscription) NextCandidate(mask []uint64, p int) int {
	unsettled := sub.Cursors.Unsettled()
	for w := p / 64; w < len(mask); w++ {
		word := mask[w] & (sub.Ready.bits[w].Load() | unsettled[w])
		if w == p/64 {
			word &= ^uint64(0) << (p % 64)
		}
		if word != 0 {
			return w*64 + bits.TrailingZeros64(word)
		}
	}
	return 1 << 30
}
