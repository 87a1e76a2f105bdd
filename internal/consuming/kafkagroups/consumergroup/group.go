// Package consumergroup is one group of Kafka's consumer protocol (KIP-848) as a pure state machine.
// The coordinator assigns the partitions, and members approach their targets independently:
//
//  1. A change of members, subscriptions or topics raises the group's epoch.
//  2. An assignor computes each member's target for that epoch (K6).
//  3. A member first revokes the partitions outside its target, and reports that it has.
//  4. It then enters the group's epoch, and gets each partition once that has no owner (K7).
//
// Members of the classic protocol can take part, which lets a running group change protocol.
//
// A Group has no log. After each operation the caller stores TakeChange, and holds the response
// until that is written (K2).
package consumergroup

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
)

const (
	maxMembers = 4096
	// refreshInterval is how often heartbeats compare the group's topics with the catalog.
	refreshInterval = time.Second
)

// Topic is a topic that a group assigns.
type Topic struct {
	Name       string    `json:"name"`
	ID         uuid.UUID `json:"id"`
	Partitions int       `json:"partitions"`
}

// Config holds the dependencies of a Group. All fields are required.
type Config struct {
	// Lookup and TopicDeleted read this broker's catalog, which may be behind.
	Lookup       func(name string) (Topic, bool)
	TopicDeleted func(uuid.UUID) bool
	// SessionTimeout applies to members of the consumer protocol.
	SessionTimeout func() time.Duration
}

// Admit reports whether the estimated memory of a Group may become the given number of bytes.
type Admit func(bytes int) bool

// Group is not safe for concurrent use.
type Group struct {
	cfg     Config
	epoch   int32   // >= the epoch of every member
	topics  []Topic // the subscribed ones that exist, by name
	members map[string]*Member
	static  map[string]*Member    // by instance id
	owners  map[partition]*Member // the union of all Assigned and Revoking

	classicMembers int
	memberBytes    int
	planned        bool      // the targets are those of epoch
	refreshed      time.Time // when topics was last compared with the catalog
	next           time.Time // <= the earliest timer; zero if there is none

	unsaved unsaved
}

// New returns a Group without members. Its first member gets an epoch above the given one.
func New(cfg Config, epoch int32) *Group {
	return &Group{cfg: cfg, epoch: epoch, members: map[string]*Member{}, static: map[string]*Member{}, owners: map[partition]*Member{}}
}

// Epoch returns the group's epoch.
func (g *Group) Epoch() int32 { return g.epoch }

// HasMembers reports whether g, which may be nil, has members.
func (g *Group) HasMembers() bool { return g != nil && len(g.members) > 0 }

// Members returns the members in the order of their ids. The caller must not modify them.
func (g *Group) Members() []*Member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *Member) int { return cmp.Compare(a.ID, b.ID) })
}

// Bytes estimates the memory of g, which may be nil.
func (g *Group) Bytes() int {
	if g == nil {
		return 0
	}
	return g.memberBytes + topicBytes(g.topics)
}

// topicBytes counts every partition as granted, so that a grant needs no admission.
func topicBytes(topics []Topic) (n int) {
	for _, t := range topics {
		n += topicOverhead + len(t.Name) + t.Partitions*partitionOverhead
	}
	return n
}

// find returns the member with the identity's instance id or, if it has none, its member id.
func (g *Group) find(id core.KafkaIdentity) *Member {
	if id.InstanceID != "" {
		return g.static[id.InstanceID]
	}
	return g.members[id.MemberID]
}

// identify is like find, but requires both ids to match.
func (g *Group) identify(id core.KafkaIdentity) (*Member, error) {
	switch mb := g.find(id); {
	case mb == nil:
		return nil, core.ErrUnknownMember
	case mb.ID != id.MemberID:
		return nil, core.ErrFencedInstance
	default:
		return mb, nil
	}
}

func (g *Group) index(mb *Member) {
	g.members[mb.ID] = mb
	g.memberBytes += mb.size()
	if mb.InstanceID != "" {
		g.static[mb.InstanceID] = mb
	}
	if mb.Classic != nil {
		g.classicMembers++
	}
}

func (g *Group) unindex(mb *Member) {
	delete(g.members, mb.ID)
	delete(g.static, mb.InstanceID)
	g.memberBytes -= mb.size()
	if mb.Classic != nil {
		g.classicMembers--
	}
}

// forget removes a member and frees its partitions.
func (g *Group) forget(mb *Member) {
	g.unindex(mb)
	g.free(mb.Assigned)
	g.free(mb.Revoking)
}

func (g *Group) free(grants Grants) {
	for _, gr := range grants {
		delete(g.owners, gr.partition)
	}
	if len(g.owners) == 0 { // a map never shrinks by itself
		g.owners = map[partition]*Member{}
	}
}

func (g *Group) raiseEpoch() {
	g.epoch++
	g.planned, g.unsaved.epoch = false, true
}

