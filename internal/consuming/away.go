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

// depart lets ses go whose connection has closed, now or after the grace.
func (s *Service) depart(ses *session) {
	s.sessionFailed(ses)
	s.mu.Lock()
	if s.cfg.RejoinGrace <= 0 || len(s.away) >= s.cfg.MaxConsumers {
		gone, off := s.detach(ses)
		s.mu.Unlock()
		s.left(ses, "connection closed", gone, off)
		return
	}
	if s.conns[ses.conn] == ses {
		delete(s.conns, ses.conn)
	}
	g := ses.group
	g.mu.Lock()
	gone := ses.gone
	if !gone {
		g.end(ses)
		ses.member.away = append(ses.member.away, ses)
		s.away[ses] = s.cfg.Now().Add(s.cfg.RejoinGrace)
	}
	g.mu.Unlock()
	s.mu.Unlock()
	if !gone {
		s.log.Debug().Str("group", g.name).Str("consumer", ses.id).Msg("connection closed: the partitions of the consumer wait for it")
	}
}

// back ends what is away of the member of ses, which has registered. The caller holds Service.mu and group.mu.
func (s *Service) back(ses *session) {
	for _, old := range slices.Clone(ses.member.away) {
		s.withdrawAway(old)
	}
}

// withdrawAway takes a session that is away out of its group. The caller holds Service.mu and group.mu.
func (s *Service) withdrawAway(ses *session) {
	delete(s.away, ses)
	m := ses.member
	m.away = slices.DeleteFunc(m.away, func(o *session) bool { return o == ses })
	for _, sub := range ses.group.withdraw(ses) {
		s.ended(sub)
	}
}

// expireAway hands the partitions of those around that did not come back by now.
func (s *Service) expireAway(now time.Time) {
	s.dismiss(func(_ *session, until time.Time) bool { return !now.Before(until) })
}

// dismissAway is expireAway for a group whose members are all away, whenever that ends.
func (s *Service) dismissAway(group string) {
	s.dismiss(func(ses *session, _ time.Time) bool { return ses.group.name == group })
}

func (s *Service) dismiss(which func(ses *session, until time.Time) bool) {
	s.mu.Lock()
	var left []*session
	for ses, until := range s.away {
		if !which(ses, until) {
			continue
		}
		g := ses.group
		g.mu.Lock()
		s.withdrawAway(ses)
		s.dropEmpty(g)
		g.mu.Unlock()
		left = append(left, ses)
	}
	s.mu.Unlock()
	for _, ses := range left {
		s.left(ses, "connection closed, and not back in time", false, nil)
	}
}

// dropEmpty forgets a group without members. The caller holds Service.mu and group.mu.
func (s *Service) dropEmpty(g *group) {
	if len(g.members) == 0 && s.groups[g.name] == g {
		delete(s.groups, g.name)
		s.touchGroup(g.name)
	}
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

// liveMembers is live for a group by name.
func (s *Service) liveMembers(name string) int {
	s.mu.RLock()
	g := s.groups[name]
	s.mu.RUnlock()
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.live()
}
