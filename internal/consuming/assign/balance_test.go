package assign

import (
	"fmt"
	"slices"
	"testing"
)

func balanced(topics, partitions, members int) []Topic {
	ids := make([]string, members)
	for m := range ids {
		ids[m] = fmt.Sprintf("m%03d", m)
	}
	all := make([]Topic, topics)
	for i := range all {
		all[i] = Topic{Members: ids, Owners: Partitions(fmt.Sprint("t", i), partitions, ids)}
	}
	Balance(all)
	return all
}

func TestBalanceAcrossTopics(t *testing.T) {
	for _, shape := range [][2]int{{4, 3}, {2, 12}, {100, 1}, {9, 7}} {
		for members := 1; members <= 30; members++ {
			totals := make([]int, members)
			for _, topic := range balanced(shape[0], shape[1], members) {
				counts := make([]int, members)
				for _, m := range topic.Owners {
					counts[m]++
					totals[m]++
				}
				if slices.Max(counts)-slices.Min(counts) > 1 {
					t.Errorf("%v: one topic is split as %v", shape, counts)
				}
			}
			if slices.Max(totals)-slices.Min(totals) > 1 {
				t.Errorf("%v: totals %v", shape, totals)
			}
		}
	}
}

func TestBalanceIsSticky(t *testing.T) {
	const topics = 240
	for members := 2; members <= 12; members++ {
		before, after, moved := balanced(topics, 1, members-1), balanced(topics, 1, members), 0
		for i := range before {
			if before[i].Owners[0] != after[i].Owners[0] {
				moved++
			}
		}
		if least := topics / members; moved > 3*least {
			t.Errorf("member %d moved %d partitions; the minimum is %d", members, moved, least)
		}
	}
}
