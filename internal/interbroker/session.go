package interbroker

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
)

var errOtherIncarnation = errors.New("a different incarnation of the broker responded")

// session lasts from an accepted hello until its control connection is lost.
type session struct {
	hello   *handshaker
	route   route // a direct one has the IP address that responded, so further dials need no DNS
	info    topology.BrokerInfo
	version int

	ctx    context.Context // ends with close
	cancel context.CancelFunc

	control  gossipSlot // ownership, calls and pings
	slots    *callSlots // of the calls
	forwards gossipSlot // proxied requests, whose large bodies must not delay those

	mu     sync.Mutex
	reason string // under mu: why it was killed
}

func newSession(hs *handshaker, control *clientConn) *session {
	s := &session{hello: hs, route: control.route, info: control.peer, version: control.version, slots: newCallSlots(maxStreams)}
	s.ctx, s.cancel = context.WithCancel(hs.ctx)
	s.control = gossipSlot{session: s, current: control}
	s.forwards = gossipSlot{session: s}
	return s
}

// dial makes another connection to the gossip port of the same incarnation.
func (s *session) dial() (*clientConn, error) {
	c, err := s.hello.dialHello(s.ctx, s.route, s.hello.cfg.FailureTimeout)
	if err != nil {
		s.hello.log.Debug().Err(err).Int("peer", int(s.route.to)).Msg("gossip connection")
		return nil, err
	}
	if !sameRun(c.peer, s.info) {
		c.close()
		return nil, errOtherIncarnation
	}
	return c, nil
}

// kill ends the session for a reason.
func (s *session) kill(reason string) {
	s.mu.Lock()
	s.reason = cmp.Or(s.reason, reason)
	s.mu.Unlock()
	s.close()
}

func (s *session) why(otherwise string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.reason, otherwise)
}

// close closes the connections, which ends the calls and dials in flight.
func (s *session) close() {
	s.cancel()
	s.control.close()
	s.forwards.close()
}
