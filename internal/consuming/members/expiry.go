package members

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// ExpireIdle removes idle sessions, and expired disconnections and tombstones.
func (tb *Table) ExpireIdle() {
	now := tb.cfg.Now()
	tb.mu.RLock()
	sessions := slices.AppendSeq(slices.Collect(maps.Values(tb.byID)), maps.Values(tb.byConn))
	tb.mu.RUnlock()
	for _, ses := range sessions {
		if ses.liveness.isIdle(now, tb.cfg.IdleTimeout) {
			tb.ExpireSession(ses, now)
		}
	}
	tb.expireDisconnected(now)
	tb.expireTombstones()
}

// ExpireSession removes ses if it is still idle. A connection-bound session can be revived later.
func (tb *Table) ExpireSession(ses *Session, now time.Time) {
	tb.mu.Lock()
	if !ses.liveness.isIdle(now, tb.cfg.IdleTimeout) {
		tb.mu.Unlock()
		return
	}
	var l *expiredSession
	if ses.Conn != nil && tb.byConn[ses.Conn] == ses {
		ses.Group.Lock()
		l = snapshotSession(ses)
		ses.Group.Unlock()
		tb.keepExpired(l)
	}
	ses.Fail()
	gone, off := tb.detach(ses)
	tb.mu.Unlock()
	tb.afterDetach(ses, "idle", gone, off)
	if l != nil {
		tb.forgetOnClose(l)
	}
}

// expiredSession keeps the registration of a connection-bound consumer that timed out. Some clients
// register only when they connect, so the next poll or commit on the connection registers it again.
// Its partitions are reassigned in the meantime.
type expiredSession struct {
	registration
	hadUnacked    bool            // expiry released unacknowledged records
	fresh         map[string]bool // topics that did not exist yet
	cancelOnClose func()          // under Table.mu
}

// snapshotSession captures the state needed to revive ses. The caller holds the group's lock.
func snapshotSession(ses *Session) *expiredSession {
	l := &expiredSession{
		registration: registration{owner: ses.Owner, JoinRequest: core.JoinRequest{ID: ses.ID, Group: ses.Group.Name, Topics: ses.Topics, Policy: ses.Policy, Conn: ses.Conn, Client: ses.client}},
		hadUnacked:   len(ses.Deliveries.Responses()) > 0 || ses.Deliveries.Lost,
		fresh:        map[string]bool{},
	}
	for _, sub := range ses.Subs {
		if !sub.Bound && sub.fresh {
			l.fresh[sub.Name] = true
		}
	}
	return l
}

// resume restores the state of l into a new session. The caller holds the group's lock.
func (ses *Session) resume(l *expiredSession) {
	ses.Deliveries.Lost = l.hadUnacked
	for _, sub := range ses.Subs {
		if l.fresh[sub.Name] && !sub.Bound {
			sub.fresh = true
		}
	}
}

// keepExpired stores l, if its principal's share allows, until its connection closes or registers.
// The caller holds Table.mu and calls forgetOnClose after releasing it.
func (tb *Table) keepExpired(l *expiredSession) {
	if tb.expired[l.Conn] != nil || tb.Pools.Expired.Reserve(l.owner, 1) != nil {
		return
	}
	if tb.Pools.Subscriptions.Reserve(l.owner, topicListBytes(l.Topics)) != nil {
		tb.Pools.Expired.Release(l.owner, 1)
		return
	}
	tb.expired[l.Conn] = l
}

// dropExpired removes an entry of tb.expired. The caller holds mu.
func (tb *Table) dropExpired(l *expiredSession) {
	delete(tb.expired, l.Conn)
	tb.Pools.Expired.Release(l.owner, 1)
	tb.Pools.Subscriptions.Release(l.owner, topicListBytes(l.Topics))
}

// forgetOnClose forgets l when its connection closes.
func (tb *Table) forgetOnClose(l *expiredSession) {
	off := l.Conn.OnClose(func() { tb.forgetExpired(l.Conn, l) })
	tb.mu.Lock()
	if tb.expired[l.Conn] == l {
		l.cancelOnClose, off = off, nil
	}
	tb.mu.Unlock()
	if off != nil {
		off()
	}
}

// forgetExpired removes l, or any entry for conn if l is nil, and reports whether it did.
func (tb *Table) forgetExpired(conn core.Conn, l *expiredSession) bool {
	tb.mu.Lock()
	known := tb.expired[conn]
	if known == nil || (l != nil && known != l) {
		tb.mu.Unlock()
		return false
	}
	tb.dropExpired(known)
	off := known.cancelOnClose
	tb.mu.Unlock()
	if off != nil {
		off()
	}
	return true
}

// revive registers the expired consumer of conn again, or returns core.ErrNotRegistered.
func (rg *Registrar) revive(ctx context.Context, conn core.Conn) error {
	tb := rg.table
	tb.mu.RLock()
	l, live := tb.expired[conn], tb.byConn[conn] != nil
	tb.mu.RUnlock()
	if live { // registered concurrently
		return nil
	}
	if l == nil {
		return unknownConsumer("")
	}
	r := l.registration
	r.expired = l
	if _, err := rg.register(ctx, r); err != nil {
		tb.mu.Lock()
		again := tb.byConn[conn] == nil && tb.expired[conn] == nil
		if again {
			tb.keepExpired(l)
		}
		tb.mu.Unlock()
		if again {
			tb.forgetOnClose(l)
		}
		return err
	}
	return nil
}

// ForgetConn ends the registration of an expired consumer, and reports whether conn had one.
func (tb *Table) ForgetConn(conn core.Conn) bool { return tb.forgetExpired(conn, nil) }
