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

// remotePeer keeps the connections that this broker dials to one peer, in a goroutine of its own.
type remotePeer struct {
	peers *peerSet
	to    topology.Ordinal
	kick  chan struct{} // signals an immediate dial

	hello       time.Time // under peerSet.mu: when the peer last sent a hello
	helloSource string    // under peerSet.mu: the source host of that hello

	incarnationCheck wait.Mutex             // held while checkIncarnation dials
	data             [purposes + 1]dataSlot // by purpose

	tunnelDials chan struct{} // semaphore

	ping    chan struct{} // signals that a ping is due
	calls   atomic.Int32  // requests in flight
	stopped atomic.Bool   // the last dial found no process
	suspect atomic.Bool   // leadership has changed since the last ping

	// See path_check.go and relay.go.
	pathCheck chan struct{} // signals that the direct path needs a check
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

func newRemotePeer(peers *peerSet, to topology.Ordinal) *remotePeer {
	rp := &remotePeer{peers: peers, to: to, kick: make(chan struct{}, 1), ping: make(chan struct{}, 1), info: topology.BrokerInfo{Ordinal: to}}
	rp.pathCheck = make(chan struct{}, 1)
	rp.tunnelDials = make(chan struct{}, maxTunnelDials)
	for p := range rp.data {
		rp.data[p].wake = make(chan struct{}, 1)
	}
	return rp
}

// state returns the peer's last hello and whether it is up.
func (rp *remotePeer) state() (topology.BrokerInfo, bool) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.info, rp.up
}

func (rp *remotePeer) session() *session {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	return rp.sess
}

// dialNow ends the wait between two attempts.
func (rp *remotePeer) dialNow() { wait.Signal(rp.kick) }

// leftPatience is for how many failure timeouts a removed broker is dialed, since it may restart and go on
// decommissioning. After that, only its hello starts the dials again.
const leftPatience = 10

