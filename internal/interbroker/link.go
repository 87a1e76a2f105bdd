package interbroker

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Reasons for which a peer is down, in logs and metrics.
const (
	downSilent    = "silent"    // no response to a ping within the failure timeout
	downClosed    = "closed"    // the connection was reset, and redialing failed
	downRestarted = "restarted" // another incarnation responds
	downRefused   = "refused"   // by Refuse, Withdraw or a check of the path

	downUnreachable = "unreachable" // only in logs: dials keep failing
)

// link keeps the connections that this broker dials to one peer, in a goroutine of its own.
type link struct {
	peers *peerSet
	to    topology.Ordinal
	kick  chan struct{} // signals an immediate dial

	hello time.Time // under peerSet.mu: when the peer last sent a hello
	came  string    // under peerSet.mu: the source host of that hello

	vouching wait.Mutex             // held while vouch dials
	data     [purposes + 1]dataSlot // by purpose

	tunnelDials chan struct{} // semaphore

	ping    chan struct{} // signals that a ping is due
	calls   atomic.Int32  // requests in flight
	stopped atomic.Bool   // the last dial found no process
	suspect atomic.Bool   // leadership has changed since the last ping

	// See path_check.go and relay.go.
	doubt     chan struct{} // signals that the direct path needs a check
	responses atomic.Uint64 // to pings and hellos
	roundTrip atomic.Int64  // of the last successful ping, in nanoseconds
	turn      atomic.Uint32 // selects the next third broker
	relayed   atomic.Int32  // connections that this broker relays for the peer

	refusal atomic.Pointer[refusal] // of the last dial, or nil

	mu      sync.Mutex
	sess    *session            // under mu: nil while there is none
	up      bool                // under mu: implies a session
	info    topology.BrokerInfo // under mu: of the last hello
	dialErr error               // under mu: of the last attempt; nil during a session
}

func newLink(peers *peerSet, to topology.Ordinal) *link {
	l := &link{peers: peers, to: to, kick: make(chan struct{}, 1), ping: make(chan struct{}, 1), info: topology.BrokerInfo{Ordinal: to}}
	l.doubt = make(chan struct{}, 1)
	l.tunnelDials = make(chan struct{}, maxTunnelDials)
	for p := range l.data {
		l.data[p].wake = make(chan struct{}, 1)
	}
	return l
}

// state returns the peer's last hello and whether it is up.
func (l *link) state() (topology.BrokerInfo, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.info, l.up
}

func (l *link) session() *session {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sess
}

// dialNow ends the wait between two attempts.
func (l *link) dialNow() { wait.Signal(l.kick) }

// leftPatience is for how many failure timeouts a removed broker is dialed, since it may restart and go on
// decommissioning. After that, only its hello starts a link.
const leftPatience = 10

// run dials until the broker is removed and does not respond, or the gossiper closes.
func (l *link) run() {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	down := time.Now()
	defer l.peers.metrics.forget(l.to)
	l.peers.metrics.peer(l.to, nil)
	checking, stopChecking := context.WithCancel(l.peers.ctx)
	defer stopChecking()
	l.peers.work.start(func() { l.checkPath(checking) })
	var next *session
	for l.peers.ctx.Err() == nil {
		if next == nil {
			if l.unlisted(down) {
				// In a one-way partition the peer is still connected, and would send no other hello.
				l.peers.accepted.cutInbound(func(b topology.BrokerInfo) bool { return b.Ordinal == l.to })
				return
			}
			var err error
			next, err = l.find()
			if mayBePathFault(err) && time.Since(down) >= l.peers.cfg.FailureTimeout {
				next = l.findRelayed()
			}
			if next != nil {
				err = nil
			}
			l.stopped.Store(isNotRunning(err))
			if isWithdrawal(asRefusal(err)) {
				down = time.Now() // a removed broker that has withdrawn still runs, and must be reported
			}
			if err != nil {
				l.dialFailed(err, time.Since(down))
				if !l.pause(backoff.NextWithin()) {
					return
				}
				continue
			}
		}
		began := time.Now()
		next = l.serve(next)
		down = time.Now()
		if time.Since(began) > l.peers.cfg.FailureTimeout {
			backoff.Reset()
		} else if next == nil && !l.pause(backoff.NextWithin()) {
			return
		}
	}
	if next != nil {
		next.close()
	}
}

