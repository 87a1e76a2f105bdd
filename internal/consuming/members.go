package consuming

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// registration is what a consumer asks for.
type registration struct {
	core.JoinRequest
	lapsed *lapsed // not nil when the broker registers it again by itself

	// What another broker tells of a member.
	told       bool
	anew       bool      // it has just registered there, so it may have begun anew
	registered time.Time // its first registration
	life       int64     // names its last one, see session.hears
	seen       time.Time // its last request that any broker knows of
	alive      time.Time // its last request to the broker that tells; zero when there was none
}

// register makes a consumer a member of its group and returns once it is known where the group begins on each topic
// that exists. known tells that it was registered alike before; then nothing changes.
func (s *Service) register(ctx context.Context, r registration) (known bool, err error) {
	if err := r.Validate(s.cfg.MaxTopics); err != nil {
		return false, err
	}
	if r.Explicit && !r.told { // a Level1 broker would drop the mode and commit implicitly
		if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level2, "ackMode=explicit"); err != nil {
			return false, err
		}
	}
	ses, old, err := s.admit(r)
	if err != nil {
		return false, err
	}
	if ses == nil {
		if r.Conn != nil || r.told {
			return true, nil
		}
		return true, s.announce(ctx, r.ID)
	}
	if old != nil {
		s.leave(old, "replaced")
	}
	if r.Conn != nil {
		cancel := r.Conn.OnClose(func() { s.depart(ses) })
		ses.group.mu.Lock()
		ses.offClose = cancel
		ses.group.mu.Unlock()
	}
	if err := s.bindEach(ctx, ses.subs); err != nil {
		s.leave(ses, "not registered")
		return false, err
	}
	if r.Conn == nil && !r.told {
		if err := s.announce(ctx, r.ID); err != nil {
			s.leave(ses, "not registered")
			return false, err
		}
	}
	s.log.Debug().Str("group", r.Group).Str("consumer", r.ID).Strs("topics", r.Topics).Bool("told", r.told).Msg("consumer registered")
	return false, nil
}

// announce has a member that names its id in each request, and has registered here, begin anew: at the other brokers, and then here. Until most
// of them know of it nobody is told that there is a later registration: the consumer may have given it up, and have registered elsewhere.
func (s *Service) announce(ctx context.Context, id string) error {
	ses, err := s.find(id, nil)
	if err != nil {
		return nil // it has left since
	}
	info := s.infoOf(ses)
	info.Anew, info.Life = true, max(info.Life+1, s.cfg.Now().UnixMilli())
	if err := s.tellAnew(ctx, &info); err != nil {
		return err
	}
	ses.hears(info.Life)
	return nil
}

// beginAnew has polls and commits that name no answer leave out what is open at ses: a process that was killed and started
// again registers, and does not know what the one before had been given. The caller holds no lock of the group.
func (ses *session) beginAnew() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	for _, a := range ses.answersOpen() {
		a.stale = true
	}
	if ses.handed != nil {
		ses.handed.stale = true
	}
	ses.soleEntry.Store(false)
	ses.polled = time.Time{} // it may ask another broker now
}

// hears has ses begin anew if a registration is later than those that are known here. A broker that could not be told of it learns of it with the
// next request of another one, before that commits what the process before had been given.
func (ses *session) hears(life int64) {
	ses.group.mu.Lock()
	later := life > ses.life
	ses.life = max(ses.life, life)
	ses.group.mu.Unlock()
	if later {
		ses.beginAnew()
	}
}

func (ses *session) lastLife() int64 {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.life
}

// tellAnew tells the other brokers of a registration, as the consumer may ask any of them next. The error is topology.ErrUnavailable when fewer than
// most know of it after HoldTimeout: the others would take what the process before was given for dealt with.
func (s *Service) tellAnew(ctx context.Context, info *memberInfo) error {
	return s.hold(ctx, func() error {
		if !s.areMost(s.tellLive(ctx, info)) {
			return fmt.Errorf("%w: this broker does not reach most of the others, so they would not know of the registration; try another one", topology.ErrUnavailable)
		}
		return nil
	})
}

// tellLive tells the brokers that are up of a registration, and again those that do not answer. It returns those that know of it.
func (s *Service) tellLive(ctx context.Context, info *memberInfo) (told []topology.Ordinal) {
	for range tellTries {
		missed := false
		call, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.TellTimeout)
		s.each(call, s.cfg.Cluster.Gossiper.SendConsumerRegister, info, func(peer topology.Ordinal, _ []byte, err error) {
			if err == nil {
				told = append(told, peer)
			}
			missed = missed || err != nil
		})
		cancel()
		if !missed || ctx.Err() != nil { // nobody waits for it any more
			break
		}
	}
	return told
}

