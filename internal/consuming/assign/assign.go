package assign

import (
	"cmp"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/core/token"
)

// Unassigned is the owner of a partition of a group without members.
const Unassigned int32 = -1

// Partitions assigns a topic's partitions to members, which must be sorted and distinct. Element p
// of the result is the index of the owner of partition p, or Unassigned if there are no members. It
// is a pure function, so brokers agree without coordination (docs/internals/groups.md).
//
// The result is balanced: partition counts differ by at most one. It is also sticky: every (member,
// partition) pair has a fixed pseudorandom score, and pairs are taken in score order while the
// member has capacity. A join or leave moves 1.0 to 1.7 times the minimum number of partitions if
// each member has three or more, and about 2.5 times if each has barely more than one.
//
// Scores depend on the topic name, so the remainders of different topics go to different members.
func Partitions(topic string, partitions int, members []string) []int32 {
	owners := slices.Repeat([]int32{Unassigned}, partitions)
	if len(members) == 0 {
		return owners
	}
	a := assignment{
		owners:    owners,
		load:      make([]int, len(members)),
		quota:     partitions / len(members),
		extra:     partitions % len(members),
		remaining: partitions,
	}
	a.hash(topic, members)
	// Generate pairs in score bands of doubling width. The first band has about two pairs per
	// partition and typically places three quarters of the partitions.
	bound := uint64(0)
	for share := 2.0; a.remaining > 0; share *= 2 {
		upto := uint64(math.MaxUint64)
		if f := share / float64(len(members)); f < 1 {
			upto = uint64(f * (1 << 63) * 2)
		}
		a.place(bound, upto)
		if bound = upto; upto == math.MaxUint64 {
			break
		}
	}
	if a.remaining > 0 {
		panic("assign: partition left unassigned although members have capacity")
	}
	return owners
}

// assignment is the state of one call of Partitions.
type assignment struct {
	owners     []int32
	load       []int    // partitions of each member so far
	quota      int      // minimum partitions per member
	extra      int      // members that may still get one more
	remaining  int      // partitions without an owner
	members    []uint64 // hashes
	partitions []uint64
	pairs      []pair
}

// pair is a candidate assignment.
type pair struct {
	score     uint64
	partition int32
	member    int32
}

func (a *assignment) hash(topic string, members []string) {
	a.members = make([]uint64, len(members))
	for i, id := range members {
		a.members[i] = uint64(token.OfString(id))
	}
	salt := uint64(token.OfString(topic))
	a.partitions = make([]uint64, len(a.owners))
	for p := range a.partitions {
		a.partitions[p] = token.Mix(salt + uint64(p+1)*0x9e3779b97f4a7c15)
	}
}

// place assigns the pairs with scores in [from, upto), in order. MaxUint64 is an inclusive bound.
func (a *assignment) place(from, upto uint64) {
	a.pairs = a.pairs[:0]
	for p, owner := range a.owners {
		if owner != Unassigned {
			continue
		}
		for m, h := range a.members {
			if !a.hasCapacity(m) {
				continue
			}
			if s := token.Mix(h ^ a.partitions[p]); s >= from && (s < upto || upto == math.MaxUint64) {
				a.pairs = append(a.pairs, pair{s, int32(p), int32(m)})
			}
		}
	}
	slices.SortFunc(a.pairs, func(x, y pair) int {
		return cmp.Or(cmp.Compare(x.score, y.score), cmp.Compare(x.partition, y.partition), cmp.Compare(x.member, y.member))
	})
	for _, x := range a.pairs {
		if a.owners[x.partition] != Unassigned || !a.hasCapacity(int(x.member)) {
			continue
		}
		if a.load[x.member] == a.quota {
			a.extra--
		}
		a.load[x.member]++
		a.owners[x.partition] = x.member
		a.remaining--
	}
}

func (a *assignment) hasCapacity(m int) bool {
	return a.load[m] < a.quota || a.load[m] == a.quota && a.extra > 0
}