// run dials until the broker is removed and does not respond, or the gossiper closes.
func (rp *remotePeer) run() {
	backoff := wait.Backoff{Min: backoffMin, Max: backoffMax}
	down := time.Now()
	defer rp.peers.metrics.forget(rp.to)
	rp.peers.metrics.peer(rp.to, nil)
	checking, stopChecking := context.WithCancel(rp.peers.ctx)
	defer stopChecking()
	rp.peers.work.start(func() { rp.checkPath(checking) })
	var next *session
	for rp.peers.ctx.Err() == nil {
		if next == nil {
			if rp.unlisted(down) {
				// In a one-way partition the peer is still connected, and would send no other hello.
				rp.peers.accepted.cutInbound(func(b topology.BrokerInfo) bool { return b.Ordinal == rp.to })
				return
			}
			var err error
			next, err = rp.find()
			if mayBePathFault(err) && time.Since(down) >= rp.peers.cfg.FailureTimeout {
				next = rp.findRelayed()
			}
			if next != nil {
				err = nil
			}
			rp.stopped.Store(isNotRunning(err))
			if isWithdrawal(asRefusal(err)) {
				down = time.Now() // a removed broker that has withdrawn still runs, and must be reported
			}
			if err != nil {
				rp.dialFailed(err, time.Since(down))
				if !rp.pause(backoff.NextWithin()) {
					return
				}
				continue
			}
		}
		began := time.Now()
		next = rp.serve(next)
		down = time.Now()
		if time.Since(began) > rp.peers.cfg.FailureTimeout {
			backoff.Reset()
		} else if next == nil && !rp.pause(backoff.NextWithin()) {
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
func (rp *remotePeer) dialFailed(err error, downFor time.Duration) {
	rp.mu.Lock()
	rp.dialErr = err
	rp.mu.Unlock()
	if asRefusal(err) != nil {
		return // a rejection is logged already
	}
	isListed := int(rp.to) < rp.peers.disc.Cluster().Size()
	isLate := downFor >= lateTimeouts*rp.peers.cfg.FailureTimeout
	if isListed && isLate && rp.peers.hello.firstOf(refusalKey{peer: rp.to, reason: reasonDial, theirs: true}) {
		rp.peers.log.Warn().Err(err).Int("peer", int(rp.to)).Str("reason", downUnreachable).Msg("peer is down")
		return
	}
	rp.peers.log.Debug().Err(err).Int("peer", int(rp.to)).Msg("dial peer")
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

// unlisted removes the peer if it is not in the broker list and has been silent for long enough.
func (rp *remotePeer) unlisted(down time.Time) bool {
	c := rp.peers.disc.Cluster()
	rp.peers.mu.Lock()
	defer rp.peers.mu.Unlock()
	if rp.hello.After(down) { // it arrived during the last dial
		down = rp.hello
	}
	if _, known := c.Host(rp.to); int(rp.to) < c.Size() || known && time.Since(down) < leftPatience*rp.peers.cfg.FailureTimeout {
		return false
	}
	delete(rp.peers.remotes, rp.to)
	return true
}

// pause waits for d or for dialNow. It returns false if the gossiper closes.
func (rp *remotePeer) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-rp.kick:
	case <-rp.peers.ctx.Done():
		return false
	}
	// The delay keeps two brokers with failing connections from waking each other in a tight loop.
	return wait.Sleep(rp.peers.ctx, min(d, backoffMin/5))
}

// find dials the peer's listed host, and then the source of its last hello. After a broker moves, its name
// may resolve to the old address for a while.
func (rp *remotePeer) find() (*session, error) {
	host, listed := rp.peers.host(rp.to)
	if !listed {
		return nil, fmt.Errorf("broker %d is not in the list of brokers", rp.to)
	}
	rp.peers.mu.Lock()
	source := rp.helloSource
	rp.peers.mu.Unlock()
	s, err := rp.connect(rp.peers.ctx, route{to: rp.to, host: host}, rp.peers.cfg.FailureTimeout)
	if err == nil || source == "" || source == host || isWithdrawal(asRefusal(err)) {
		return s, err
	}
	s, again := rp.connect(rp.peers.ctx, route{to: rp.to, host: source}, rp.peers.cfg.FailureTimeout)
	if again != nil {
		return nil, err
	}
	rp.peers.log.Info().Err(err).Int("peer", int(rp.to)).Str("listed", host).Str("address", source).Msg("peer is not at its listed address; using the source address of its hello")
	return s, nil
}

// connect dials the peer and exchanges hellos. timeout is the short timeout of the dial's steps.
func (rp *remotePeer) connect(ctx context.Context, r route, timeout time.Duration) (*session, error) {
	if rp.peers.withdrawal.Load() != nil {
		rp.refusal.Store(nil)
		return nil, errWithdrawn
	}
	c, err := rp.peers.hello.dialHello(ctx, r, timeout)
	rp.refusal.Store(asRefusal(err))
	if err != nil {
		return nil, err
	}
	return newSession(rp.peers.hello, c), nil
}

// reconnect makes one attempt to replace a session whose control connection was closed. No ping can watch
// the peer meanwhile, so the whole attempt has the deadline of one.
func (rp *remotePeer) reconnect(s *session) (*session, error) {
	timeout := rp.peers.cfg.FailureTimeout - rp.peers.cfg.HeartbeatInterval
	ctx, cancel := context.WithTimeout(rp.peers.ctx, timeout+rp.peers.opt.Patience())
	defer cancel()
	return rp.connect(ctx, s.route, timeout)
}

// serve reports the peer as up until it fails. It returns a session with the peer's next incarnation, if
// that responds already.
func (rp *remotePeer) serve(s *session) (next *session) {
	dataCtx, stopData := context.WithCancel(rp.peers.ctx)
	var dialers sync.WaitGroup
	began := time.Now() // includes the time that listeners take
	info := s.info

	rp.set(s)
	rp.peers.cutOthers(info)
	for p := Replication; p <= Streaming; p++ {
		if rp.peers.endpoints[p].handler != nil {
			// A caller that sees the peer as up must wait for a data connection, not fail for lack of one.
			attempted := rp.data[p].arm()
			dialers.Go(func() { rp.dialOnDemand(dataCtx, info, p, attempted) })
		}
	}
	rp.awaitHandshakes(s)
	rp.announce(s)

	var reason string
	var dialErr error
	for {
		reason = rp.watch(s)
		s.close()
		if reason != downClosed || s.route.isRelayed() || time.Since(began) < 2*rp.peers.cfg.HeartbeatInterval || rp.peers.ctx.Err() != nil {
			break
		}
		// One immediate attempt shows whether only this connection was reset.
		next, dialErr = rp.reconnect(s)
		if dialErr != nil {
			break
		}
		if !sameRun(next.info, info) {
			reason = downRestarted
			break
		}
		s, next = next, nil
		began = time.Now()
		rp.set(s)
	}
	rp.setDown(dialErr)
	stopData()
	rp.peers.accepted.cutAccepted(func(b topology.BrokerInfo) bool { return sameRun(b, info) })
	if rp.peers.ctx.Err() == nil {
		rp.peers.metrics.downs.WithLabelValues(reason).Inc()
		rp.peers.log.Warn().Err(dialErr).Int("peer", int(rp.to)).Stringer("run", info.Run).Str("reason", reason).Msg("peer is down")
		for _, x := range rp.peers.stateListeners() {
			x.OnHostDown(info)
		}
	}
	dialers.Wait()
	return next
}

// set replaces the session that calls and dials use.
func (rp *remotePeer) set(s *session) {
	rp.mu.Lock()
	defer rp.mu.Unlock()
	rp.sess = s
	rp.info = s.info
	rp.dialErr = nil
	rp.responses.Add(1)
}

// announce reports the peer as up.
func (rp *remotePeer) announce(s *session) {
	rp.mu.Lock()
	rp.up = true
	rp.mu.Unlock()
	rp.peers.metrics.peer(rp.to, s)
	rp.peers.log.Info().Int("peer", int(rp.to)).Stringer("run", s.info.Run).Int("version", s.version).Msg("peer is up")
	if s.route.isRelayed() {
		rp.peers.log.Warn().Int("peer", int(rp.to)).Int("via", int(s.route.via.to)).Msg("peer is reachable only through another broker")
		rp.requestPathCheck()
	}
	for _, x := range rp.peers.stateListeners() {
		x.OnHostUp(s.info)
	}
}

// setDown removes the session. dialErr is nil if there was no attempt to replace it.
func (rp *remotePeer) setDown(dialErr error) {
	rp.mu.Lock()
	rp.sess = nil
	rp.up = false
	rp.dialErr = dialErr
	rp.mu.Unlock()
	rp.peers.metrics.peer(rp.to, nil)
}

// watch pings until the peer is down, and returns the reason.
func (rp *remotePeer) watch(s *session) (reason string) {
	// A peer that fails just after one ping is down a failure timeout later.
	patience := max(rp.peers.cfg.FailureTimeout-rp.peers.pingInterval(), rp.peers.cfg.FailureTimeout/2)
	for {
		control := s.control.conn()
		select {
		case <-rp.ping:
		case <-control.dead():
			if s.control.conn() != control {
				continue // it was retired
			}
			return s.why(downClosed)
		case <-rp.peers.ctx.Done():
			return downClosed
		}
		sent := time.Now()
		ctx, cancel := context.WithTimeout(rp.peers.ctx, patience+rp.peers.opt.Patience())
		err := s.control.ping(ctx)
		cancel()
		rp.peers.opt.OnPing(rp.to, time.Since(sent))
		switch {
		case err == nil:
			rp.pinged(time.Since(sent))
		case errors.Is(err, context.DeadlineExceeded):
			rp.requestPathCheck() // the ping may have waited behind a large call
			return s.why(downSilent)
		default:
			return s.why(downClosed)
		}
	}
}
