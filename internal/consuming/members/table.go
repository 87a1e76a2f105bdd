package members

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Table has the groups and sessions on this broker. It does no I/O.
type Table struct {
	*env
	notifier         *Notifier
	Pools            pools
	AssignPartitions func(topic string, partitions int, members []string) []int32 // replaced in tests

	mu           sync.RWMutex
	groups       map[string]*Group // those with members
	byID         map[Key]*Session
	byConn       map[core.Conn]*Session
	expired      map[core.Conn]*expiredSession // idle connections that rejoin with their next request
	disconnected map[*Session]time.Time        // end of the rejoin grace period
	tombstones   map[Key]tombstone
}

// Find returns the session for key, or for conn if key has no id.
func (tb *Table) Find(key Key, conn core.Conn) (*Session, error) {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	var ses *Session
	if key.ID != "" {
		ses = tb.byID[key]
	} else if conn != nil {
		ses = tb.byConn[conn]
	}
	if ses == nil {
		return nil, core.ErrNotRegistered
	}
	return ses, nil
}

// Enter keeps ses from expiring until leave is called. ok is false if it is already closed. For a
// forwarded request, the forwarding broker gossips the activity.
func (tb *Table) Enter(ctx context.Context, ses *Session) (leave func(), ok bool) {
	g := ses.Group
	direct := !FromPeer(ctx)
	g.Lock()
	defer g.Unlock()
	if ses.Closed {
		return nil, false
	}
	ses.liveness.record(tb.cfg.Now(), direct, 1)
	return func() { ses.liveness.record(tb.cfg.Now(), direct, -1) }, true
}

// Group returns the group with the given name, or nil if it has no members.
func (tb *Table) Group(name string) *Group {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	return tb.groups[name]
}

// GroupOrEmpty is like Group, but returns an empty group instead of nil.
func (tb *Table) GroupOrEmpty(name string) *Group {
	return orEmpty(tb.Group(name))
}

func orEmpty(g *Group) *Group {
	if g == nil {
		return &Group{}
	}
	return g
}

// LockGroup is like GroupOrEmpty, and also locks the group. No consumer joins or leaves until unlock
// is called.
func (tb *Table) LockGroup(name string) (g *Group, unlock func()) {
	tb.mu.RLock()
	g = orEmpty(tb.groups[name])
	g.Lock()
	return g, func() {
		g.Unlock()
		tb.mu.RUnlock()
	}
}

// LiveGroups returns the groups that have members, sorted by name.
func (tb *Table) LiveGroups() []*Group {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	return slices.SortedFunc(maps.Values(tb.groups), func(a, b *Group) int { return strings.Compare(a.Name, b.Name) })
}

func (tb *Table) subscriptions() []*Subscription {
	var all []*Subscription
	for _, g := range tb.LiveGroups() {
		g.Lock()
		all = append(all, g.sortedSubs()...)
		g.Unlock()
	}
	return all
}

// SessionsByID returns the sessions that are not bound to a connection, in no particular order.
func (tb *Table) SessionsByID() []*Session {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	return slices.Collect(maps.Values(tb.byID))
}

// Counts returns the number of live groups and sessions.
func (tb *Table) Counts() (groups, sessions int) {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	return len(tb.groups), len(tb.byID) + len(tb.byConn)
}

// TouchGroups marks all groups that have members as active.
func (tb *Table) TouchGroups() {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	for name := range tb.groups {
		tb.cfg.Idle.Touch(name)
	}
	for _, l := range tb.expired { // the next poll on the connection rejoins the group
		tb.cfg.Idle.Touch(l.Group)
	}
}

