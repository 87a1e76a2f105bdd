package consuming

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// expireIdle lets those go that have sent no request for too long.
func (ms *membership) expireIdle() {
	now := ms.cfg.Now()
	var idle []*session
	ms.mu.RLock()
	for _, ses := range ms.byID {
		if ses.liveness.isIdle(now, ms.cfg.IdleTimeout) {
			idle = append(idle, ses)
		}
	}
	for _, ses := range ms.byConn {
		if ses.liveness.isIdle(now, ms.cfg.IdleTimeout) {
			idle = append(idle, ses)
		}
	}
	ms.mu.RUnlock()
	for _, ses := range idle {
		ms.expireSession(ses, now)
	}
	ms.expireDisconnected(now)
	ms.expireTombstones()
}

// expireSession lets ses go if it was idle for too long at now, and keeps the registration of a connection.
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
	ms.probes.sessionFailed(ses)
	gone, off := ms.detach(ses)
	ms.mu.Unlock()
	ms.afterDetach(ses, "idle", gone, off)
	if l != nil {
		ms.forgetOnClose(l)
	}
}

// expiredSession is the registration of a connection whose consumer left because it was idle. Clients that register for a
// connection when they open it, and never again, are served on when they are back: the next poll or commit over the
// connection registers it as before. Meanwhile its partitions belong to others.
type expiredSession struct {
	registration
	hadUnacked    bool            // it had records open, which were given back
	fresh         map[string]bool // topics that did not exist yet
	cancelOnClose func()          // under membership.mu: takes the callback of the connection back
}

// snapshotSession is what is kept of ses, which is about to leave. The caller holds group.mu.
func snapshotSession(ses *session) *expiredSession {
	l := &expiredSession{
		registration: registration{JoinRequest: core.JoinRequest{ID: ses.id, Group: ses.group.name, Topics: ses.topics, Policy: ses.policy, Conn: ses.conn, Client: ses.client}},
		hadUnacked:   len(ses.responses()) > 0 || ses.lost,
	}
	for _, sub := range ses.subs {
		if !sub.bound && sub.fresh {
			if l.fresh == nil {
				l.fresh = map[string]bool{}
			}
			l.fresh[sub.name] = true
		}
	}
	return l
}

// resume makes ses, which was added just now, go on where l left. The caller holds group.mu.
func (ses *session) resume(l *expiredSession) {
	ses.lost = l.hadUnacked
	for _, sub := range ses.subs {
		if l.fresh[sub.name] && !sub.bound {
			sub.fresh = true
		}
	}
}

// keepExpired remembers l until its connection closes or registers, if there is room. The caller holds membership.mu and then calls
// watch without it.
func (ms *membership) keepExpired(l *expiredSession) {
	if len(ms.expired) < ms.cfg.MaxConsumers {
		ms.expired[l.Conn] = l
	}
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

// forgetExpired forgets l, or whatever is kept of conn if l is nil. It tells whether there was something.
func (ms *membership) forgetExpired(conn core.Conn, l *expiredSession) bool {
	ms.mu.Lock()
	known := ms.expired[conn]
	if known == nil || l != nil && known != l {
		ms.mu.Unlock()
		return false
	}
	delete(ms.expired, conn)
	off := known.cancelOnClose
	ms.mu.Unlock()
	if off != nil {
		off()
	}
	return true
}

// revive registers conn again if its consumer has lapsed, else it returns ErrNotRegistered.
func (ms *membership) revive(ctx context.Context, conn core.Conn, register func(context.Context, registration) (bool, error)) error {
	ms.mu.RLock()
	l, live := ms.expired[conn], ms.byConn[conn] != nil
	ms.mu.RUnlock()
	if live { // since the caller looked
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
