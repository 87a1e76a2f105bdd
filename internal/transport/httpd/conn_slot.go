package httpd

import (
	"container/list"
	"net"
	"net/netip"
	"sync"

	"github.com/rs/zerolog"
)

// Without authentication, no principal has a share of the connections, so one client that leaks them
// would lock out all others. At a full ConnLimit, a new connection therefore displaces one of the
// heaviest address, if that has more than twice as many as the new one's. Otherwise it is rejected.
//
//   - Clients of one address never displace each other, and neither do addresses with similar shares.
//   - A leak at another address leaves a busy proxy two thirds of what the two hold together.
//   - The victim is the newest connection of its address, so those that preceded a leak go last.
//
// Displacing idle connections was rejected, because a leak then takes the place of clients that only
// pause. So was a smaller limit for each address, because all clients may be behind one proxy.

// displaceSample is how many connections are considered. A leak has most of them, so a sample finds it.
const displaceSample = 64

// ConnSlot is the place of one connection in a ConnLimit. It is safe for concurrent use.
type ConnSlot struct {
	limit    *ConnLimit
	addr     netip.Addr
	displace func()

	mu      sync.Mutex // taken before that of any displaceableConns
	hasLeft bool
}

// Admit counts a connection until the slot's Leave, or returns nil if the limit is reached.
//
// Only with byAddress does the connection displace another, or is displaced. That calls displace,
// which must close it. The logger must be rate limited.
func (r *ConnLimit) Admit(remote net.Addr, byAddress bool, warnings *zerolog.Logger, displace func()) *ConnSlot {
	slot := &ConnSlot{limit: r, addr: HostOf(remote), displace: displace}
	for reached := r.take(); reached != nil; reached = r.take() {
		if !byAddress {
			return nil
		}
		victim, held := reached.displaceable.victimOf(slot.addr)
		if victim == nil {
			return nil
		}
		warnings.Warn().Stringer("address", victim.addr).Int("connections", held).
			Msg("connection limit reached; closing a connection of the address that has the most")
		victim.Leave()
		victim.displace()
	}
	slot.mu.Lock() // it may be displaced as soon as the first limit lists it
	defer slot.mu.Unlock()
	for l := r; l != nil && byAddress; l = l.whole {
		l.displaceable.add(slot)
	}
	return slot
}

// HostOf returns the IP address of a client, or the zero Addr.
func HostOf(remote net.Addr) netip.Addr {
	addrPort, _ := netip.ParseAddrPort(remote.String())
	return addrPort.Addr().Unmap()
}

// Leave frees the slot. It may be called repeatedly, and on nil.
func (s *ConnSlot) Leave() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hasLeft {
		return
	}
	s.hasLeft = true
	for l := s.limit; l != nil; l = l.whole {
		l.displaceable.remove(s)
	}
	s.limit.Leave()
}

// displaceableConns is a set of slots. The zero value is empty.
type displaceableConns struct {
	mu     sync.Mutex
	slots  map[*ConnSlot]*list.Element // in byAddr
	byAddr map[netip.Addr]*list.List   // of *ConnSlot, oldest first; none is empty
}

func (d *displaceableConns) add(s *ConnSlot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.slots == nil {
		d.slots = map[*ConnSlot]*list.Element{}
		d.byAddr = map[netip.Addr]*list.List{}
	}
	if d.byAddr[s.addr] == nil {
		d.byAddr[s.addr] = list.New()
	}
	d.slots[s] = d.byAddr[s.addr].PushBack(s)
}

func (d *displaceableConns) remove(s *ConnSlot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removeLocked(s)
}

func (d *displaceableConns) removeLocked(s *ConnSlot) {
	element := d.slots[s]
	if element == nil {
		return
	}
	delete(d.slots, s)
	d.byAddr[s.addr].Remove(element)
	if d.heldLocked(s.addr) == 0 {
		delete(d.byAddr, s.addr)
	}
}

func (d *displaceableConns) heldLocked(addr netip.Addr) int {
	if conns := d.byAddr[addr]; conns != nil {
		return conns.Len()
	}
	return 0
}

// victimOf removes and returns the slot that a new connection displaces, or nil. It also returns
// how many connections the victim's address had.
func (d *displaceableConns) victimOf(newcomer netip.Addr) (victim *ConnSlot, held int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	var heaviest netip.Addr
	sampled := 0
	for s := range d.slots {
		if n := d.heldLocked(s.addr); n > held {
			heaviest, held = s.addr, n
		}
		sampled++
		if sampled == displaceSample {
			break
		}
	}
	own := d.heldLocked(newcomer) + 1
	if held <= 2*own {
		return nil, 0
	}
	victim = d.byAddr[heaviest].Back().Value.(*ConnSlot)
	d.removeLocked(victim)
	return victim, held
}
