package placement

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The balanced placement (R5) cuts the ring into slots, one for each partition of a default topic.
// A slot has three seats: its leader and two followers. A broker's home seats are those that it has
// in the ring placement of the next size 3·2^k.
//
// The table starts as the ring of three and adds one broker at a time:
//
//  1. If the broker brings a second or third zone, it replaces a follower wherever R6 needs it.
//  2. It takes its home seats and keeps them. With two or more zones, only the leader seats count.
//  3. The brokers that lead the fewest slots take leader seats from those that lead the most.
//  4. The brokers that store the fewest slots take follower seats in the same way, within R6.
//
// Steps 3 and 4 balance every eighth slot first, then every fourth, every second, and all. These
// tiers are the partitions of topics that were created when the cluster was smaller.
//
// Invariants: every slot satisfies R6, and leaders do not depend on zones. Because the placement of
// n brokers derives from that of n-1, an added broker moves a number of seats that does not grow
// with n. Hashing would also move little, but cannot balance four to eight slots per broker.
//
// Brokers of different releases must compute the same result, so a change needs a feature level.

const (
	homeSlots = 4 // slots that a broker leads in a cluster of 3·2^k
	tiers     = 4 // tier t consists of the slots whose index is a multiple of 2^t
	maxMisses = 6 // zones that search a tier in vain before it counts as balanced; bounds the cost

	// MaxBalanced is the largest cluster that the ring has enough slots to balance.
	MaxBalanced = token.MaxSize / homeSlots
)

// seats holds the replicas of a slot, leader first.
type seats [ReplicationFactor]topology.Ordinal

// load counts slots by tier and broker.
type load [tiers][]int

// table is a balanced placement under construction.
type table struct {
	slots         []seats
	home          []Range // home[s/homeSlots] has the home seats of slot s
	leads, stores load
	zone          []int          // by broker added so far: the lowest ordinal in its zone
	zoneIDs       map[string]int // the same, by zone name
}

// balance returns the ranges of the balanced placement.
func balance(zones Zones) []Range {
	t := table{zoneIDs: map[string]int{}}
	for _, r := range Ring(ReplicationFactor).Ranges {
		t.slots = append(t.slots, slices.Repeat([]seats{seats(r.Replicas)}, homeSlots)...)
	}
	for o, zone := range zones {
		perZone := t.perZone()
		t.addZone(zone)
		if o < ReplicationFactor {
			continue
		}
		if o == token.CeilSize(o) {
			t.double()
		}
		if t.perZone() < perZone {
			t.spreadTo(topology.Ordinal(o))
		}
		t.takeHome(topology.Ordinal(o))
		t.even(&t.leads, t.takeLeader)
		t.even(&t.stores, t.takeFollower)
	}
	return t.ranges()
}

func (t *table) perZone() int { return replicasPerZone(len(t.zoneIDs)) }

// addZone records the zone of the next broker.
func (t *table) addZone(name string) {
	id, ok := t.zoneIDs[name]
	if !ok {
		id = len(t.zone)
	}
	if name != "" {
		t.zoneIDs[name] = id
	}
	t.zone = append(t.zone, id)
}

// double halves every slot.
func (t *table) double() {
	old := t.slots
	t.slots = make([]seats, 2*len(old))
	t.home = Ring(len(t.slots) / homeSlots).Ranges
	for tier := range tiers {
		t.leads[tier], t.stores[tier] = make([]int, len(t.home)), make([]int, len(t.home))
	}
	for s := range t.slots {
		t.slots[s] = old[s/2]
		t.count(s, 1)
	}
}

// count adds delta to the loads of the replicas of slot s.
func (t *table) count(s, delta int) {
	for tier := 0; tier < tiers && s%(1<<tier) == 0; tier++ {
		t.leads[tier][t.slots[s][0]] += delta
		for _, o := range t.slots[s] {
			t.stores[tier][o] += delta
		}
	}
}

// set gives seat i of slot s to broker o.
func (t *table) set(s, i int, o topology.Ordinal) {
	t.count(s, -1)
	t.slots[s][i] = o
	t.count(s, 1)
}

// fits reports whether R6 allows broker o in seat i of slot s.
func (t *table) fits(s, i int, o topology.Ordinal) bool {
	n := 1
	for k, other := range &t.slots[s] {
		if k != i && t.zone[other] == t.zone[o] {
			n++
		}
	}
	return n == 1 || n <= t.perZone()
}

// pinned reports whether broker o must be a replica of slot s, as it is in the ring placement.
func (t *table) pinned(s int, o topology.Ordinal) bool {
	return len(t.zoneIDs) < 2 && slices.Contains(t.home[s/homeSlots].Replicas, o)
}

// canReplace reports whether broker o may become a replica of slot s by taking seat i.
func (t *table) canReplace(s, i int, o topology.Ordinal) bool {
	return t.fits(s, i, o) && !slices.Contains(t.slots[s][:], o) && !t.pinned(s, t.slots[s][i])
}

// seat makes o a replica of slot s and returns its seat. It displaces the fullest broker that it
// can, from seat first on.
func (t *table) seat(s, first int, o topology.Ordinal) int {
	best, most := slices.Index(t.slots[s][:], o), 0
	for i := first; i < ReplicationFactor; i++ {
		if n := t.stores[0][t.slots[s][i]]; n > most && t.canReplace(s, i, o) {
			best, most = i, n
		}
	}
	t.set(s, best, o)
	return best
}

