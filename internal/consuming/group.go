package consuming

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
)

// group is the in-memory state of a consumer group. It exists only while the group has members;
// committed offsets outlive it.
type group struct {
	table   *membership
	name    string
	waiting atomic.Int32 // number of blocked polls; wakeups are skipped at 0

	mu      sync.Mutex
	epoch   uint64                   // incremented when members or their topics change
	members map[string]*member       // by id
	subs    map[string]*subscription // by topic name; each has at least one member

	rebalance rebalance
}

// member is a consumer in a group. It has several sessions if several connections share its id.
type member struct {
	id           string
	sessions     []*session
	disconnected []*session     // within RejoinGrace: see membership_reconnect.go
	topics       map[string]int // sessions per topic, including disconnected ones
}

func newGroup(table *membership, name string) *group {
	return &group{table: table, name: name, members: map[string]*member{}, subs: map[string]*subscription{}}
}

// add adds ses to its member and returns the number of new subscriptions. The caller holds mu and
// has set the identity fields of ses.
func (g *group) add(ses *session, pollIDPrefix string) (begun int) {
	m := g.members[ses.id]
	if m == nil {
		m = &member{id: ses.id, topics: map[string]int{}}
		g.members[ses.id] = m
	}
	ses.member = m
	m.sessions = append(m.sessions, ses)
	changed := false
	var topics []*deliveries.Topic
	seen := make(map[*subscription]struct{}, len(ses.topics))
	for _, name := range ses.topics {
		sub := g.subs[name]
		if sub == nil {
			sub = newSubscription(g, name, ses.policy, ses.registered)
			sub.creator = ses.owner
			g.subs[name] = sub
			begun++
		}
		if _, twice := seen[sub]; !twice {
			seen[sub] = struct{}{}
			ses.subs = append(ses.subs, sub)
			topics = append(topics, sub.cursors)
		}
		m.topics[name]++
		if m.topics[name] == 1 {
			sub.members++
			sub.owners.changed()
			changed = true
		}
	}
	ses.deliveries = deliveries.NewConsumer(pollIDPrefix, topics)
	if changed {
		g.changed()
	}
	return begun
}

// end closes ses and releases its responses, but keeps its subscriptions. The caller holds mu.
func (g *group) end(ses *session) {
	ses.closed = true
	ses.deliveries.ReleaseAll()
	m := ses.member
	m.sessions = slices.DeleteFunc(m.sessions, func(o *session) bool { return o == ses })
	m.wake(nil)
	ses.signal()
}

// withdraw drops the subscriptions of a closed session. The caller holds mu.
func (g *group) withdraw(ses *session) (ended []*subscription) {
	m := ses.member
	if len(m.sessions) == 0 && len(m.disconnected) == 0 {
		delete(g.members, m.id)
	}
	changed := false
	for _, name := range ses.topics {
		m.topics[name]--
		if m.topics[name] > 0 {
			continue
		}
		delete(m.topics, name)
		changed = true
		sub := g.subs[name]
		sub.owners.changed()
		sub.members--
		if sub.members == 0 {
			delete(g.subs, name)
			ended = append(ended, sub)
		}
	}
	if changed {
		g.changed()
	}
	return ended
}

// changed records a membership change and wakes waiting polls. The caller holds mu.
func (g *group) changed() {
	g.epoch++
	g.wakeAll()
}

// wakeAll wakes all waiting polls. The caller holds mu.
func (g *group) wakeAll() {
	for _, m := range g.members {
		m.wake(nil)
	}
}

// wake wakes the member's sessions other than except, which may be nil. The caller holds group.mu.
func (m *member) wake(except *session) {
	for _, ses := range m.sessions {
		if ses != except {
			ses.signal()
		}
	}
}

// subscribers returns the sorted ids of the members subscribed to topic. The caller holds mu.
func (g *group) subscribers(topic string) []string {
	var ids []string
	for id, m := range g.members {
		if m.topics[topic] > 0 {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// sortedSubs lists the subscriptions in the order of their topics. The caller holds mu.
func (g *group) sortedSubs() []*subscription {
	return slices.SortedFunc(maps.Values(g.subs), func(a, b *subscription) int { return strings.Compare(a.name, b.name) })
}

// live counts the members that have an open session. The caller holds mu.
func (g *group) live() (n int) {
	for _, m := range g.members {
		if len(m.sessions) > 0 {
			n++
		}
	}
	return n
}
