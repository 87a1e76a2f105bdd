package members

import (
	"slices"
	"time"
)

// A client may reconnect right after a restart or a network failure. When a connection closes, its
// unacknowledged records are released, but the member keeps its partitions for Config.RejoinGrace.
// Registering the same id in that time causes no rebalance. A goodbye rebalances at once. Consumers
// that register by id do not depend on a connection and need no grace period.

// disconnect ends a session whose connection closed, and starts its grace period if there is one.
func (tb *Table) disconnect(ses *Session) {
	ses.Fail()
	tb.mu.Lock()
	if tb.cfg.RejoinGrace <= 0 || !tb.Pools.Disconnected.Allows(ses.Owner, 1) {
		gone, off := tb.detach(ses)
		tb.mu.Unlock()
		tb.afterDetach(ses, "connection closed", gone, off)
		return
	}
	if tb.byConn[ses.Conn] == ses {
		delete(tb.byConn, ses.Conn)
	}
	g := ses.Group
	g.Lock()
	gone := ses.Closed
	if !gone {
		tb.end(ses)
		tb.Pools.Disconnected.Charge(ses.Owner, 1)
		ses.member.disconnected = append(ses.member.disconnected, ses)
		tb.disconnected[ses] = tb.cfg.Now().Add(tb.cfg.RejoinGrace)
	}
	g.Unlock()
	tb.mu.Unlock()
	if !gone {
		tb.cfg.Logger.Debug().Str("group", g.Name).Str("consumer", ses.ID).Msg("connection closed; holding the consumer's partitions for the rejoin grace period")
	}
}

// reconnect drops the disconnected sessions of a member that has registered again. The caller holds
// Table.mu and the group's lock.
func (tb *Table) reconnect(ses *Session) {
	for _, old := range slices.Clone(ses.member.disconnected) {
		tb.withdraw(old)
	}
}

// withdraw removes a disconnected session from its group. The caller holds Table.mu and
// the group's lock.
func (tb *Table) withdraw(ses *Session) {
	delete(tb.disconnected, ses)
	tb.Pools.Disconnected.Release(ses.Owner, 1)
	m := ses.member
	m.disconnected = slices.DeleteFunc(m.disconnected, func(o *Session) bool { return o == ses })
	tb.unsubscribe(ses)
}

// expireDisconnected removes the sessions whose grace period has ended.
func (tb *Table) expireDisconnected(now time.Time) {
	tb.evict(func(_ *Session, until time.Time) bool { return !now.Before(until) })
}

// evictDisconnected removes a group's disconnected sessions without waiting for the grace period.
func (tb *Table) evictDisconnected(group string) {
	tb.evict(func(ses *Session, _ time.Time) bool { return ses.Group.Name == group })
}

func (tb *Table) evict(which func(ses *Session, until time.Time) bool) {
	tb.mu.Lock()
	var left []*Session
	for ses, until := range tb.disconnected {
		if !which(ses, until) {
			continue
		}
		g := ses.Group
		g.Lock()
		tb.withdraw(ses)
		tb.dropEmpty(g)
		g.Unlock()
		left = append(left, ses)
	}
	tb.mu.Unlock()
	for _, ses := range left {
		tb.afterDetach(ses, "rejoin grace period expired", false, nil)
	}
}
