package members

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
)

// Group is the in-memory state of a consumer group. It exists only while the group has members;
// committed offsets outlive it.
type Group struct {
	table   *Table
	Name    string
	Waiting atomic.Int32 // number of blocked polls; wakeups are skipped at 0

	sync.Mutex
	Epoch   uint64                   // incremented when members or their topics change
	Members map[string]*Member       // by id
	Subs    map[string]*Subscription // by topic name; each has at least one member

	rebalance rebalance
}

// Member is a consumer in a group. It has several sessions if several connections share its id.
type Member struct {
	id           string
	Sessions     []*Session
	disconnected []*Session     // within RejoinGrace: see reconnect.go
	topics       map[string]int // sessions per topic, including disconnected ones
}

func newGroup(table *Table, name string) *Group {
	return &Group{table: table, Name: name, Members: map[string]*Member{}, Subs: map[string]*Subscription{}}
}

// add adds ses to its member and returns the number of new subscriptions. The caller holds the group's
// lock and has set the identity fields of ses.
func (g *Group) add(ses *Session, pollIDPrefix string) (begun int) {
	m := g.Members[ses.ID]
	if m == nil {
		m = &Member{id: ses.ID, topics: map[string]int{}}
		g.Members[ses.ID] = m
	}
	ses.member = m
	m.Sessions = append(m.Sessions, ses)
	changed := false
	var topics []*deliveries.Topic
	seen := make(map[*Subscription]struct{}, len(ses.Topics))
	for _, name := range ses.Topics {
		sub := g.Subs[name]
		if sub == nil {
			sub = newSubscription(g, name, ses.Policy, ses.registered)
			sub.creator = ses.Owner
			g.Subs[name] = sub
			begun++
		}
		if _, twice := seen[sub]; !twice {
			seen[sub] = struct{}{}
			ses.Subs = append(ses.Subs, sub)
			topics = append(topics, sub.Cursors)
		}
		m.topics[name]++
		if m.topics[name] == 1 {
			sub.memberCount++
			sub.Owners.changed()
			changed = true
		}
	}
	ses.Deliveries = deliveries.NewConsumer(pollIDPrefix, topics)
	if changed {
		g.changed()
	}
	return begun
}

// end closes ses and releases its responses, but keeps its subscriptions. The caller holds the group's lock.
func (g *Group) end(ses *Session) {
	ses.Closed = true
	ses.Deliveries.ReleaseAll()
	m := ses.member
	m.Sessions = slices.DeleteFunc(m.Sessions, func(o *Session) bool { return o == ses })
	m.wake(nil)
	ses.Signal()
}

// withdraw drops the subscriptions of a closed session. The caller holds the group's lock.
func (g *Group) withdraw(ses *Session) (ended []*Subscription) {
	m := ses.member
	if len(m.Sessions) == 0 && len(m.disconnected) == 0 {
		delete(g.Members, m.id)
	}
	changed := false
	for _, name := range ses.Topics {
		m.topics[name]--
		if m.topics[name] > 0 {
			continue
		}
		delete(m.topics, name)
		changed = true
		sub := g.Subs[name]
		sub.Owners.changed()
		sub.memberCount--
		if sub.memberCount == 0 {
			delete(g.Subs, name)
			ended = append(ended, sub)
		}
	}
	if changed {
		g.changed()
	}
	return ended
}

// changed records a membership change and wakes waiting polls. The caller holds the group's lock.
func (g *Group) changed() {
	g.Epoch++
	g.wakeAll()
}

// wakeAll wakes all waiting polls. The caller holds the group's lock.
func (g *Group) wakeAll() {
	for _, m := range g.Members {
		m.wake(nil)
	}
}

// wake wakes the member's sessions other than except, which may be nil. The caller holds the group's lock.
func (m *Member) wake(except *Session) {
	for _, ses := range m.Sessions {
		if ses != except {
			ses.Signal()
		}
	}
}

// subscribers returns the sorted ids of the members subscribed to topic. The caller holds the group's lock.
func (g *Group) subscribers(topic string) []string {
	var ids []string
	for id, m := range g.Members {
		if m.topics[topic] > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// sortedSubs lists the subscriptions in the order of their topics. The caller holds the group's lock.
func (g *Group) sortedSubs() []*Subscription {
	return slices.SortedFunc(maps.Values(g.Subs), func(a, b *Subscription) int { return strings.Compare(a.Name, b.Name) })
}

// live counts the members that have an open session. The caller holds the group's lock.
func (g *Group) live() (n int) {
	for _, m := range g.Members {
		if len(m.Sessions) > 0 {
			n++
		}
	}
	return n
}
