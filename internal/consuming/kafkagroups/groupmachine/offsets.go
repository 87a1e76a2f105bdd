package groupmachine

import (
	"cmp"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Partition names a partition of a topic.
type Partition struct {
	Topic string             `json:"topic"`
	Index topology.Partition `json:"partition"`
}

// Compare orders partitions by topic and index.
func (p Partition) Compare(q Partition) int {
	return cmp.Or(cmp.Compare(p.Topic, q.Topic), cmp.Compare(p.Index, q.Index))
}

// Offset is a committed offset.
type Offset struct {
	Partition
	TopicID     uuid.UUID       `json:"topicId"` // the offset is void once this topic is deleted (K4)
	Offset      topology.Offset `json:"offset"`
	LeaderEpoch int32           `json:"leaderEpoch"`
	Metadata    []byte          `json:"metadata,omitempty"`
	Time        int64           `json:"time"`               // of the commit, Unix ms
	End         topology.Offset `json:"end,omitempty"`      // high watermark at that time; 0 if unknown
	Imported    bool            `json:"imported,omitempty"` // a link or a restore wrote it

	// For lag monitoring. These are not stored, so a change of coordinator loses them.
	Start   topology.Offset  `json:"-"` // log start at that time; 0 if unknown
	Overrun topology.Overrun `json:"-"` // the latest that a commit has ended
}

// size estimates the memory of o, which may be nil.
func (o *Offset) size() int {
	if o == nil {
		return 0
	}
	return offsetOverhead + len(o.Topic) + max(0, len(o.Metadata)-metadataAllowance)
}

// Commit stores offsets. It creates the group for a client that is no member. The reply holds the
// partitions that it rejected for lack of capacity.
func (m *Machine) Commit(now time.Time, principal string, s core.KafkaSession, offsets []Offset, reply Reply[map[Partition]bool]) {
	var rejected map[Partition]bool
	err := m.checkCommit(now, s, offsets)
	if err == nil {
		rejected = m.commit(now, ownerName(principal, s.ClientHost, s.ClientID), s.Group, offsets)
	}
	hold(m, reply)(rejected, err)
}

func (m *Machine) checkCommit(now time.Time, s core.KafkaSession, offsets []Offset) error {
	g := cmp.Or(m.groups[s.Group], &group{})
	if g.consumers != nil {
		return g.checkConsumerCommit(s, offsets)
	}
	if s.Generation >= 0 && !m.Has(s.Group) {
		return topology.ErrUnknownGroup
	}
	if s.Generation >= 0 || len(g.Members) > 0 {
		mb, err := g.checkSession(s)
		if err != nil {
			return err
		}
		if g.State == core.GroupCompleting { // the member does not know its partitions yet
			return core.ErrRebalancing
		}
		g.touch(now, mb)
	}
	return nil
}

// commit accepts or rejects all longer metadata together, and likewise all new partitions.
func (m *Machine) commit(now time.Time, principal, name string, offsets []Offset) (rejected map[Partition]bool) {
	g := cmp.Or(m.groups[name], &group{})
	last := make(map[Partition]int, len(offsets))
	for i, o := range offsets {
		last[o.Partition] = i
	}
	var changed, longer, added []Offset
	for i, o := range offsets {
		o.Time = now.UnixMilli()
		switch old := g.offsets[o.Partition]; {
		case last[o.Partition] != i: // a later entry overrides it
		case old == nil:
			added = append(added, o)
		case o.repeats(*old) && g.pending[o.Partition] == nil:
			o.Overrun = old.Overrun
			*old = o
		case o.size() > old.size():
			longer = append(longer, o)
		default:
			changed = append(changed, o)
		}
	}
	accepted := 0 // growth in bytes
	admit := func(list []Offset, growth int, onlyMetadata bool) {
		for i := range list {
			growth += list[i].size() - g.offsets[list[i].Partition].size()
		}
		var fits bool
		switch {
		case len(list) == 0:
			return
		case list[0].Imported:
			fits = m.admitsImport(accepted + growth)
		default:
			fits = m.admits(g, principal, accepted+growth, onlyMetadata)
		}
		if fits {
			changed, accepted = append(changed, list...), accepted+growth
			return
		}
		for _, o := range list {
			if rejected == nil {
				rejected = map[Partition]bool{}
			}
			rejected[o.Partition] = true
		}
	}
	if m.Has(name) {
		admit(longer, 0, true)
		admit(added, 0, false)
	} else if admit(added, groupOverhead+len(name), false); accepted == 0 {
		return rejected
	}
	m.ensure(name).usedBy(principal, accepted > 0)
	r := record{Group: name}
	if len(g.txns) > 0 {
		r.Supersedes = g.txnOrder
	}
	for r.Offsets = range slices.Chunk(changed, offsetsPerRecord) {
		m.write(r)
	}
	return rejected
}

// setOffset commits o, which overrides the pending offsets up to the given order.
func (g *group) setOffset(o Offset, order int64) {
	old := g.offsets[o.Partition]
	if old != nil && old.TopicID == o.TopicID {
		o.Overrun = topology.OverrunOf(old.Offset, o.Start, o.Time, old.Overrun)
	}
	g.offsetBytes += o.size() - old.size()
	g.offsets[o.Partition] = &o
	g.supersede(o.Partition, order)
}

// rewriteInterval is how often the time of an unchanged offset is stored.
const rewriteInterval = 10 * time.Minute

// repeats reports whether o needs no write. Idle consumers commit the same offsets every few seconds.
func (o Offset) repeats(old Offset) bool {
	return o.TopicID == old.TopicID && o.Offset == old.Offset && o.LeaderEpoch == old.LeaderEpoch && o.Imported == old.Imported &&
		slices.Equal(o.Metadata, old.Metadata) && o.Time/rewriteInterval.Milliseconds() == old.Time/rewriteInterval.Milliseconds()
}

// Fetched is the result of Fetch for one partition.
type Fetched struct {
	Partition
	TopicID     uuid.UUID
	Offset      topology.Offset
	LeaderEpoch int32
	Metadata    []byte
	Unstable    bool // the query requires a stable offset, but one is pending; Offset is -1
}

// Fetch replies with one offset for each partition, which is -1 if none is committed. A nil list
// selects all committed offsets.
func (m *Machine) Fetch(q core.KafkaOffsetQuery, partitions []Partition, reply Reply[[]Fetched]) {
	g := cmp.Or(m.groups[q.Group], &group{})
	if g.consumers != nil && q.MemberID != "" {
		if err := g.consumers.CheckEpoch(q.MemberID, q.Epoch); err != nil {
			hold(m, reply)(nil, err)
			return
		}
	}
	if partitions == nil {
		for _, o := range g.liveOffsets() {
			partitions = append(partitions, o.Partition)
		}
	}
	list := make([]Fetched, 0, len(partitions))
	for _, p := range partitions {
		o, ok := g.offsets[p]
		unstable := q.RequireStable && g.isPending(p)
		if !ok || m.cfg.TopicDeleted(o.TopicID) || unstable {
			o = &Offset{Partition: p, Offset: -1, LeaderEpoch: -1}
		}
		list = append(list, Fetched{p, o.TopicID, o.Offset, o.LeaderEpoch, o.Metadata, unstable})
	}
	hold(m, reply)(list, nil)
}

// DeleteOffsets removes offsets, except on subscribed topics. It replies with those topics.
func (m *Machine) DeleteOffsets(name string, partitions []Partition, reply Reply[map[string]bool]) {
	reply = hold(m, reply)
	g := m.groups[name]
	if g == nil {
		reply(nil, topology.ErrUnknownGroup)
		return
	}
	subscribed := map[string]bool{}
	if g.consumers != nil {
		subscribed = g.consumers.Subscribed()
	}
	for _, mb := range g.Members {
		topics, ok := Subscription(g.ProtocolType, mb.Protocols[0].Metadata)
		if !ok {
			reply(nil, core.ErrGroupNotEmpty)
			return
		}
		for _, topic := range topics {
			subscribed[topic] = true
		}
	}
	partitions = slices.DeleteFunc(slices.Clone(partitions), func(p Partition) bool { return subscribed[p.Topic] })
	slices.SortFunc(partitions, Partition.Compare)
	g.removePending(func(o Offset) bool {
		_, found := slices.BinarySearchFunc(partitions, o.Partition, Partition.Compare)
		return found
	})
	g.removeOffsets(slices.DeleteFunc(slices.Compact(partitions), func(p Partition) bool { return g.offsets[p] == nil }))
	reply(subscribed, nil)
}

func (g *group) removeOffsets(partitions []Partition) {
	for part := range slices.Chunk(partitions, offsetsPerRecord) {
		g.machine.write(record{Group: g.name, Removed: part})
	}
}

// liveOffsets returns the offsets on topics that are not deleted, sorted.
func (g *group) liveOffsets() []Offset {
	list := make([]Offset, 0, len(g.offsets))
	for _, o := range g.offsets {
		if !g.machine.cfg.TopicDeleted(o.TopicID) {
			list = append(list, *o)
		}
	}
	slices.SortFunc(list, func(a, b Offset) int { return a.Compare(b.Partition) })
	return list
}
