package interbroker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// Reasons for which a peer is down, in logs and metrics.
const (
	downSilent    = "silent"    // pings were not answered within the failure timeout
	downClosed    = "closed"    // the connection was reset and could not be made again
	downRestarted = "restarted" // another run of the broker answers
	downRefused   = "refused"   // by Refuse
)

// link keeps the connections that this broker dials to one peer, in a goroutine of its own.
type link struct {
	g    *gossiper
	to   topology.Ordinal
	kick chan struct{} // holds one: dial now

	hello time.Time // under gossiper.mu: when the peer said one last
	came  string    // under gossiper.mu: the host that it came from

	vouching sync.Mutex             // held while vouch dials
	data     [purposes + 1]dataSlot // by purpose

	ping    chan struct{} // signals that a ping is due
	calls   atomic.Int32  // requests in flight
	stopped atomic.Bool   // the last dial found no process
	suspect atomic.Bool   // leadership has changed since the last ping

	mu   sync.Mutex
	sess *session            // under mu: nil while the peer is down
	info topology.BrokerInfo // under mu: of the last hello
}

// session is one tenure of a control connection, from an accepted hello on.
type session struct {
	g       *gossiper
	host    string // that was dialed
	info    topology.BrokerInfo
	version int
	control *clientConn // ownership, calls, pings

	dialing chan struct{} // holds one: who dials bulk

	mu     sync.Mutex
	bulk   *clientConn // under mu: forwarded requests, nil until the first
	closed bool        // under mu
	reason string      // under mu: why it was killed
}

func newLink(g *gossiper, to topology.Ordinal) *link {
	l := &link{g: g, to: to, kick: make(chan struct{}, 1), ping: make(chan struct{}, 1), info: topology.BrokerInfo{Ordinal: to}}
	for p := range l.data {
		l.data[p].wake = make(chan struct{}, 1)
	}
	return l
}

// state is what the peer said last, and whether it is up.
func (l *link) state() (topology.BrokerInfo, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.info, l.sess != nil
}

func (l *link) session() *session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sess
}

// dialNow ends the wait between two attempts.
func (l *link) dialNow() { signal(l.kick) }

// leftPatience is for how many failure timeouts a broker is dialed that is not in the list any more: it may be back, to go on
// leaving. Later it is dialed when it says hello.
const leftPatience = 10

// run dials until the broker has left the list of brokers and does not answer, or everything ends.
func (l *link) run() {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	down := time.Now()
	defer l.g.metrics.forget(l.to)
	l.g.metrics.peer(l.to, false)
	var next *session
	for l.g.ctx.Err() == nil {
		if next == nil {
			if l.unlisted(down) {
				return
			}
			var err error
			next, err = l.find()
			l.stopped.Store(isNotRunning(err))
			if err != nil {
				if asRefusal(err) == nil { // a refusal is logged already
					l.g.log.Debug().Err(err).Int("peer", int(l.to)).Msg("dial peer")
				}
				if !l.pause(backoff.NextWithin()) {
					return
				}
				continue
			}
		}
		began := time.Now()
		next = l.serve(next)
		down = time.Now()
		if time.Since(began) > l.g.cfg.FailureTimeout {
			backoff.Reset()
		} else if next == nil && !l.pause(backoff.NextWithin()) {
			return
		}
	}
	if next != nil {
		next.close()
	}
}

// isNotRunning reports whether a dial error shows that nothing listens at the address.
func isNotRunning(err error) bool {
	dns, ok := errors.AsType[*net.DNSError](err)
	return ok && dns.IsNotFound || errors.Is(err, syscall.ECONNREFUSED)
}

// unlisted takes the link off when the list of brokers does not have the peer, and nothing of it was heard for a time.
func (l *link) unlisted(down time.Time) bool {
	c := l.g.disc.Cluster()
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	if l.hello.After(down) { // it came while the peer was dialed, and is not answered yet
		down = l.hello
	}
	if _, known := c.Host(l.to); int(l.to) < c.Size() || known && time.Since(down) < leftPatience*l.g.cfg.FailureTimeout {
		return false
	}
	delete(l.g.links, l.to)
	return true
}

// pause waits, unless the peer is heard of before; false when everything ends.
func (l *link) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.kick:
	case <-l.g.ctx.Done():
		return false
	}
	t.Reset(min(d, backoffMin/5)) // two brokers whose connections do not last must not wake each other without a rest
	select {
	case <-t.C:
		return true
	case <-l.g.ctx.Done():
		return false
	}
}

