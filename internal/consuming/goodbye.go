package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// goodbye ends all registrations of an id up to At.
type goodbye struct {
	ID     string `json:"id"`
	At     int64  `json:"at"`               // ms since the epoch
	Failed bool   `json:"failed,omitempty"` // the consumer did not leave in order; see sessionFailed
}

// tomb is a goodbye that is remembered, so that no broker that did not hear of it brings the member back.
type tomb struct {
	at     int64
	until  time.Time
	failed bool
}

// takeLeaves lets those go that another broker knows to be gone.
func (s *Service) takeLeaves(answer []byte) {
	var gone []goodbye
	if json.Unmarshal(answer, &gone) != nil {
		return
	}
	for _, g := range gone {
		if g.check() == nil {
			s.takeLeave(g)
		}
	}
}

// goneOf lists the goodbyes of members that another broker takes for live.
func (s *Service) goneOf(list []memberInfo) []goodbye {
	s.mu.RLock()
	defer s.mu.RUnlock()
	gone := []goodbye{}
	for _, m := range list {
		if t, ok := s.tombs[m.ID]; ok && t.at >= m.Registered {
			gone = append(gone, goodbye{ID: m.ID, At: t.at, Failed: t.failed})
		}
	}
	return gone
}

func (s *Service) handleGone(_ context.Context, _ topology.Ordinal, g goodbye) ([]byte, error) {
	if err := g.check(); err != nil {
		return nil, err
	}
	s.takeLeave(g)
	return nil, nil
}

func (g *goodbye) check() error {
	if g.At < 0 {
		return fmt.Errorf("%w goodbye of a consumer at %d", topology.ErrInvalid, g.At)
	}
	return topology.CheckName("consumer id", g.ID)
}

// takeLeave ends the registrations that a goodbye to another broker is about.
func (s *Service) takeLeave(g goodbye) {
	s.buried(g)
	if ses, err := s.find(g.ID, nil); err == nil && ses.registeredMS() <= g.At {
		if g.Failed {
			s.sessionFailed(ses)
		}
		s.leave(ses, "goodbye through another broker")
	}
}

// buried remembers a goodbye, if there is room: without it a member may come back for as long as one that is idle stays.
func (s *Service) buried(g goodbye) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old, ok := s.tombs[g.ID]; !ok && len(s.tombs) >= s.cfg.MaxConsumers || ok && old.at >= g.At {
		return
	}
	s.tombs[g.ID] = tomb{at: g.At, failed: g.Failed, until: s.cfg.Now().Add(2 * s.cfg.IdleTimeout)}
}

// forgetTombs forgets goodbyes that no broker can bring a member back from any more.
func (s *Service) forgetTombs() {
	now := s.cfg.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, t := range s.tombs {
		if t.until.Before(now) {
			delete(s.tombs, id)
		}
	}
}

// sayGoodbye tells the other brokers that ses has left.
func (s *Service) sayGoodbye(ctx context.Context, ses *session) {
	if ses.conn != nil {
		return
	}
	g := goodbye{ID: ses.id, At: max(s.cfg.Now().UnixMilli(), ses.registeredMS()), Failed: ses.hasFailed()}
	s.buried(g)
	s.tellAll(ctx, s.cfg.Cluster.Gossiper.SendConsumerUnregister, g, nil)
}

// registeredAt is when r counts as registered: behind each goodbye of its id that is known. ok is false for what another
// broker tells of a member that has said goodbye since. The caller holds mu.
func (s *Service) registeredAt(r *registration, now time.Time) (at time.Time, ok bool) {
	t, gone := s.tombs[r.ID]
	gone = gone && r.Conn == nil
	if r.told {
		return r.registered, !gone || r.registered.UnixMilli() > t.at
	}
	if gone && now.UnixMilli() <= t.at {
		return time.UnixMilli(t.at + 1), true
	}
	return now, true
}
