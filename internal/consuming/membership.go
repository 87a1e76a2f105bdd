package consuming

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/groupstate"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// membership is the table of groups and sessions on this broker. It does no I/O.
type membership struct {
	*env
	idle   *groupstate.IdleClock
	feeds  *feedIndex
	pools  memberPools
	assign func(topic string, partitions int, members []string) []int32 // replaced in tests

	mu           sync.RWMutex
	groups       map[string]*group // those with members
	byID         map[consumerKey]*session
	byConn       map[core.Conn]*session
	expired      map[core.Conn]*expiredSession // idle connections that rejoin with their next request
	disconnected map[*session]time.Time        // end of the rejoin grace period
	tombstones   map[consumerKey]tombstone
}

// find returns the session for key, or for conn if key has no id.
func (ms *membership) find(key consumerKey, conn core.Conn) (*session, error) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	var ses *session
	if key.ID != "" {
		ses = ms.byID[key]
	} else if conn != nil {
		ses = ms.byConn[conn]
	}
	if ses == nil {
		return nil, core.ErrNotRegistered
	}
	return ses, nil
}

// enter keeps ses from expiring until leave is called. ok is false if it is already closed. For a
// forwarded request, the forwarding broker gossips the activity.
func (ms *membership) enter(ctx context.Context, ses *session) (leave func(), ok bool) {
	g := ses.group
	direct := !fromPeer(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	if ses.closed {
		return nil, false
	}
	ses.liveness.record(ms.cfg.Now(), direct, 1)
	return func() { ses.liveness.record(ms.cfg.Now(), direct, -1) }, true
}

// group returns the group with the given name, or nil if it has no members.
func (ms *membership) group(name string) *group {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	return ms.groups[name]
}

// groupOrEmpty is like group, but returns an empty group instead of nil.
func (ms *membership) groupOrEmpty(name string) *group {
	return orEmpty(ms.group(name))
}

func orEmpty(g *group) *group {
	if g == nil {
		return &group{}
	}
	return g
}

// lockGroup is like groupOrEmpty, and also locks the group. No consumer joins or leaves until unlock
// is called.
func (ms *membership) lockGroup(name string) (g *group, unlock func()) {
	ms.mu.RLock()
	g = orEmpty(ms.groups[name])
	g.mu.Lock()
	return g, func() {
		g.mu.Unlock()
		ms.mu.RUnlock()
	}
}

func (ms *membership) liveGroups() []*group {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	return slices.SortedFunc(maps.Values(ms.groups), func(a, b *group) int { return strings.Compare(a.name, b.name) })
}

func (ms *membership) subscriptions() []*subscription {
	var all []*subscription
	for _, g := range ms.liveGroups() {
		g.mu.Lock()
		all = append(all, g.sortedSubs()...)
		g.mu.Unlock()
	}
	return all
}

// sessionsByID returns the sessions that are not bound to a connection, in no particular order.
func (ms *membership) sessionsByID() []*session {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	return slices.Collect(maps.Values(ms.byID))
}

// counts returns the number of live groups and sessions.
func (ms *membership) counts() (groups, sessions int) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	return len(ms.groups), len(ms.byID) + len(ms.byConn)
}

// TouchGroups marks all groups that have members as active.
func (ms *membership) TouchGroups() {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	for name := range ms.groups {
		ms.idle.Touch(name)
	}
	for _, l := range ms.expired { // the next poll on the connection rejoins the group
		ms.idle.Touch(l.Group)
	}
}