// find dials the peer where the list has it, and then where its own last hello came from: for a while after a broker has moved its name may lead to
// where it was.
func (l *link) find() (*session, error) {
	host, listed := l.g.host(l.to)
	if !listed {
		return nil, fmt.Errorf("broker %d is not in the list of brokers", l.to)
	}
	l.g.mu.Lock()
	came := l.came
	l.g.mu.Unlock()
	s, err := l.connect(host, l.g.cfg.FailureTimeout)
	if err == nil || came == "" {
		return s, err
	}
	s, again := l.connect(came, l.g.cfg.FailureTimeout)
	if again != nil {
		return nil, err
	}
	l.g.log.Info().Err(err).Int("peer", int(l.to)).Str("listed", host).Str("address", came).Msg("peer is not at its listed address; using the source address of its hello")
	return s, nil
}

// connect dials a host and says hello.
func (l *link) connect(host string, timeout time.Duration) (*session, error) {
	ctx, cancel := context.WithTimeout(l.g.ctx, timeout)
	defer cancel()
	c, h, version, err := l.g.dialHello(ctx, l.to, host)
	l.g.metrics.connect("gossip", err)
	if err != nil {
		return nil, err
	}
	return &session{g: l.g, host: host, info: h.Broker, version: version, control: c, dialing: make(chan struct{}, 1)}, nil
}

// serve has the peer up until it is down. It returns a session with another run of the peer, if that answers already.
func (l *link) serve(s *session) (next *session) {
	dataCtx, stopData := context.WithCancel(l.g.ctx)
	var dialers sync.WaitGroup
	began := time.Now() // before anybody can know of it: what listeners do counts too
	l.set(s)
	l.g.cutOthers(s.info)
	l.g.log.Info().Int("peer", int(l.to)).Stringer("run", s.info.Run).Int("version", s.version).Msg("peer is up")
	for _, x := range l.g.stateListeners() {
		x.OnHostUp(s.info)
	}
	run := s.info // another session may take the place of s before a dialer has begun
	for p := Replication; p <= Streaming; p++ {
		if l.g.doors[p].handler != nil {
			attempted := l.data[p].arm()
			dialers.Go(func() { l.dialOnDemand(dataCtx, run, p, attempted) })
		}
	}
	reason := ""
	for {
		reason = l.watch(s)
		s.close()
		if reason != downClosed || time.Since(began) < 2*l.g.cfg.HeartbeatInterval || l.g.ctx.Err() != nil {
			break
		}
		// A reset may be that of one connection: one attempt at once tells.
		again, err := l.connect(s.host, l.g.cfg.FailureTimeout-l.g.cfg.HeartbeatInterval)
		if err == nil && sameRun(again.info, s.info) {
			s, began = again, time.Now()
			l.set(s)
			continue
		}
		if err == nil {
			next, reason = again, downRestarted
		}
		break
	}
	info := s.info
	l.set(nil)
	stopData()
	l.g.cutAccepted(func(c *dataConn) bool { return sameRun(c.info, info) })
	if l.g.ctx.Err() == nil {
		l.g.metrics.down(reason)
		l.g.log.Warn().Int("peer", int(l.to)).Stringer("run", info.Run).Str("reason", reason).Msg("peer is down")
		for _, x := range l.g.stateListeners() {
			x.OnHostDown(info)
		}
	}
	dialers.Wait()
	return next
}

// set changes the session that calls go over.
func (l *link) set(s *session) {
	l.mu.Lock()
	l.sess = s
	if s != nil {
		l.info = s.info
	}
	l.mu.Unlock()
	l.g.metrics.peer(l.to, s != nil)
}

// watch pings until the peer is down, and returns the reason.
func (l *link) watch(s *session) (reason string) {
	// A peer that fails just after one ping is down a failure timeout later.
	patience := max(l.g.cfg.FailureTimeout-l.g.pingInterval(), l.g.cfg.FailureTimeout/2)
	for {
		select {
		case <-l.ping:
		case <-s.control.dead():
			return s.why(downClosed)
		case <-l.g.ctx.Done():
			return downClosed
		}
		ctx, cancel := context.WithTimeout(l.g.ctx, patience)
		err := s.control.cc.Ping(ctx)
		cancel()
		switch {
		case err == nil:
		case errors.Is(err, context.DeadlineExceeded):
			return s.why(downSilent)
		default:
			return s.why(downClosed)
		}
	}
}