// areMost tells whether these brokers and this one are most of those that are a replica of something.
func (s *Service) areMost(others []topology.Ordinal) bool {
	all := s.cfg.Cluster.Leaders.Replicas()
	n := 0
	for _, o := range all {
		if o == s.cfg.Cluster.Self || slices.Contains(others, o) {
			n++
		}
	}
	return 2*n > len(all) || len(all) == 0
}

// tellTries is how often a broker that counts as up is told of a registration. By then it counts as down, or is cut off from this one only: see Service.settlePeers.
const tellTries = 3

// admit puts a session of r into the maps, unless there is one alike: then it returns nil. old is the session that it
// takes the place of.
func (s *Service) admit(r registration) (ses, old *session, err error) {
	now := s.cfg.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Conn != nil {
		old = s.conns[r.Conn]
	} else {
		old = s.stateless[r.ID]
	}
	registered, ok := s.registeredAt(&r, now)
	if !ok {
		return nil, nil, nil
	}
	l := s.lapsed[r.Conn]
	if r.lapsed != nil && l != r.lapsed { // somebody else was faster
		if old == nil {
			return nil, nil, core.ErrNotRegistered
		}
		return nil, nil, nil
	}
	if old != nil {
		alike := old.id == r.ID && old.client == r.Client && old.group.name == r.Group && slices.Equal(old.topics, r.Topics)
		if alike && r.Explicit {
			old.requireExplicitAcks()
		}
		switch {
		case alike && r.told:
			old.merge(&r)
			old.hears(r.life)
			if r.anew {
				old.beginAnew()
				old.registeredAgain()
			}
			return nil, nil, nil
		case alike && !r.Explicit && old.explicit.Load():
			return nil, nil, core.ErrRegisteredDifferently.WithHint("consumer %q uses ackMode=explicit: pass that again, or send goodbye first to change the mode", r.ID)
		case alike:
			old.touch(now)
			old.registeredAgain()
			old.setIdle(r.IdleTimeout)
			return nil, nil, nil
		case r.told && !r.registered.After(old.registered): // the last one counts, wherever it came to
			return nil, nil, nil
		case r.Conn == nil && !r.told:
			return nil, nil, core.ErrRegisteredDifferently.WithHint("consumer %q is in group %q with topics %.500s. Consumer ids are unique across all groups: "+
				"choose another id, or send goodbye for this one first", r.ID, old.group.name, strings.Join(old.topics, ", "))
		}
	} else if len(s.stateless)+len(s.conns) >= s.cfg.MaxConsumers {
		return nil, nil, consumerLimitError(s.cfg.MaxConsumers)
	}
	g := s.groups[r.Group]
	if g == nil {
		g = newGroup(r.Group)
		s.groups[r.Group] = g
	}
	ses = &session{
		id: r.ID, group: g, conn: r.Conn, client: r.Client, topics: slices.Clone(r.Topics), policy: r.Policy, registered: registered, idle: r.IdleTimeout,
		nonce: s.newNonce(), gate: make(chan struct{}, 1), wake: make(chan struct{}, 1),
	}
	ses.explicit.Store(r.Explicit)
	g.mu.Lock()
	s.unbound.Add(int64(g.add(ses, now)))
	s.back(ses)
	if ses.direct = now; r.told {
		ses.lastSeen, ses.direct, ses.life = r.seen, time.Time{}, r.life
	}
	if r.lapsed != nil {
		ses.resume(r.lapsed)
	}
	g.mu.Unlock()
	if l != nil {
		delete(s.lapsed, r.Conn)
		if l.off != nil {
			l.off()
		}
	}
	if r.Conn != nil {
		s.conns[r.Conn] = ses
	} else {
		s.stateless[r.ID] = ses
	}
	return ses, old, nil
}

// newNonce is what the poll ids of a session begin with. It names the broker first, so that any other one
// knows who gave an answer.
func (s *Service) newNonce() string {
	var b [6]byte
	_, _ = rand.Read(b[:]) // never fails
	return fmt.Sprintf("%d.%x", s.cfg.Cluster.Self, b)
}

// leave ends a session, whyever. What it has open is delivered to another member, or to this one when it is back.
func (s *Service) leave(ses *session, why string) {
	s.mu.Lock()
	gone, off := s.detach(ses)
	s.mu.Unlock()
	s.left(ses, why, gone, off)
}

