package httpd

import (
	"cmp"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// Without authentication, no principal has a share of the connections, so one client that leaks them
// would lock out all others. At a full ConnLimit, a new connection therefore displaces one that
//
//   - has had no request for minIdleTime, or
//   - belongs to an address with more than twice as many connections as the new one's.
//
// Otherwise it is rejected. Busy clients with equal shares thus do not displace each other in turn.
//
// A smaller limit for each address was rejected, because all clients may be behind one proxy.

const (
	minIdleTime = 5 * time.Second
	// displaceSample is how many connections are considered. A leak has most of them, so a sample finds it.
	displaceSample = 64
)

// ConnSlot is the place of one connection in a ConnLimit. It is safe for concurrent use, and its
// methods do nothing on nil.
type ConnSlot struct {
	limit    *ConnLimit
	addr     netip.Addr
	displace func()

	requests atomic.Int32 // in progress
	lastUsed atomic.Int64 // Unix ns
	leaving  sync.Once
}

// Admit counts a connection until the slot's Leave, or returns nil if the limit is reached.
//
// Only with byAddress does the connection displace another, or is displaced. That calls displace,
// which must close it.
func (r *ConnLimit) Admit(remote net.Addr, byAddress bool, displace func()) *ConnSlot {
	slot := &ConnSlot{limit: r, addr: HostOf(remote), displace: displace}
	slot.lastUsed.Store(time.Now().UnixNano())
	for reached := r.take(); reached != nil; reached = r.take() {
		if !byAddress {
			return nil
		}
		victim := reached.displaceable.victimOf(slot)
		if victim == nil {
			return nil
		}
		victim.Leave()
		victim.displace()
	}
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

// ConnSlotOf returns the slot of a connection that a Server accepted, or nil.
func ConnSlotOf(nc net.Conn) *ConnSlot {
	if c := tracked(nc); c != nil {
		return c.slot
	}
	return nil
}

// Begin starts a request.
func (s *ConnSlot) Begin() {
	if s != nil {
		s.requests.Add(1)
	}
}

// End finishes a request.
func (s *ConnSlot) End() {
	if s != nil {
		s.lastUsed.Store(time.Now().UnixNano())
		s.requests.Add(-1)
	}
}

// Leave frees the slot. It may be called repeatedly.
func (s *ConnSlot) Leave() {
	if s == nil {
		return
	}
	s.leaving.Do(func() {
		for l := s.limit; l != nil; l = l.whole {
			l.displaceable.remove(s)
		}
		s.limit.Leave()
	})
}

func (s *ConnSlot) idleTime(now time.Time) time.Duration {
	if s.requests.Load() > 0 {
		return 0
	}
	return now.Sub(time.Unix(0, s.lastUsed.Load()))
}

// displaceableConns is a set of slots. The zero value is empty.
type displaceableConns struct {
	mu     sync.Mutex
	slots  map[*ConnSlot]bool
	byAddr map[netip.Addr]int // no entry is 0
}

func (d *displaceableConns) add(s *ConnSlot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.slots == nil {
		d.slots = map[*ConnSlot]bool{}
		d.byAddr = map[netip.Addr]int{}
	}
	d.slots[s] = true
	d.byAddr[s.addr]++
}

func (d *displaceableConns) remove(s *ConnSlot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.removeLocked(s)
}

func (d *displaceableConns) removeLocked(s *ConnSlot) {
	if !d.slots[s] {
		return
	}
	delete(d.slots, s)
	d.byAddr[s.addr]--
	if d.byAddr[s.addr] == 0 {
		delete(d.byAddr, s.addr)
	}
}

// victimOf removes and returns the slot that a new one displaces, or nil. It prefers the address with the
// most connections, and then the longest idle time.
func (d *displaceableConns) victimOf(newcomer *ConnSlot) (victim *ConnSlot) {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	own := d.byAddr[newcomer.addr] + 1
	sampled := 0
	for s := range d.slots {
		held := d.byAddr[s.addr]
		mayDisplace := s.idleTime(now) >= minIdleTime || held > 2*own
		isBetter := victim == nil || cmp.Or(cmp.Compare(held, d.byAddr[victim.addr]), cmp.Compare(s.idleTime(now), victim.idleTime(now))) > 0
		if mayDisplace && isBetter {
			victim = s
		}
		sampled++
		if sampled == displaceSample {
			break
		}
	}
	d.removeLocked(victim)
	return victim
}
