package consuming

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
// so a burst of joins costs one computation. group.mu guards it but is released during the
// computation, which can be slow and would block the record store's callbacks.
type rebalance struct {
	changes   uint64        // counts changes of members and topics
	current   uint64        // value of changes that the assignment reflects
	computing chan struct{} // closed when the computation in flight ends; nil when there is none
}

// owners is a group's partition assignment for one topic. group.mu guards it.
type owners struct {
	*rebalance // shared by the group's topics, because their assignments depend on each other

	members []string // sorted
	byIndex []int32  // by partition: index in members, or assign.Unassigned
	masks   map[string][]uint64
}

// changed records a membership change. The caller holds group.mu.
func (r *rebalance) changed() { r.changes++ }

// stale reports whether the assignment predates a membership change. The caller holds group.mu.
func (r *rebalance) stale() bool { return r.current != r.changes }

// reset discards the assignment. The caller holds group.mu.
func (o *owners) reset() {
	o.changes++
	o.members, o.byIndex, o.masks = nil, nil, nil
}

// of returns the owner of p in the last computed assignment, or "". The caller holds group.mu.
func (o *owners) of(p topology.Partition) string {
	return ownerOf(o.byIndex, o.members, p)
}

func ownerOf(byIndex []int32, members []string, p topology.Partition) string {
	if int(p) >= len(byIndex) || byIndex[p] == assign.Unassigned {
		return ""
	}
	return members[byIndex[p]]
}

// mask returns a bitset of the partitions that member owns, or nil. The caller holds group.mu.
func (o *owners) mask(member string) []uint64 {
	if m, ok := o.masks[member]; ok {
		return m
	}
	i, ok := slices.BinarySearch(o.members, member)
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
// owners start at the committed offset, after a handover. The caller holds group.mu.
func (sub *subscription) install(members []string, byIndex []int32, now time.Time) (moved int) {
	o := &sub.owners
	hasMoved := func(p topology.Partition) bool { return ownerOf(byIndex, members, p) != o.of(p) }
	sub.cursors.Rebalance(hasMoved, now)
	for p := range topology.Partition(len(o.byIndex)) {
		if before, after := o.of(p), ownerOf(byIndex, members, p); before != "" && after != "" && before != after {
			moved++
		}
	}
	o.members, o.byIndex, o.masks = members, byIndex, nil
	return moved
}

// reassign updates the assignment of sub to reflect at least the membership at the time of the
// call, which takes at most two computations. The caller holds group.mu and must recheck its state
// afterwards, because the lock is released during any computation.
func (sub *subscription) reassign() {
	g := sub.group
	for wanted := sub.owners.changes; sub.bound && sub.owners.current < wanted; {
		if c := sub.owners.computing; c != nil {
			g.mu.Unlock()
			<-c
			g.mu.Lock()
			continue
		}
		g.assign()
	}
}

// assign assigns all bound topics of g. The caller holds group.mu, which is released meanwhile.
func (g *group) assign() {
	var (
		feeds  []*feed
		counts []int
		topics []assign.Topic
	)
	for _, name := range slices.Sorted(maps.Keys(g.subs)) {
		if sub := g.subs[name]; sub.bound {
			feeds = append(feeds, sub.feed)
			counts = append(counts, sub.topic.Partitions)
			topics = append(topics, assign.Topic{Members: g.subscribers(name)})
		}
	}
	changes := g.rebalance.changes
	done := make(chan struct{})
	g.rebalance.computing = done
	func() {
		g.mu.Unlock()
		defer func() {
			g.mu.Lock()
			g.rebalance.computing = nil
			close(done)
		}()
		for i, f := range feeds {
			topics[i].Owners = g.table.assign(f.sub.name, counts[i], topics[i].Members)
		}
		assign.Balance(topics)
	}()
	g.rebalance.current = changes
	for i, f := range feeds {
		if sub := f.sub; sub.bound && sub.topic.ID == f.topic { // otherwise the topic was deleted meanwhile
			moved := sub.install(topics[i].Members, topics[i].Owners, g.table.cfg.Now())
			g.table.metrics.reassigned(moved)
			sub.logMoved(moved)
		}
	}
}

func (sub *subscription) logMoved(moved int) {
	if moved > 0 {
		sub.group.table.log.Debug().Str("group", sub.group.name).Str("topic", sub.name).Uint64("epoch", sub.group.epoch).
			Int("members", len(sub.owners.members)).Int("moved", moved).Msg("partitions reassigned")
	}
}

// cachedHash caches the result of session.assignmentHash.
type cachedHash struct {
	changes uint64 // rebalance.changes before it was computed
	value   uint64 // 0 if nothing is cached
}

// assignmentHash returns a hash of the partitions assigned to the member of ses. It is equal on all brokers
// that know the same members and topics.
func (ses *session) assignmentHash() uint64 {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	changes := g.rebalance.changes
	if h := ses.assignment; h.value != 0 && h.changes == changes {
		return h.value
	}
	subs := slices.Clone(ses.subs)
	slices.SortFunc(subs, func(a, b *subscription) int { return strings.Compare(a.name, b.name) })
	sum := fnv.New64a()
	for _, sub := range subs {
		if !sub.bound {
			continue
		}
		sub.reassign()
		if !sub.bound || ses.closed {
			continue
		}
		mask := sub.owners.mask(ses.member.id)
		if mask == nil {
			continue
		}
		_, _ = sum.Write([]byte(sub.name)) // never fails, here and below
		_, _ = sum.Write(sub.topic.ID[:])  // lets clients notice a re-created topic
		_ = binary.Write(sum, binary.BigEndian, mask)
	}
	ses.assignment = cachedHash{changes, sum.Sum64()}
	return ses.assignment.value
}

// ownedTokens returns the start tokens of the partitions assigned to the member of ses.
func (ses *session) ownedTokens() []token.Token {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	var list []token.Token
	for _, sub := range ses.subs {
		sub.reassign()
		if !sub.bound {
			continue
		}
		for p, owner := range sub.owners.byIndex {
			if owner == assign.Unassigned || sub.owners.members[owner] != ses.member.id {
				continue
			}
			list = append(list, sub.topic.PartitionToken(topology.Partition(p)))
		}
	}
	return list
}
