package consuming

import (
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// Published clients that go by an id ask all brokers at the same time, each for what it leads. Were the others asked on their behalf too, each poll
// would cost four requests between brokers, and what comes of them would collide with what the client is given there itself. So a broker
// that sees a consumer do that tells the others, and each gives it what it leads and no more.

const (
	seenApart = time.Minute // how long a consumer counts as one that asks brokers at the same time, after it was seen to
	toldApart = time.Second // how long a broker goes by what the others have told of that
)

// awaits notes that the consumer waits for an answer of this broker, until answered is called; more calls of that do nothing.
func (ses *session) awaits() (answered func()) {
	g := ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	ses.awaiting++
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		ses.awaiting--
	})
}

// asksBoth notes that the consumer asks another broker, and tells whether it asks this one at the same time as a rule. One that sends a request
// after the other is never seen to wait for an answer here then.
func (s *Service) asksBoth(ses *session) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	if ses.awaiting > 0 {
		ses.both = s.cfg.Now()
	}
	return ses.isApart(s.cfg.Now())
}

// isApart tells whether the consumer asks this broker itself and others at the same time. The caller holds group.mu.
func (ses *session) isApart(now time.Time) bool {
	return now.Sub(ses.both) < seenApart && now.Sub(ses.polled) < ownPolls
}

// noteApart notes which other brokers the consumer asks itself.
func (s *Service) noteApart(ses *session, itself []topology.Ordinal) {
	if len(itself) == 0 {
		return
	}
	peers, missing := s.leadersFor(ses)
	if missing || slices.ContainsFunc(peers, func(p topology.Ordinal) bool { return !slices.Contains(itself, p) }) {
		return
	}
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.apart = s.cfg.Now()
}

// asksAll tells whether the consumer asks all brokers itself, so that a poll without a wait or an ack is for what this one leads.
func (s *Service) asksAll(ses *session, q *pollQuery) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return q.Wait == 0 && q.Ack.Kind == core.AckLast && s.cfg.Now().Sub(ses.apart) < toldApart
}