// enroll gives new settings to mb, or to a new member if mb is nil. A new ID replaces the process
// of a static member. After an error nothing has changed.
func (g *Group) enroll(now time.Time, mb *Member, s Settings, admit Admit) (*Member, error) {
	if mb != nil && reflect.DeepEqual(mb.Settings, s) {
		return mb, nil
	}
	if other := g.members[s.ID]; other != nil && other != mb {
		return nil, core.ErrFencedInstance
	}
	bytes, topics := g.memberBytes+s.size(), g.topics
	if mb != nil {
		bytes -= mb.size()
	}
	resubscribed := mb == nil || !mb.sameSubscription(&s) || mb.Classic != nil && s.Classic == nil // as after Adopt
	if resubscribed {
		topics = g.lookUpTopics(mb, s.subscribed())
	}
	if mb == nil && len(g.members) >= maxMembers || !admit(bytes+topicBytes(topics)) {
		return nil, core.ErrGroupFull
	}
	if mb == nil {
		mb = &Member{Joined: now.UnixMilli()}
	} else {
		g.unindex(mb)
		g.markChanged(mb)
	}
	mb.Settings = s
	g.index(mb)
	g.markChanged(mb)
	if resubscribed {
		g.setTopics(topics)
		g.raiseEpoch()
	}
	return mb, nil
}

// remove removes members that have left or expired.
func (g *Group) remove(members ...*Member) {
	for _, mb := range members {
		g.forget(mb)
		g.markChanged(mb)
	}
	if len(members) > 0 && !g.IsAllClassic() { // whose members keep their epoch as the generation
		g.dropUnusedTopics()
		g.raiseEpoch()
	}
}

// subscribed returns the names that any member but except, which may be nil, subscribes to.
func (g *Group) subscribed(except *Member) map[string]bool {
	names := map[string]bool{}
	for _, mb := range g.members {
		if mb != except {
			for _, name := range mb.subscribed() {
				names[name] = true
			}
		}
	}
	return names
}

// Subscribed returns the topics that the members subscribe to.
func (g *Group) Subscribed() map[string]bool { return g.subscribed(nil) }

// lookUpTopics returns the value of g.topics if mb, which may be nil, subscribed to the given
// names. A catalog that is behind removes neither topics nor partitions.
func (g *Group) lookUpTopics(mb *Member, subscription []string) (topics []Topic) {
	names := g.subscribed(mb)
	for _, name := range subscription {
		names[name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		t, found := g.cfg.Lookup(name)
		i, had := slices.BinarySearchFunc(g.topics, name, func(t Topic, name string) int { return cmp.Compare(t.Name, name) })
		if had && !g.cfg.TopicDeleted(g.topics[i].ID) && (!found || t.ID == g.topics[i].ID && t.Partitions < g.topics[i].Partitions) {
			t, found = g.topics[i], true
		}
		if found {
			topics = append(topics, t)
		}
	}
	return topics
}

func (g *Group) setTopics(topics []Topic) (changed bool) {
	if changed = !slices.Equal(topics, g.topics); changed {
		g.topics, g.unsaved.topics = topics, true
	}
	return changed
}

// dropUnusedTopics removes the topics that are deleted or have no subscriber.
func (g *Group) dropUnusedTopics() (changed bool) {
	names := g.Subscribed()
	return g.setTopics(slices.DeleteFunc(slices.Clone(g.topics), func(t Topic) bool { return !names[t.Name] || g.cfg.TopicDeleted(t.ID) }))
}

// Sweep removes deleted topics, whose tombstones may expire afterwards (T6).
func (g *Group) Sweep() {
	if g.dropUnusedTopics() {
		g.raiseEpoch()
	}
}

// refresh follows changes of the catalog. New partitions wait while there is no capacity for them.
func (g *Group) refresh(now time.Time, admit Admit) {
	if now.Sub(g.refreshed) < refreshInterval {
		return
	}
	g.refreshed = now
	if topics := g.lookUpTopics(nil, nil); admit(g.memberBytes+topicBytes(topics)) && g.setTopics(topics) {
		g.raiseEpoch()
	}
}

// Start ends the replay. Every member gets full timeouts to find this coordinator.
func (g *Group) Start(now time.Time) {
	for _, mb := range g.members {
		if mb.target = mb.Assigned; len(mb.Revoking) > 0 {
			g.setDeadline(now, mb)
		}
		g.touch(now, mb)
	}
	// Targets are not stored. Those of a stable group come out the same, but others may not (K6).
	g.plan()
	for _, mb := range g.Members() {
		if _, lost := mb.Assigned.split(mb.target); mb.Epoch == g.epoch && len(lost) > 0 {
			g.raiseEpoch()
		}
	}
}

// NextTick returns when Tick is due, or the zero time if no timer is running.
func (g *Group) NextTick() time.Time { return g.next }

// Tick removes the members whose session or rebalance timeout has passed.
func (g *Group) Tick(now time.Time) {
	var expired []*Member
	g.next = time.Time{}
	for _, mb := range g.members {
		if expiry := g.expiry(mb); now.Before(expiry) {
			g.schedule(expiry)
		} else {
			expired = append(expired, mb)
		}
	}
	g.remove(expired...)
}

func (g *Group) expiry(mb *Member) time.Time {
	timeout := g.cfg.SessionTimeout()
	if mb.Classic != nil {
		timeout = mb.Classic.SessionTimeout
	}
	if expiry := mb.lastSeen.Add(timeout); mb.deadline.IsZero() || expiry.Before(mb.deadline) {
		return expiry
	}
	return mb.deadline
}

func (g *Group) schedule(at time.Time) {
	if g.next.IsZero() || at.Before(g.next) {
		g.next = at
	}
}

// touch restarts a member's session timer.
func (g *Group) touch(now time.Time, mb *Member) {
	mb.lastSeen = now
	g.schedule(g.expiry(mb))
}

// setDeadline starts a member's rebalance timeout.
func (g *Group) setDeadline(now time.Time, mb *Member) {
	mb.deadline = now.Add(max(mb.RebalanceTimeout, time.Millisecond))
	g.schedule(mb.deadline)
}
