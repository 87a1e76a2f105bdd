package consuming

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// group is a consumer group with live members. It is made with its first member and ends with its last; what stays are
// its positions.
type group struct {
	name    string
	waiting atomic.Int32 // polls that wait, so that an advance looks for them only when there are some

	mu      sync.Mutex
	epoch   uint64                   // grows with each change of who is a member of what
	members map[string]*member       // by id
	subs    map[string]*subscription // by name of the topic; only those that some member registered for
}

// member is a consumer of a group. Several origins may act for one member: connections that registered with its id.
type member struct {
	id           string
	sessions     []*session
	disconnected []*session     // ended a moment ago, and may be back soon: see membership_reconnect.go
	topics       map[string]int // how many sessions registered for each, those that are away too
}

func newGroup(name string) *group {
	return &group{name: name, members: map[string]*member{}, subs: map[string]*subscription{}}
}

// add makes ses a session of its member and returns how many subscriptions are new. The caller holds mu and has filled
// in what identifies ses.
func (g *group) add(ses *session) (begun int) {
	m := g.members[ses.id]
	if m == nil {
		m = &member{id: ses.id, topics: map[string]int{}}
		g.members[ses.id] = m
	}
	ses.member = m
	m.sessions = append(m.sessions, ses)
	changed := false
	seen := make(map[*subscription]struct{}, len(ses.topics))
	for _, name := range ses.topics {
		sub := g.subs[name]
		if sub == nil {
			sub = newSubscription(g, name, ses.policy, ses.registered)
			g.subs[name] = sub
			begun++
		}
		if _, twice := seen[sub]; !twice {
			seen[sub] = struct{}{}
			ses.subs = append(ses.subs, sub)
		}
		if m.topics[name]++; m.topics[name] == 1 {
			sub.members++
			sub.owners.changed()
			changed = true
		}
	}
	if changed {
		g.changed()
	}
	return begun
}

// remove ends ses: what it has open is given back. It returns the subscriptions that no member has any more. The caller
// holds mu.
func (g *group) remove(ses *session) (ended []*subscription) {
	if ses.closed {
		return nil
	}
	g.end(ses)
	return g.withdraw(ses)
}

// end is the part of remove after which ses is no origin any more. Its topics still count. The caller holds mu.
func (g *group) end(ses *session) {
	ses.closed = true
	ses.releaseAll()
	m := ses.member
	m.sessions = slices.DeleteFunc(m.sessions, func(o *session) bool { return o == ses })
	ses.wakeSiblings()
	ses.signal()
}

// withdraw is the rest of remove: the topics of ses do not count any more. The caller holds mu.
func (g *group) withdraw(ses *session) (ended []*subscription) {
	m := ses.member
	if len(m.sessions) == 0 && len(m.disconnected) == 0 {
		delete(g.members, m.id)
	}
	changed := false
	for _, name := range ses.topics {
		if m.topics[name]--; m.topics[name] > 0 {
			continue
		}
		delete(m.topics, name)
		changed = true
		sub := g.subs[name]
		sub.owners.changed()
		if sub.members--; sub.members == 0 {
			delete(g.subs, name)
			ended = append(ended, sub)
		}
	}
	if changed {
		g.changed()
	}
	return ended
}

// changed notes that members came or went, and lets every poll that waits look again. The caller holds mu.
func (g *group) changed() {
	g.epoch++
	g.wakeAll()
}

// wakeAll lets every poll that waits look again. The caller holds mu.
func (g *group) wakeAll() {
	for _, m := range g.members {
		for _, ses := range m.sessions {
			ses.signal()
		}
	}
}

// wakeSiblings lets the polls of the other sessions of the member look again: ses gave records back. The caller holds mu.
func (ses *session) wakeSiblings() {
	for _, o := range ses.member.sessions {
		if o != ses {
			o.signal()
		}
	}
}

// subscribers are the ids of the members that registered for topic, sorted. The caller holds mu.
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
	list := make([]*subscription, 0, len(g.subs))
	for _, name := range slices.Sorted(maps.Keys(g.subs)) {
		list = append(list, g.subs[name])
	}
	return list
}

// live counts the members that are not away. The caller holds mu.
func (g *group) live() (n int) {
	for _, m := range g.members {
		if len(m.sessions) > 0 {
			n++
		}
	}
	return n
}