// lateTimeouts is after how many failure timeouts a failing dial is worth a warning. Brokers that start
// or restart together are back sooner.
const lateTimeouts = 10

// dialFailed records and logs the error of an attempt to connect.
func (l *link) dialFailed(err error, downFor time.Duration) {
	l.mu.Lock()
	l.dialErr = err
	l.mu.Unlock()
	if asRefusal(err) != nil {
		return // a rejection is logged already
	}
	isListed := int(l.to) < l.peers.disc.Cluster().Size()
	isLate := downFor >= lateTimeouts*l.peers.cfg.FailureTimeout
	if isListed && isLate && l.peers.hello.firstOf(refusalKey{peer: l.to, reason: reasonDial, theirs: true}) {
		l.peers.log.Warn().Err(err).Int("peer", int(l.to)).Str("reason", downUnreachable).Msg("peer is down")
		return
	}
	l.peers.log.Debug().Err(err).Int("peer", int(l.to)).Msg("dial peer")
}

// mayBePathFault reports whether a dial has failed in a way that calls for a relay. A relay cannot avoid
// an invalid certificate, but the attempt makes it check its own path to the peer.
func mayBePathFault(err error) bool {
	if no := asRefusal(err); no != nil {
		return no.reason == reasonPath || no.reason == reasonTLS
	}
	return err != nil && !errors.Is(err, errWithdrawn)
}

// isNotRunning reports whether a dial error shows that nothing listens at the address.
func isNotRunning(err error) bool {
	return isUnknownHost(err) || errors.Is(err, syscall.ECONNREFUSED)
}

// unlisted removes the link if the peer is not in the broker list and has been silent for long enough.
func (l *link) unlisted(down time.Time) bool {
	c := l.peers.disc.Cluster()
	l.peers.mu.Lock()
	defer l.peers.mu.Unlock()
	if l.hello.After(down) { // it arrived during the last dial
		down = l.hello
	}
	if _, known := c.Host(l.to); int(l.to) < c.Size() || known && time.Since(down) < leftPatience*l.peers.cfg.FailureTimeout {
		return false
	}
	delete(l.peers.links, l.to)
	return true
}

// pause waits for d or for dialNow. It returns false if the gossiper closes.
func (l *link) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-l.kick:
	case <-l.peers.ctx.Done():
		return false
	}
	// The delay keeps two brokers with failing connections from waking each other in a tight loop.
	return wait.Sleep(l.peers.ctx, min(d, backoffMin/5))
}

// find dials the peer's listed host, and then the source of its last hello. After a broker moves, its name
// may resolve to the old address for a while.
func (l *link) find() (*session, error) {
	host, listed := l.peers.host(l.to)
	if !listed {
		return nil, fmt.Errorf("broker %d is not in the list of brokers", l.to)
	}
	l.peers.mu.Lock()
	came := l.came
	l.peers.mu.Unlock()
	s, err := l.connect(l.peers.ctx, route{to: l.to, host: host}, l.peers.cfg.FailureTimeout)
	if err == nil || came == "" || came == host || isWithdrawal(asRefusal(err)) {
		return s, err
	}
	s, again := l.connect(l.peers.ctx, route{to: l.to, host: came}, l.peers.cfg.FailureTimeout)
	if again != nil {
		return nil, err
	}
	l.peers.log.Info().Err(err).Int("peer", int(l.to)).Str("listed", host).Str("address", came).Msg("peer is not at its listed address; using the source address of its hello")
	return s, nil
}

// connect dials the peer and exchanges hellos. timeout is the short timeout of the dial's steps.
func (l *link) connect(ctx context.Context, r route, timeout time.Duration) (*session, error) {
	if l.peers.withdrawal.Load() != nil {
		l.refusal.Store(nil)
		return nil, errWithdrawn
	}
	c, err := l.peers.hello.dialHello(ctx, r, timeout)
	l.refusal.Store(asRefusal(err))
	if err != nil {
		return nil, err
	}
	return newSession(l.peers.hello, c), nil
}

// reconnect makes one attempt to replace a session whose control connection was closed. No ping can watch
// the peer meanwhile, so the whole attempt has the deadline of one.
func (l *link) reconnect(s *session) (*session, error) {
	timeout := l.peers.cfg.FailureTimeout - l.peers.cfg.HeartbeatInterval
	ctx, cancel := context.WithTimeout(l.peers.ctx, timeout+l.peers.opt.Patience())
	defer cancel()
	return l.connect(ctx, s.route, timeout)
}

