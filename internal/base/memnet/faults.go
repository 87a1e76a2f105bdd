package memnet

import (
	"math"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// link carries all connections between two hosts, in both directions.
type link struct {
	delay   time.Duration    // one way
	mtu     int              // 0 for none
	healed  chan struct{}    // nil unless the link is cut; closed when the cut ends
	streams map[*stream]bool // those that can still be read

	bottlenecks map[netip.Addr]*bottleneck // by sender
}

func (l *link) isCut() bool { return l.healed != nil }

func (n *Network) link(a, b netip.Addr) *link {
	if b.Less(a) {
		a, b = b, a
	}
	hosts := [2]netip.Addr{a, b}
	if n.links[hosts] == nil {
		n.links[hosts] = &link{streams: map[*stream]bool{}, bottlenecks: map[netip.Addr]*bottleneck{}}
	}
	return n.links[hosts]
}

// Delay sets the time that later writes take from either host to the other.
func (n *Network) Delay(a, b string, oneWay time.Duration) {
	n.lock()
	defer n.mu.Unlock()
	n.link(netip.MustParseAddr(a), netip.MustParseAddr(b)).delay = oneWay
}

// Cut holds back all traffic between two hosts until Heal. Neither host gets an error.
func (n *Network) Cut(a, b string) {
	n.lock()
	defer n.mu.Unlock()
	l := n.link(netip.MustParseAddr(a), netip.MustParseAddr(b))
	if !l.isCut() {
		l.healed = make(chan struct{})
	}
}

// LimitPackets holds back each write of more than mtu bytes between two hosts until Heal, and with it
// the rest of its connection.
func (n *Network) LimitPackets(a, b string, mtu int) {
	n.lock()
	defer n.mu.Unlock()
	n.link(netip.MustParseAddr(a), netip.MustParseAddr(b)).mtu = mtu
}

// Heal ends all cuts, limits and delays. Bytes that are in flight keep their time of arrival.
func (n *Network) Heal() {
	n.lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		l.delay = 0
		l.mtu = 0
		for _, b := range l.bottlenecks {
			b.release(math.MaxInt)
		}
		clear(l.bottlenecks)
		if l.isCut() {
			close(l.healed)
			l.healed = nil
		}
		for s := range l.streams {
			s.changed.Broadcast()
		}
	}
}

// Down resets all connections of a host, and refuses new ones from and to it until Up. To other
// hosts, it looks as if its process had been killed.
func (n *Network) Down(host string) {
	n.lock()
	defer n.mu.Unlock()
	addr := netip.MustParseAddr(host)
	n.down[addr] = true
	for hosts, l := range n.links {
		if slices.Contains(hosts[:], addr) {
			for s := range l.streams {
				s.abort(syscall.ECONNRESET)
			}
		}
	}
}

// Up lets a host connect again after Down.
func (n *Network) Up(host string) {
	n.lock()
	defer n.mu.Unlock()
	delete(n.down, netip.MustParseAddr(host))
}
