package consuming

import (
	"slices"
	"time"
)

// A client may reconnect right after a restart or a network failure. When a connection closes, its
// unacknowledged records are released, but the member keeps its partitions for Config.RejoinGrace.
// Registering the same id in that time causes no rebalance. A goodbye rebalances at once. Consumers
// that register by id do not depend on a connection and need no grace period.

// disconnect ends a session whose connection closed, and starts its grace period if there is one.
func (ms *membership) disconnect(ses *session) {
	ses.fail()
	ms.mu.Lock()
	if ms.cfg.RejoinGrace <= 0 || !ms.pools.disconnected.Allows(ses.owner, 1) {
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
		ms.end(ses)
		ms.pools.disconnected.Charge(ses.owner, 1)
		ses.member.disconnected = append(ses.member.disconnected, ses)
		ms.disconnected[ses] = ms.cfg.Now().Add(ms.cfg.RejoinGrace)
	}
	g.mu.Unlock()
	ms.mu.Unlock()
	if !gone {
		ms.log.Debug().Str("group", g.name).Str("consumer", ses.id).Msg("connection closed; holding the consumer's partitions for the rejoin grace period")
	}
}

// reconnect drops the disconnected sessions of a member that has registered again. The caller holds
// membership.mu and group.mu.
func (ms *membership) reconnect(ses *session) {
	for _, old := range slices.Clone(ses.member.disconnected) {
		ms.withdraw(old)
	}
}

// withdraw removes a disconnected session from its group. The caller holds membership.mu and
// group.mu.
func (ms *membership) withdraw(ses *session) {
	delete(ms.disconnected, ses)
	ms.pools.disconnected.Release(ses.owner, 1)
	m := ses.member
	m.disconnected = slices.DeleteFunc(m.disconnected, func(o *session) bool { return o == ses })
	ms.unsubscribe(ses)
}

// expireDisconnected removes the sessions whose grace period has ended.
func (ms *membership) expireDisconnected(now time.Time) {
	ms.evict(func(_ *session, until time.Time) bool { return !now.Before(until) })
}

// evictDisconnected removes a group's disconnected sessions without waiting for the grace period.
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
		ms.afterDetach(ses, "rejoin grace period expired", false, nil)
	}
}