// admit adds a session for r and returns it with the session that it replaces, if any. It returns
// nil if r matches an existing session or is outdated.
func (tb *Table) admit(r registration) (ses, old *Session, err error) {
	now := tb.cfg.Now()
	tb.mu.Lock()
	defer tb.mu.Unlock()
	if r.Conn != nil {
		old = tb.byConn[r.Conn]
	} else {
		old = tb.byID[r.key()]
	}
	if err := tb.checkOwner(&r, old); err != nil {
		return nil, nil, err
	}
	registered, ok := tb.registeredAt(&r, now)
	if !ok {
		return nil, nil, nil
	}
	l := tb.expired[r.Conn]
	if r.expired != nil && l != r.expired { // a concurrent request revived or removed it
		if old == nil {
			return nil, nil, core.ErrNotRegistered
		}
		return nil, nil, nil
	}
	if old != nil {
		switch {
		case old.matches(&r):
			old.renew(&r, now)
			return nil, nil, nil
		case r.fromPeer && !r.registered.After(old.registered): // the latest registration wins
			return nil, nil, nil
		case r.Conn == nil && !r.fromPeer:
			return nil, nil, core.ErrRegisteredDifferently.WithHint("consumer %q is in group %q with topics %.500s. Your consumer ids must be unique across groups: "+
				"choose another id, or send goodbye for this one first", r.ID, old.Group.Name, strings.Join(old.Topics, ", "))
		}
	}
	if err := tb.reserve(&r, old != nil); err != nil {
		return nil, nil, err
	}
	g := tb.groups[r.Group]
	if g == nil {
		g = newGroup(tb, r.Group)
		tb.groups[r.Group] = g
	}
	ses = &Session{
		ID: r.ID, Owner: r.owner, Group: g, Conn: r.Conn, client: r.Client, Topics: slices.Clone(r.Topics), Policy: r.Policy, registered: registered,
		liveness: liveness{timeout: r.IdleTimeout}, Woken: make(chan struct{}, 1),
	}
	ses.Explicit.Store(r.Explicit)
	ses.Attachment = tb.cfg.Attach(ses)
	prefix := tb.newPollIDPrefix()
	g.Lock()
	begun := g.add(ses, prefix)
	tb.notifier.unbound.Add(int64(begun))
	tb.reconnect(ses)
	if r.fromPeer {
		ses.epoch = r.epoch
		ses.LacksLast.Store(!r.renewed)
		ses.liveness.seenElsewhere(r.seen)
	} else {
		ses.liveness.record(now, true, 0)
	}
	if r.expired != nil {
		ses.resume(r.expired)
	}
	g.Unlock()
	if l != nil {
		tb.dropExpired(l)
		if l.cancelOnClose != nil {
			l.cancelOnClose()
		}
	}
	if r.Conn != nil {
		tb.byConn[r.Conn] = ses
	} else {
		tb.byID[ses.Key()] = ses
	}
	return ses, old, nil
}

// matches reports whether r repeats the registration of ses.
func (ses *Session) matches(r *registration) bool {
	isSameConsumer := ses.ID == r.ID && ses.Owner == r.owner && ses.client == r.Client
	return isSameConsumer && ses.Group.Name == r.Group && slices.Equal(ses.Topics, r.Topics)
}

// renew applies a registration that matches ses. The caller holds Table.mu.
func (ses *Session) renew(r *registration, now time.Time) {
	if r.Explicit {
		ses.requireExplicitAcks()
	}
	if r.fromPeer {
		ses.merge(r)
		ses.ObserveEpoch(r.epoch)
		if r.renewed {
			ses.MarkStale()
			ses.markReregistered()
		}
		return
	}
	ses.Touch(now)
	ses.markReregistered()
	ses.LacksLast.Store(false)
	ses.liveness.setTimeout(r.IdleTimeout)
}

// Remove ends a session and releases its unacknowledged records for redelivery.
func (tb *Table) Remove(ses *Session, why string) {
	tb.mu.Lock()
	gone, off := tb.detach(ses)
	tb.mu.Unlock()
	tb.afterDetach(ses, why, gone, off)
}

// afterDetach completes detach. The caller holds no lock.
func (tb *Table) afterDetach(ses *Session, why string, gone bool, off func()) {
	if off != nil {
		off()
	}
	ses.Attachment.Cancel()
	if !gone {
		tb.cfg.Logger.Debug().Str("group", ses.Group.Name).Str("consumer", ses.ID).Str("reason", why).Msg("consumer left")
	}
}

// detach removes ses from the tables and its group. gone reports that it was already closed; off
// cancels its connection's close callback. The caller holds mu.
func (tb *Table) detach(ses *Session) (gone bool, off func()) {
	g := ses.Group
	if ses.Conn == nil {
		if tb.byID[ses.Key()] == ses {
			delete(tb.byID, ses.Key())
		}
	} else if tb.byConn[ses.Conn] == ses {
		delete(tb.byConn, ses.Conn)
	}
	g.Lock()
	defer g.Unlock()
	gone = ses.Closed
	if !gone {
		tb.end(ses)
		tb.unsubscribe(ses)
	}
	tb.dropEmpty(g)
	return gone, ses.cancelOnClose
}

// dropEmpty forgets a group without members. The caller holds Table.mu and the group's lock.
func (tb *Table) dropEmpty(g *Group) {
	if len(g.Members) == 0 && tb.groups[g.Name] == g {
		delete(tb.groups, g.Name)
		tb.cfg.Idle.Touch(g.Name)
	}
}

// unknownConsumer explains why no session matches a request with the given consumer id.
func unknownConsumer(id string) error {
	if id == "" {
		return core.ErrNotRegistered.WithHint("the request has no consumerId; %s, and pass consumerId in every request. "+
			"On PolarStreams' consumer port, a JSON registration is valid only on its own connection", core.RegisterUsage)
	}
	return core.ErrNotRegistered.WithHint("consumer %.255q left, timed out or never registered by id; %s. "+
		"On PolarStreams' consumer port, a JSON registration is valid only on its own connection, without consumerId", id, core.RegisterUsage)
}
