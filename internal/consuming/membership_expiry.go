package consuming

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// expireIdle removes idle sessions, and expired disconnections and tombstones.
func (ms *membership) expireIdle() {
	now := ms.cfg.Now()
	ms.mu.RLock()
	sessions := slices.AppendSeq(slices.Collect(maps.Values(ms.byID)), maps.Values(ms.byConn))
	ms.mu.RUnlock()
	for _, ses := range sessions {
		if ses.liveness.isIdle(now, ms.cfg.IdleTimeout) {
			ms.expireSession(ses, now)
		}
	}
	ms.expireDisconnected(now)
	ms.expireTombstones()
}

// expireSession removes ses if it is still idle. A connection-bound session can be revived later.
func (ms *membership) expireSession(ses *session, now time.Time) {
	ms.mu.Lock()
	if !ses.liveness.isIdle(now, ms.cfg.IdleTimeout) {
		ms.mu.Unlock()
		return
	}
	var l *expiredSession
	if ses.conn != nil && ms.byConn[ses.conn] == ses {
		ses.group.mu.Lock()
		l = snapshotSession(ses)
		ses.group.mu.Unlock()
		ms.keepExpired(l)
	}
	ses.fail()
	gone, off := ms.detach(ses)
	ms.mu.Unlock()
	ms.afterDetach(ses, "idle", gone, off)
	if l != nil {
		ms.forgetOnClose(l)
	}
}

// expiredSession keeps the registration of a connection-bound consumer that timed out. Some clients
// register only when they connect, so the next poll or commit on the connection registers it again.
// Its partitions are reassigned in the meantime.
type expiredSession struct {
	registration
	hadUnacked    bool            // expiry released unacknowledged records
	fresh         map[string]bool // topics that did not exist yet
	cancelOnClose func()          // under membership.mu
}

// snapshotSession captures the state needed to revive ses. The caller holds group.mu.
func snapshotSession(ses *session) *expiredSession {
	l := &expiredSession{
		registration: registration{owner: ses.owner, JoinRequest: core.JoinRequest{ID: ses.id, Group: ses.group.name, Topics: ses.topics, Policy: ses.policy, Conn: ses.conn, Client: ses.client}},
		hadUnacked:   len(ses.deliveries.Responses()) > 0 || ses.deliveries.Lost,
		fresh:        map[string]bool{},
	}
	for _, sub := range ses.subs {
		if !sub.bound && sub.fresh {
			l.fresh[sub.name] = true
		}
	}
	return l
}

// resume restores the state of l into a new session. The caller holds group.mu.
func (ses *session) resume(l *expiredSession) {
	ses.deliveries.Lost = l.hadUnacked
	for _, sub := range ses.subs {
		if l.fresh[sub.name] && !sub.bound {
			sub.fresh = true
		}
	}
}

// keepExpired stores l, if its principal's share allows, until its connection closes or registers.
// The caller holds membership.mu and calls forgetOnClose after releasing it.
func (ms *membership) keepExpired(l *expiredSession) {
	if ms.expired[l.Conn] != nil || ms.pools.expired.Reserve(l.owner, 1) != nil {
		return
	}
	if ms.pools.subscriptions.Reserve(l.owner, topicListBytes(l.Topics)) != nil {
		ms.pools.expired.Release(l.owner, 1)
		return
	}
	ms.expired[l.Conn] = l
}

// dropExpired removes an entry of ms.expired. The caller holds mu.
func (ms *membership) dropExpired(l *expiredSession) {
	delete(ms.expired, l.Conn)
	ms.pools.expired.Release(l.owner, 1)
	ms.pools.subscriptions.Release(l.owner, topicListBytes(l.Topics))
}

// forgetOnClose forgets l when its connection closes.
func (ms *membership) forgetOnClose(l *expiredSession) {
	off := l.Conn.OnClose(func() { ms.forgetExpired(l.Conn, l) })
	ms.mu.Lock()
	if ms.expired[l.Conn] == l {
		l.cancelOnClose, off = off, nil
	}
	ms.mu.Unlock()
	if off != nil {
		off()
	}
}

// forgetExpired removes l, or any entry for conn if l is nil, and reports whether it did.
func (ms *membership) forgetExpired(conn core.Conn, l *expiredSession) bool {
	ms.mu.Lock()
	known := ms.expired[conn]
	if known == nil || l != nil && known != l {
		ms.mu.Unlock()
		return false
	}
	ms.dropExpired(known)
	off := known.cancelOnClose
	ms.mu.Unlock()
	if off != nil {
		off()
	}
	return true
}

// revive registers the expired consumer of conn again, or returns core.ErrNotRegistered.
func (ms *membership) revive(ctx context.Context, conn core.Conn, register func(context.Context, registration) (bool, error)) error {
	ms.mu.RLock()
	l, live := ms.expired[conn], ms.byConn[conn] != nil
	ms.mu.RUnlock()
	if live { // registered concurrently
		return nil
	}
	if l == nil {
		return unknownConsumer("")
	}
	r := l.registration
	r.expired = l
	if _, err := register(ctx, r); err != nil {
		ms.mu.Lock()
		again := ms.byConn[conn] == nil && ms.expired[conn] == nil
		if again {
			ms.keepExpired(l)
		}
		ms.mu.Unlock()
		if again {
			ms.forgetOnClose(l)
		}
		return err
	}
	return nil
}
