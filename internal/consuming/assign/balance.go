package assign

import (
	"cmp"
	"slices"
)

// Topic is the assignment of one topic, as returned by Partitions.
type Topic struct {
	Members []string
	Owners  []int32
}

// Balance evens out the members' totals over topics, which must be in the same order on all
// brokers. It moves only the remainder of each topic, so each stays balanced by itself. If all
// members subscribe to the same topics, their totals then differ by at most one.
func Balance(topics []Topic) {
	totals := map[string]int{}
	for _, t := range topics {
		for _, m := range t.Owners {
			if m != Unassigned {
				totals[t.Members[m]]++
			}
		}
	}
	// Every move lowers the sum of the squared totals, so this ends.
	for moved := len(topics) > 1; moved; {
		moved = false
		for _, t := range topics {
			moved = t.moveRemainder(totals) || moved
		}
	}
}

// moveRemainder pairs the busiest members that have an extra partition of t with the idlest that
// have none. It reports whether it moved a partition.
func (t Topic) moveRemainder(totals map[string]int) (moved bool) {
	if len(t.Members) == 0 || len(t.Owners)%len(t.Members) == 0 {
		return false
	}
	type share struct{ member, total, partitions, last int }
	shares := make([]share, len(t.Members))
	for m, id := range t.Members {
		shares[m] = share{member: m, total: totals[id]}
	}
	for p, m := range t.Owners {
		shares[m].partitions++
		shares[m].last = p
	}
	slices.SortFunc(shares, func(a, b share) int { return cmp.Or(a.partitions-b.partitions, a.total-b.total, a.member-b.member) })
	for i, to := range shares {
		from := shares[len(shares)-1-i]
		if from.partitions <= to.partitions || from.total-to.total < 2 {
			break
		}
		t.Owners[from.last] = int32(to.member)
		totals[t.Members[from.member]]--
		totals[t.Members[to.member]]++
		moved = true
	}
	return moved
}