// left does what follows detach, without a lock.
func (s *Service) left(ses *session, why string, gone bool, off func()) {
	if off != nil {
		off()
	}
	ses.standing.end()
	if !gone {
		s.log.Debug().Str("group", ses.group.name).Str("consumer", ses.id).Str("reason", why).Msg("consumer left")
	}
}

// detach takes ses out of the maps and out of its group. gone tells that it was before; off takes back the callback of
// its connection. The caller holds mu.
func (s *Service) detach(ses *session) (gone bool, off func()) {
	g := ses.group
	if ses.conn == nil {
		if s.stateless[ses.id] == ses {
			delete(s.stateless, ses.id)
		}
	} else if s.conns[ses.conn] == ses {
		delete(s.conns, ses.conn)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	gone = ses.gone
	for _, sub := range g.remove(ses) {
		s.ended(sub)
	}
	s.dropEmpty(g)
	return gone, ses.offClose
}

// find is the session that a request speaks for: that of the consumer id, if it names one, else that of its connection.
func (s *Service) find(id string, conn core.Conn) (*session, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var ses *session
	if id != "" {
		ses = s.stateless[id]
	} else if conn != nil {
		ses = s.conns[conn]
	}
	if ses == nil {
		return nil, core.ErrNotRegistered
	}
	return ses, nil
}

// expire lets those go that have sent no request for too long.
func (s *Service) expire() {
	now := s.cfg.Now()
	var idle []*session
	s.mu.RLock()
	for _, ses := range s.stateless {
		if ses.isIdle(now, s.cfg.IdleTimeout) {
			idle = append(idle, ses)
		}
	}
	for _, ses := range s.conns {
		if ses.isIdle(now, s.cfg.IdleTimeout) {
			idle = append(idle, ses)
		}
	}
	s.mu.RUnlock()
	for _, ses := range idle {
		s.lapse(ses, now)
	}
	s.expireAway(now)
	s.forgetTombs()
}

// lapse lets ses go if it was idle for too long at now, and keeps the registration of a connection.
func (s *Service) lapse(ses *session, now time.Time) {
	s.mu.Lock()
	if !ses.isIdle(now, s.cfg.IdleTimeout) {
		s.mu.Unlock()
		return
	}
	var l *lapsed
	if ses.conn != nil && s.conns[ses.conn] == ses {
		ses.group.mu.Lock()
		l = lapseOf(ses)
		ses.group.mu.Unlock()
		s.keep(l)
	}
	s.sessionFailed(ses)
	gone, off := s.detach(ses)
	s.mu.Unlock()
	s.left(ses, "idle", gone, off)
	if l != nil {
		s.watch(l)
	}
}

// isIdle tells whether ses has sent no request for as long as it may, which is at most that.
func (ses *session) isIdle(now time.Time, most time.Duration) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return ses.inFlight == 0 && ses.lastSeen.Before(now.Add(-shorter(ses.idle, most)))
}

// shorter is idle, unless that is 0 or more than most.
func shorter(idle, most time.Duration) time.Duration {
	if idle == 0 {
		return most
	}
	return min(idle, most)
}

// setIdle takes over what the last registration says.
func (ses *session) setIdle(idle time.Duration) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.idle = idle
}

// touch notes a sign of life.
func (ses *session) touch(now time.Time) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.lastSeen, ses.direct = now, now
}

// enter keeps a session from expiring while a request of it is served. ok is false when it is gone already. Where another
// broker has sent the request on, that one tells the others that the consumer lives.
func (s *Service) enter(ctx context.Context, ses *session) (leave func(), ok bool) {
	g := ses.group
	own := 1
	if fromPeer(ctx) {
		own = 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if ses.gone {
		return nil, false
	}
	ses.inFlight++
	ses.own += own
	ses.seen(s.cfg.Now(), own > 0)
	return func() {
		g.mu.Lock()
		ses.inFlight--
		ses.own -= own
		ses.seen(s.cfg.Now(), own > 0)
		g.mu.Unlock()
	}, true
}

// seen notes a request of ses, that came to this broker itself where direct says so. The caller holds group.mu.
func (ses *session) seen(now time.Time, direct bool) {
	ses.lastSeen = now
	if direct {
		ses.direct = now
	}
}

// seenNow is seen for the requests that are being served. The caller holds group.mu.
func (ses *session) seenNow(now time.Time) {
	if ses.inFlight > 0 {
		ses.seen(now, ses.own > 0)
	}
}

// Touch counts a request that is not for this package as a sign of life of the consumer that its connection registered,
// if there is one (docs/wire.md, 5: GET /status on the consumer port).
func (s *Service) Touch(c core.Caller) {
	if ses, err := s.find("", c.Conn); err == nil {
		ses.touch(s.cfg.Now())
	}
}
