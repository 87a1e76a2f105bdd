package consuming

import (
	"slices"
	"time"
)

// A connection that closes may be back at once: a client that was restarted, a network that broke. For Config.RejoinGrace
// its member stays in the group with its partitions, which nobody is given meanwhile; what it had open is given back. When
// a consumer of that id registers again, over whatever, nothing has moved. A goodbye moves the partitions at once.
//
// A consumer that names its id in each request needs none of this: it is a member until it says goodbye or is idle.

// disconnect lets ses go whose connection has closed, now or after the grace.
func (ms *membership) disconnect(ses *session) {
	ms.probes.sessionFailed(ses)
	ms.mu.Lock()
	if ms.cfg.RejoinGrace <= 0 || len(ms.disconnected) >= ms.cfg.MaxConsumers {
		gone, off := ms.detach(ses)
		ms.mu.Unlock()
		ms.afterDetach(ses, "connection closed", gone, off)
		return
	}
	if ms.byConn[ses.conn] == ses {
		delete(ms.byConn, ses.conn)
	}
	g := ses.group
	g.mu.Lock()
	gone := ses.closed
	if !gone {
		g.end(ses)
		ses.member.disconnected = append(ses.member.disconnected, ses)
		ms.disconnected[ses] = ms.cfg.Now().Add(ms.cfg.RejoinGrace)
	}
	g.mu.Unlock()
	ms.mu.Unlock()
	if !gone {
		ms.log.Debug().Str("group", g.name).Str("consumer", ses.id).Msg("connection closed: the partitions of the consumer wait for it")
	}
}

// reconnect ends what is away of the member of ses, which has registered. The caller holds membership.mu and group.mu.
func (ms *membership) reconnect(ses *session) {
	for _, old := range slices.Clone(ses.member.disconnected) {
		ms.withdraw(old)
	}
}

// withdraw takes a session that is away out of its group. The caller holds membership.mu and group.mu.
func (ms *membership) withdraw(ses *session) {
	delete(ms.disconnected, ses)
	m := ses.member
	m.disconnected = slices.DeleteFunc(m.disconnected, func(o *session) bool { return o == ses })
	for _, sub := range ses.group.withdraw(ses) {
		ms.feeds.detach(sub)
	}
}

// expireDisconnected hands the partitions of those around that did not come back by now.
func (ms *membership) expireDisconnected(now time.Time) {
	ms.evict(func(_ *session, until time.Time) bool { return !now.Before(until) })
}

// evictDisconnected is expireDisconnected for a group whose members are all away, whenever that ends.
func (ms *membership) evictDisconnected(group string) {
	ms.evict(func(ses *session, _ time.Time) bool { return ses.group.name == group })
}

func (ms *membership) evict(which func(ses *session, until time.Time) bool) {
	ms.mu.Lock()
	var left []*session
	for ses, until := range ms.disconnected {
		if !which(ses, until) {
			continue
		}
		g := ses.group
		g.mu.Lock()
		ms.withdraw(ses)
		ms.dropEmpty(g)
		g.mu.Unlock()
		left = append(left, ses)
	}
	ms.mu.Unlock()
	for _, ses := range left {
		ms.afterDetach(ses, "connection closed, and not back in time", false, nil)
	}
}