// serve reports the peer as up until it fails. It returns a session with the peer's next incarnation, if
// that responds already.
func (l *link) serve(s *session) (next *session) {
	dataCtx, stopData := context.WithCancel(l.peers.ctx)
	var dialers sync.WaitGroup
	began := time.Now() // includes the time that listeners take
	info := s.info

	l.set(s)
	l.peers.cutOthers(info)
	for p := Replication; p <= Streaming; p++ {
		if l.peers.endpoints[p].handler != nil {
			// A caller that sees the peer as up must wait for a data connection, not fail for lack of one.
			attempted := l.data[p].arm()
			dialers.Go(func() { l.dialOnDemand(dataCtx, info, p, attempted) })
		}
	}
	l.awaitHandshakes(s)
	l.announce(s)

	var reason string
	var dialErr error
	for {
		reason = l.watch(s)
		s.close()
		if reason != downClosed || s.route.isRelayed() || time.Since(began) < 2*l.peers.cfg.HeartbeatInterval || l.peers.ctx.Err() != nil {
			break
		}
		// One immediate attempt shows whether only this connection was reset.
		next, dialErr = l.reconnect(s)
		if dialErr != nil {
			break
		}
		if !sameRun(next.info, info) {
			reason = downRestarted
			break
		}
		s, next = next, nil
		began = time.Now()
		l.set(s)
	}
	l.setDown(dialErr)
	stopData()
	l.peers.accepted.cutAccepted(func(b topology.BrokerInfo) bool { return sameRun(b, info) })
	if l.peers.ctx.Err() == nil {
		l.peers.metrics.downs.WithLabelValues(reason).Inc()
		l.peers.log.Warn().Err(dialErr).Int("peer", int(l.to)).Stringer("run", info.Run).Str("reason", reason).Msg("peer is down")
		for _, x := range l.peers.stateListeners() {
			x.OnHostDown(info)
		}
	}
	dialers.Wait()
	return next
}

// set replaces the session that calls and dials use.
func (l *link) set(s *session) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.sess = s
	l.info = s.info
	l.dialErr = nil
	l.responses.Add(1)
}

// announce reports the peer as up.
func (l *link) announce(s *session) {
	l.mu.Lock()
	l.up = true
	l.mu.Unlock()
	l.peers.metrics.peer(l.to, s)
	l.peers.log.Info().Int("peer", int(l.to)).Stringer("run", s.info.Run).Int("version", s.version).Msg("peer is up")
	if s.route.isRelayed() {
		l.peers.log.Warn().Int("peer", int(l.to)).Int("via", int(s.route.via.to)).Msg("peer is reachable only through another broker")
		l.doubtPath()
	}
	for _, x := range l.peers.stateListeners() {
		x.OnHostUp(s.info)
	}
}

// setDown removes the session. dialErr is nil if there was no attempt to replace it.
func (l *link) setDown(dialErr error) {
	l.mu.Lock()
	l.sess = nil
	l.up = false
	l.dialErr = dialErr
	l.mu.Unlock()
	l.peers.metrics.peer(l.to, nil)
}

// watch pings until the peer is down, and returns the reason.
func (l *link) watch(s *session) (reason string) {
	// A peer that fails just after one ping is down a failure timeout later.
	patience := max(l.peers.cfg.FailureTimeout-l.peers.pingInterval(), l.peers.cfg.FailureTimeout/2)
	for {
		control := s.control.conn()
		select {
		case <-l.ping:
		case <-control.dead():
			if s.control.conn() != control {
				continue // it was retired
			}
			return s.why(downClosed)
		case <-l.peers.ctx.Done():
			return downClosed
		}
		sent := time.Now()
		ctx, cancel := context.WithTimeout(l.peers.ctx, patience+l.peers.opt.Patience())
		err := s.control.ping(ctx)
		cancel()
		l.peers.opt.OnPing(l.to, time.Since(sent))
		switch {
		case err == nil:
			l.pinged(time.Since(sent))
		case errors.Is(err, context.DeadlineExceeded):
			l.doubtPath() // the ping may have waited behind a large call
			return s.why(downSilent)
		default:
			return s.why(downClosed)
		}
	}
}
