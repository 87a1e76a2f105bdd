package members

import (
	"encoding/binary"
	"hash/fnv"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/assign"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// rebalance tracks whether a group's assignment is current. It is computed lazily by a poll,
// so a burst of joins costs one computation. The group's lock guards it but is released during the
// computation, which can be slow and would block the record store's callbacks.
type rebalance struct {
	changes   uint64        // counts changes of members and topics
	current   uint64        // value of changes that the assignment reflects
	computing chan struct{} // closed when the computation in flight ends; nil when there is none
}

// Owners is a group's partition assignment for one topic. The group's lock guards it.
type Owners struct {
	*rebalance // shared by the group's topics, because their assignments depend on each other

	ids     []string // sorted
	byIndex []int32  // by partition: index in ids, or assign.Unassigned
	masks   map[string][]uint64
}

// changed records a membership change. The caller holds the group's lock.
func (r *rebalance) changed() { r.changes++ }

// Stale reports whether the assignment predates a membership change. The caller holds the group's lock.
func (r *rebalance) Stale() bool { return r.current != r.changes }

// reset discards the assignment. The caller holds the group's lock.
func (o *Owners) reset() {
	o.changes++
	o.ids, o.byIndex, o.masks = nil, nil, nil
}

// Of returns the owner of p in the last computed assignment, or "". The caller holds the group's lock.
func (o *Owners) Of(p topology.Partition) string {
	return ownerOf(o.byIndex, o.ids, p)
}

func ownerOf(byIndex []int32, members []string, p topology.Partition) string {
	if int(p) >= len(byIndex) || byIndex[p] == assign.Unassigned {
		return ""
	}
	return members[byIndex[p]]
}

// Mask returns a bitset of the partitions that member owns, or nil. The caller holds the group's lock.
func (o *Owners) Mask(member string) []uint64 {
	if m, ok := o.masks[member]; ok {
		return m
	}
	i, ok := slices.BinarySearch(o.ids, member)
	if !ok {
		return nil
	}
	var mask []uint64
	for p, owner := range o.byIndex {
		if int(owner) != i {
			continue
		}
		if mask == nil {
			mask = make([]uint64, (len(o.byIndex)+63)/64)
		}
		mask[p/64] |= 1 << (p % 64)
	}
	if o.masks == nil {
		o.masks = map[string][]uint64{}
	}
	o.masks[member] = mask
	return mask
}

// install applies an assignment and returns the number of partitions that moved between members. New
// owners start at the committed offset, after a handover. The caller holds the group's lock.
func (sub *Subscription) install(members []string, byIndex []int32, now time.Time) (moved int) {
	o := &sub.Owners
	hasMoved := func(p topology.Partition) bool { return ownerOf(byIndex, members, p) != o.Of(p) }
	sub.Cursors.Rebalance(hasMoved, now)
	for p := range topology.Partition(len(o.byIndex)) {
		if before, after := o.Of(p), ownerOf(byIndex, members, p); before != "" && after != "" && before != after {
			moved++
		}
	}
	o.ids, o.byIndex, o.masks = members, byIndex, nil
	return moved
}

// Reassign updates the assignment of sub to reflect at least the membership at the time of the
// call, which takes at most two computations. The caller holds the group's lock and must recheck its state
// afterwards, because the lock is released during any computation.
func (sub *Subscription) Reassign() {
	g := sub.Group
	for wanted := sub.Owners.changes; sub.Bound && sub.Owners.current < wanted; {
		if c := sub.Owners.computing; c != nil {
			g.Unlock()
			<-c
			g.Lock()
			continue
		}
		g.reassign()
	}
}

// reassign assigns all bound topics of g. The caller holds the group's lock, which is released meanwhile.
func (g *Group) reassign() {
	var (
		sets   []*ReadySet
		counts []int
		topics []assign.Topic
	)
	for _, name := range slices.Sorted(maps.Keys(g.Subs)) {
		if sub := g.Subs[name]; sub.Bound {
			sets = append(sets, sub.Ready)
			counts = append(counts, sub.Topic.Partitions)
			topics = append(topics, assign.Topic{Members: g.subscribers(name)})
		}
	}
	changes := g.rebalance.changes
	done := make(chan struct{})
	g.rebalance.computing = done
	func() {
		g.Unlock()
		defer func() {
			g.Lock()
			g.rebalance.computing = nil
			close(done)
		}()
		for i, set := range sets {
			topics[i].Owners = g.table.AssignPartitions(set.sub.Name, counts[i], topics[i].Members)
		}
		assign.Balance(topics)
	}()
	g.rebalance.current = changes
	for i, set := range sets {
		if sub := set.sub; sub.Bound && sub.Topic.ID == set.topic { // otherwise the topic was deleted meanwhile
			moved := sub.install(topics[i].Members, topics[i].Owners, g.table.cfg.Now())
			g.table.metrics.rebalances.Inc()
			g.table.metrics.moved.Add(float64(moved))
			sub.logMoved(moved)
		}
	}
}

func (sub *Subscription) logMoved(moved int) {
	if moved > 0 {
		sub.Group.table.cfg.Logger.Debug().Str("group", sub.Group.Name).Str("topic", sub.Name).Uint64("epoch", sub.Group.Epoch).
			Int("members", len(sub.Owners.ids)).Int("moved", moved).Msg("partitions reassigned")
	}
}

// cachedHash caches the result of Session.AssignmentHash.
type cachedHash struct {
	changes uint64 // rebalance.changes before it was computed
	value   uint64 // 0 if nothing is cached
}

// AssignmentHash returns a hash of the partitions assigned to the member of ses. It is equal on all brokers
// that know the same members and topics.
func (ses *Session) AssignmentHash() uint64 {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	changes := g.rebalance.changes
	if h := ses.assignment; h.value != 0 && h.changes == changes {
		return h.value
	}
	subs := slices.Clone(ses.Subs)
	slices.SortFunc(subs, func(a, b *Subscription) int { return strings.Compare(a.Name, b.Name) })
	sum := fnv.New64a()
	for _, sub := range subs {
		if !sub.Bound {
			continue
		}
		sub.Reassign()
		if !sub.Bound || ses.Closed {
			continue
		}
		mask := sub.Owners.Mask(ses.member.id)
		if mask == nil {
			continue
		}
		_, _ = sum.Write([]byte(sub.Name)) // never fails, here and below
		_, _ = sum.Write(sub.Topic.ID[:])  // lets clients notice a re-created topic
		_ = binary.Write(sum, binary.BigEndian, mask)
	}
	ses.assignment = cachedHash{changes, sum.Sum64()}
	return ses.assignment.value
}

// OwnedTokens returns the start tokens of the partitions assigned to the member of ses.
func (ses *Session) OwnedTokens() []token.Token {
	g := ses.Group
	g.Lock()
	defer g.Unlock()
	var list []token.Token
	for _, sub := range ses.Subs {
		sub.Reassign()
		if !sub.Bound {
			continue
		}
		for p, owner := range sub.Owners.byIndex {
			if owner == assign.Unassigned || sub.Owners.ids[owner] != ses.member.id {
				continue
			}
			list = append(list, sub.Topic.PartitionToken(topology.Partition(p)))
		}
	}
	return list
}
