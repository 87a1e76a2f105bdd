package interbroker

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// peerSet keeps connections to every other broker, and sends calls over them.
type peerSet struct {
	*env
	hello     *handshaker
	accepted  *acceptor
	neighbors atomic.Pointer[[]topology.Ordinal] // nil means all peers

	mu      sync.Mutex
	opened  bool
	remotes map[topology.Ordinal]*remotePeer
	states  []PeerStateListener
}

func (ps *peerSet) addListener(l PeerStateListener) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.states = append(ps.states, l)
}

func (ps *peerSet) stateListeners() []PeerStateListener {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Clone(ps.states)
}

// followInterval is how often the broker list is checked.
const followInterval = 500 * time.Millisecond

// open starts dialing each other broker, and then follows the broker list.
func (ps *peerSet) open() {
	ps.mu.Lock()
	was := ps.opened
	ps.opened = true
	ps.mu.Unlock()
	if was {
		return
	}
	ps.follow(ps.disc.Cluster().Known()) // removed brokers may still be decommissioning (O10)
	ps.work.start(ps.schedulePings)
	ps.work.start(func() {
		for wait.Sleep(ps.ctx, max(ps.cfg.HeartbeatInterval, followInterval)) {
			ps.follow(ps.disc.Cluster().Size())
		}
	})
}

// follow starts dialing those of the first n brokers that have no remotePeer.
func (ps *peerSet) follow(n int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for o := range topology.Ordinal(n) {
		ps.begin(o)
	}
}

// begin starts the remotePeer of a broker, unless it has one. The caller holds mu.
func (ps *peerSet) begin(o topology.Ordinal) {
	if o == ps.me || ps.remotes[o] != nil {
		return
	}
	rp := newRemotePeer(ps, o)
	if ps.work.start(rp.run) {
		ps.remotes[o] = rp
	}
}

func (ps *peerSet) remote(o topology.Ordinal) *remotePeer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.remotes[o]
}

func (ps *peerSet) allRemotes() []*remotePeer {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.Collect(maps.Values(ps.remotes))
}

// isUp reports whether a peer is up.
func (ps *peerSet) isUp(o topology.Ordinal) bool {
	_, up := ps.peer(o)
	return up
}

// peer returns a peer's last hello and whether it is up.
func (ps *peerSet) peer(o topology.Ordinal) (topology.BrokerInfo, bool) {
	if o == ps.me {
		return ps.self(), true
	}
	if rp := ps.remote(o); rp != nil {
		return rp.state()
	}
	return topology.BrokerInfo{Ordinal: o}, false
}

// disconnect closes all connections with a peer.
func (ps *peerSet) disconnect(peer topology.Ordinal) {
	isPeer := func(b topology.BrokerInfo) bool { return b.Ordinal == peer }
	ps.accepted.cutInbound(isPeer)
	ps.accepted.cutAccepted(isPeer)
	if s := ps.sessionOf(peer); s != nil {
		s.kill(downRefused)
	}
}

// cutOthers closes the connections from all of a broker's incarnations but the one that responds at its
// address. An incarnation that has started since will dial again.
func (ps *peerSet) cutOthers(info topology.BrokerInfo) {
	other := func(b topology.BrokerInfo) bool { return b.Ordinal == info.Ordinal && !sameRun(b, info) }
	ps.accepted.cutAccepted(other)
	ps.accepted.cutInbound(other)
}

// heard handles the hello of a peer that dialed. It dials back, and ends the session with an older
// incarnation. A delayed hello from an earlier start on the same disk ends nothing.
func (ps *peerSet) heard(info topology.BrokerInfo, from net.Addr) {
	ps.accepted.cutAccepted(func(b topology.BrokerInfo) bool { return supersedes(info, b) })
	_, known := ps.host(info.Ordinal)
	ps.mu.Lock()
	if known && ps.opened {
		ps.begin(info.Ordinal)
	}
	rp := ps.remotes[info.Ordinal]
	if rp != nil {
		rp.hello = time.Now()
		rp.helloSource = hostOf(from)
	}
	ps.mu.Unlock()
	if rp == nil {
		return
	}
	if s := rp.session(); s == nil {
		rp.dialNow()
	} else if supersedes(info, s.info) {
		s.kill(downRestarted)
		rp.dialNow()
	}
}

// hostOf returns the source host of a connection, or "" for the loopback address that all brokers on one
// machine share.
func hostOf(from net.Addr) string {
	at, err := netip.ParseAddrPort(from.String())
	if host := at.Addr().Unmap(); err == nil && host != netip.AddrFrom4([4]byte{127, 0, 0, 1}) && host != netip.IPv6Loopback() {
		return host.String()
	}
	return ""
}

// checkIncarnation rejects a hello from a new incarnation while the current one still responds at the listed address.
// The broker list defines identity, so a second process with that ordinal displaces nothing.
func (ps *peerSet) checkIncarnation(info topology.BrokerInfo) *refusal {
	rp := ps.remote(info.Ordinal)
	if rp == nil {
		return nil
	}
	if s := rp.session(); s == nil || sameRun(s.info, info) {
		return nil
	}
	rp.incarnationCheck.Lock() // concurrent hellos dial one at a time
	defer rp.incarnationCheck.Unlock()
	s := rp.session()
	if s == nil || sameRun(s.info, info) || ps.ctx.Err() != nil {
		return nil
	}
	host, listed := ps.host(info.Ordinal)
	if !listed {
		return nil
	}
	defer ps.beginCall(rp.to)() // a ping ends the dial if the current incarnation hangs
	again, err := rp.connect(s.ctx, route{to: rp.to, host: host, via: s.route.via}, ps.cfg.FailureTimeout/2)
	if err != nil {
		return nil
	}
	again.close()
	if !sameRun(again.info, s.info) {
		return nil
	}
	return &refusal{reason: reasonTwice, detail: fmt.Sprintf("broker %d responds at %s as incarnation %s, but this is incarnation %s at %s: two brokers have this ordinal",
		info.Ordinal, s.info.Host, s.info.Run, info.Run, info.Host)}
}