// untilBeat is how long it is until the clock shows a multiple of d. What happens regularly happens then, all over a broker and
// the cluster: an idle broker wakes once for its own timers and for what its peers send, instead of once for each.
func untilBeat(d time.Duration) time.Duration {
	rest := d - time.Duration(time.Now().UnixNano()%int64(d))
	if rest < d/4 { // it came a little early
		rest += d
	}
	return rest
}

// kill ends the session for a reason.
func (s *session) kill(reason string) {
	s.mu.Lock()
	if s.reason == "" {
		s.reason = reason
	}
	s.mu.Unlock()
	s.control.close()
}

func (s *session) why(otherwise string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.reason != "" {
		return s.reason
	}
	return otherwise
}

// close cuts the connections, so that calls in flight end.
func (s *session) close() {
	s.mu.Lock()
	s.closed = true
	bulk := s.bulk
	s.mu.Unlock()
	s.control.close()
	if bulk != nil {
		bulk.close()
	}
}

// forwarding is the connection for whole requests, which is dialed when it is first needed: large bodies do not hold up
// calls and pings.
func (s *session) forwarding(ctx context.Context) (*clientConn, error) {
	select {
	case s.dialing <- struct{}{}:
		defer func() { <-s.dialing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	s.mu.Lock()
	bulk, closed := s.bulk, s.closed
	s.mu.Unlock()
	if closed {
		return nil, errLinkLost
	}
	if bulk != nil && bulk.usable() {
		return bulk, nil
	}
	if bulk != nil {
		bulk.close()
	}
	dial, cancel := context.WithTimeout(ctx, s.g.cfg.FailureTimeout)
	defer cancel()
	c, h, _, err := s.g.dialHello(dial, s.info.Ordinal, s.host)
	s.g.metrics.connect("gossip", err)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || !sameRun(h.Broker, s.info) {
		c.close()
		return nil, errLinkLost
	}
	s.bulk = c
	return c, nil
}

var errLinkLost = errors.New("the connection was lost")

// cutOthers closes what other runs of a broker than the one that answers at its address have dialed. One that has begun
// meanwhile dials again.
func (g *gossiper) cutOthers(info topology.BrokerInfo) {
	other := func(b topology.BrokerInfo) bool { return b.Ordinal == info.Ordinal && !sameRun(b, info) }
	g.cutAccepted(func(c *dataConn) bool { return other(c.info) })
	g.cutInbound(other)
}

// heard acts on a hello of a peer that dialed: it is there, so dial it; and if it is another run, the old one is gone. A
// hello that comes late, from an earlier start of the same disk, ends nothing.
func (g *gossiper) heard(info topology.BrokerInfo, from net.Addr) {
	g.cutAccepted(func(c *dataConn) bool { return supersedes(info, c.info) })
	g.mu.Lock()
	l := g.links[info.Ordinal]
	if l != nil {
		l.hello, l.came = time.Now(), hostOf(from)
	}
	g.mu.Unlock()
	if l == nil {
		g.meet(info.Ordinal)
		return
	}
	if s := l.session(); s == nil {
		l.dialNow()
	} else if supersedes(info, s.info) {
		s.kill(downRestarted)
		l.dialNow()
	}
}

// hostOf is the host of who dialed; empty for what every broker of one machine comes from.
func hostOf(from net.Addr) string {
	at, err := netip.ParseAddrPort(from.String())
	if host := at.Addr().Unmap(); err == nil && host != netip.AddrFrom4([4]byte{127, 0, 0, 1}) && host != netip.IPv6Loopback() {
		return host.String()
	}
	return ""
}

// meet begins to dial a broker that has said hello and is not dialed: it is new in the list, or has left it and is back.
func (g *gossiper) meet(o topology.Ordinal) {
	g.mu.Lock()
	opened := g.opened
	g.mu.Unlock()
	if _, known := g.host(o); !known || !opened {
		return
	}
	g.follow()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.begin(o)
}

// Refuse cuts a peer off.
func (g *gossiper) Refuse(peer topology.Ordinal, why error) {
	g.log.Warn().Int("peer", int(peer)).AnErr("reason", why).Msg("disconnecting peer")
	g.cutInbound(func(b topology.BrokerInfo) bool { return b.Ordinal == peer })
	g.cutAccepted(func(c *dataConn) bool { return c.info.Ordinal == peer })
	if l := g.link(peer); l != nil {
		if s := l.session(); s != nil {
			s.kill(downRefused)
		}
	}
}