// admit adds a session for r and returns it with the session that it replaces, if any. It returns
// nil if r matches an existing session or is outdated.
func (ms *membership) admit(r registration) (ses, old *session, err error) {
	now := ms.cfg.Now()
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if r.Conn != nil {
		old = ms.byConn[r.Conn]
	} else {
		old = ms.byID[r.key()]
	}
	if err := ms.checkOwner(&r, old); err != nil {
		return nil, nil, err
	}
	registered, ok := ms.registeredAt(&r, now)
	if !ok {
		return nil, nil, nil
	}
	l := ms.expired[r.Conn]
	if r.expired != nil && l != r.expired { // a concurrent request revived or removed it
		if old == nil {
			return nil, nil, core.ErrNotRegistered
		}
		return nil, nil, nil
	}
	if old != nil {
		alike := old.id == r.ID && old.owner == r.owner && old.client == r.Client && old.group.name == r.Group && slices.Equal(old.topics, r.Topics)
		if alike && r.Explicit {
			old.requireExplicitAcks()
		}
		switch {
		case alike && r.fromPeer:
			old.merge(&r)
			old.observeEpoch(r.epoch)
			if r.renewed {
				old.markStale()
				old.markReregistered()
			}
			return nil, nil, nil
		case alike:
			old.liveness.record(now, true, 0)
			old.markReregistered()
			old.lacksLast.Store(false)
			old.liveness.setTimeout(r.IdleTimeout)
			return nil, nil, nil
		case r.fromPeer && !r.registered.After(old.registered): // the latest registration wins
			return nil, nil, nil
		case r.Conn == nil && !r.fromPeer:
			return nil, nil, core.ErrRegisteredDifferently.WithHint("consumer %q is in group %q with topics %.500s. Your consumer ids must be unique across groups: "+
				"choose another id, or send goodbye for this one first", r.ID, old.group.name, strings.Join(old.topics, ", "))
		}
	}
	if err := ms.reserve(&r, old != nil); err != nil {
		return nil, nil, err
	}
	g := ms.groups[r.Group]
	if g == nil {
		g = newGroup(ms, r.Group)
		ms.groups[r.Group] = g
	}
	ses = &session{
		id: r.ID, owner: r.owner, group: g, conn: r.Conn, client: r.Client, topics: slices.Clone(r.Topics), policy: r.Policy, registered: registered,
		liveness:  liveness{timeout: r.IdleTimeout},
		routing:   routing{polledPeers: map[topology.Ordinal]struct{}{}},
		pollState: pollState{gate: make(chan struct{}, 1), wake: make(chan struct{}, 1), sequences: map[topology.Ordinal]int64{}},
		parked:    parkedPolls{byPeer: map[topology.Ordinal]*parkedPoll{}, reports: map[topology.Ordinal]*time.Timer{}},
	}
	ses.explicit.Store(r.Explicit)
	prefix := ms.newPollIDPrefix()
	g.mu.Lock()
	begun := g.add(ses, prefix)
	ms.feeds.unbound.Add(int64(begun))
	ms.reconnect(ses)
	if r.fromPeer {
		ses.epoch = r.epoch
		ses.lacksLast.Store(!r.renewed)
		ses.liveness.seenElsewhere(r.seen)
	} else {
		ses.liveness.record(now, true, 0)
	}
	if r.expired != nil {
		ses.resume(r.expired)
	}
	g.mu.Unlock()
	if l != nil {
		ms.dropExpired(l)
		if l.cancelOnClose != nil {
			l.cancelOnClose()
		}
	}
	if r.Conn != nil {
		ms.byConn[r.Conn] = ses
	} else {
		ms.byID[ses.key()] = ses
	}
	return ses, old, nil
}

// newPollIDPrefix returns a random prefix for a session's poll ids. It starts with the broker's
// ordinal, so that any broker can route an ack.
func (ms *membership) newPollIDPrefix() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%d.%x", ms.cfg.Cluster.Self, b)
}

// remove ends a session and releases its unacknowledged records for redelivery.
func (ms *membership) remove(ses *session, why string) {
	ms.mu.Lock()
	gone, off := ms.detach(ses)
	ms.mu.Unlock()
	ms.afterDetach(ses, why, gone, off)
}

// afterDetach completes detach. The caller holds no lock.
func (ms *membership) afterDetach(ses *session, why string, gone bool, off func()) {
	if off != nil {
		off()
	}
	ses.parked.cancelAll()
	if !gone {
		ms.log.Debug().Str("group", ses.group.name).Str("consumer", ses.id).Str("reason", why).Msg("consumer left")
	}
}

// detach removes ses from the tables and its group. gone reports that it was already closed; off
// cancels its connection's close callback. The caller holds mu.
func (ms *membership) detach(ses *session) (gone bool, off func()) {
	g := ses.group
	if ses.conn == nil {
		if ms.byID[ses.key()] == ses {
			delete(ms.byID, ses.key())
		}
	} else if ms.byConn[ses.conn] == ses {
		delete(ms.byConn, ses.conn)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if gone = ses.closed; !gone {
		ms.end(ses)
		ms.unsubscribe(ses)
	}
	ms.dropEmpty(g)
	return gone, ses.cancelOnClose
}

// dropEmpty forgets a group without members. The caller holds membership.mu and group.mu.
func (ms *membership) dropEmpty(g *group) {
	if len(g.members) == 0 && ms.groups[g.name] == g {
		delete(ms.groups, g.name)
		ms.idle.Touch(g.name)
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