// lead makes o the leader of slot s.
func (t *table) lead(s int, o topology.Ordinal) {
	i := t.seat(s, 0, o)
	t.set(s, i, t.slots[s][0])
	t.set(s, 0, o)
}

// spreadTo is step 1.
func (t *table) spreadTo(o topology.Ordinal) {
	for s := range t.slots {
		for i := 1; i < ReplicationFactor; i++ {
			if !t.fits(s, i, t.slots[s][i]) {
				t.set(s, i, o)
			}
		}
	}
}

// lastHomeSlot returns the last of the slots whose home leader is o.
func (t *table) lastHomeSlot(o topology.Ordinal) int {
	return token.Index(len(t.slots), token.OfOrdinal(int(o))) + homeSlots - 1
}

// takeHome is step 2.
func (t *table) takeHome(o topology.Ordinal) {
	for back := range ReplicationFactor * homeSlots {
		s := (t.lastHomeSlot(o) - back + len(t.slots)) % len(t.slots)
		if back < homeSlots {
			t.lead(s, o)
		} else if t.pinned(s, o) {
			t.seat(s, 1, o)
		}
	}
}

// even is step 3 or 4. In each tier, it lets the least loaded broker take a seat until loads differ
// by at most one, or no zone can take any more. take receives the highest load.
func (t *table) even(l *load, take func(o topology.Ordinal, tier, highest int) bool) {
	for tier := tiers - 1; tier >= 0; tier-- {
		loads, full := l[tier][:len(t.zone)], make([]bool, len(t.zone))
		for misses := 0; misses < maxMisses; {
			highest := slices.Max(loads)
			taker, least := -1, highest-1
			for o, n := range slices.Backward(loads) {
				if n < least && !full[t.zone[o]] {
					taker, least = o, n
				}
			}
			if taker < 0 {
				break
			}
			if !take(topology.Ordinal(taker), tier, highest) {
				full[t.zone[taker]] = true
				misses++
			}
		}
	}
}

// nearby calls visit, until it returns false, for the slots that are in a tier and no higher one.
// It goes backward from o's home, so that o's slots tend to be adjacent and to share their peers.
func (t *table) nearby(o topology.Ordinal, tier int, visit func(s int) bool) {
	step, offset := 2<<tier, 1<<tier
	if tier == tiers-1 {
		step, offset = 1<<tier, 0
	}
	s := (t.lastHomeSlot(o)-offset+len(t.slots))%len(t.slots)/step*step + offset
	for left := len(t.slots) / step; left > 0 && visit(s); left-- {
		if s -= step; s < 0 {
			s += len(t.slots)
		}
	}
}

// takeLeader moves a leader seat to o from the busiest broker that has one to give.
func (t *table) takeLeader(o topology.Ordinal, tier, highest int) bool {
	leads := t.leads[tier]
	slot, most := -1, leads[o]+1
	t.nearby(o, tier, func(s int) bool {
		if from := t.slots[s][0]; leads[from] > most && from != t.home[s/homeSlots].Leader() {
			slot, most = s, leads[from]
		}
		return most < highest
	})
	if slot >= 0 {
		t.lead(slot, o)
	}
	return slot >= 0
}

// takeFollower moves a follower seat to o from the fullest broker that has one to give.
func (t *table) takeFollower(o topology.Ordinal, tier, highest int) bool {
	stores := t.stores[tier]
	slot, seat, most := -1, 0, stores[o]+1
	t.nearby(o, tier, func(s int) bool {
		for i := 1; i < ReplicationFactor; i++ {
			if n := stores[t.slots[s][i]]; n > most && t.canReplace(s, i, o) {
				slot, seat, most = s, i, n
			}
		}
		return most < highest
	})
	if slot >= 0 {
		t.set(slot, seat, o)
	}
	return slot >= 0
}

// ranges merges adjacent slots with the same leader and followers. It orders the followers so that
// the ranges of a leader fail over to different brokers, and otherwise in ring order.
func (t *table) ranges() (list []Range) {
	inherits := map[[2]topology.Ordinal]int{} // slots by leader and first follower
	var last seats
	for s, replicas := range t.slots {
		leader := replicas[0]
		if replicas != last && replicas != (seats{last[0], last[2], last[1]}) {
			distance := func(o topology.Ordinal) uint64 {
				return uint64(token.OfOrdinal(int(o)) - token.OfOrdinal(int(leader)))
			}
			slices.SortFunc(replicas[1:], func(a, b topology.Ordinal) int {
				return cmp.Or(
					cmp.Compare(inherits[[2]topology.Ordinal{leader, a}], inherits[[2]topology.Ordinal{leader, b}]),
					cmp.Compare(distance(a), distance(b)))
			})
			last = replicas
			list = append(list, Range{token.Range{Start: token.At(len(t.slots), s)}, replicas[:]})
		}
		list[len(list)-1].End = token.At(len(t.slots), s+1)
		inherits[[2]topology.Ordinal{leader, last[1]}]++
	}
	return list
}
