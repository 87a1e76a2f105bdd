package consumergroup

import (
	"cmp"
	"container/heap"
	"slices"
)

// The assignors.
const (
	Uniform = "uniform" // balances the partitions of all topics together, and moves few
	Range   = "range"   // gives a member the same indexes of topics that are partitioned alike
)

// assignor returns the assignor that most members prefer.
func (g *Group) assignor() string {
	votes := map[string]int{}
	for _, mb := range g.members {
		votes[mb.Assignor]++
	}
	if votes[Range] > votes[Uniform] {
		return Range
	}
	return Uniform
}

// topicPlan is one topic's part of a plan. Members are indexes into a list.
type topicPlan struct {
	Topic
	subscribers []int // ascending
	owners      []int // by partition; unowned or a subscriber
}

const unowned = -1

// plan computes the targets of the current epoch, starting from the previous ones. Planning again
// without a change gives the same targets (K6).
func (g *Group) plan() {
	if g.planned {
		return
	}
	// Static members come first, so that they keep their position when a process is replaced.
	members := g.Members()
	slices.SortStableFunc(members, func(a, b *Member) int { return cmp.Compare(cmp.Or(a.InstanceID, "\xff"), cmp.Or(b.InstanceID, "\xff")) })
	plans, byName := make([]*topicPlan, len(g.topics)), map[string]*topicPlan{}
	for i, t := range g.topics {
		plans[i] = &topicPlan{Topic: t, owners: slices.Repeat([]int{unowned}, t.Partitions)}
		byName[t.Name] = plans[i]
	}
	for i, mb := range members {
		for _, name := range mb.subscribed() {
			if t := byName[name]; t != nil {
				t.subscribers = append(t.subscribers, i)
			}
		}
		for _, gr := range mb.target {
			if t := byName[gr.topic]; t != nil && t.ID == gr.topicID && int(gr.index) < t.Partitions {
				if _, subscribes := slices.BinarySearch(t.subscribers, i); subscribes {
					t.owners[gr.index] = i
				}
			}
		}
		mb.target = nil
	}
	plans = slices.DeleteFunc(plans, func(t *topicPlan) bool { return len(t.subscribers) == 0 })

	if g.assignor() == Range {
		assignRanges(plans)
	} else {
		assignUniformly(plans, len(members))
	}

	for _, t := range plans {
		for index, owner := range t.owners {
			members[owner].target = append(members[owner].target, grant{partition: partition{t.ID, int32(index)}, topic: t.Name})
		}
	}
	for _, mb := range members {
		mb.target = mb.target.sorted()
	}
	g.planned = true
}

// assignRanges divides each topic into consecutive ranges. The first ones take the remainder.
func assignRanges(plans []*topicPlan) {
	for _, t := range plans {
		t.owners = t.owners[:0]
		for i, member := range t.subscribers {
			n := t.Partitions / len(t.subscribers)
			if i < t.Partitions%len(t.subscribers) {
				n++
			}
			t.owners = append(t.owners, slices.Repeat([]int{member}, n)...)
		}
	}
}

// assignUniformly gives the unowned partitions to the least loaded subscribers. It then moves
// partitions until no owner has two more than another subscriber of the same topic.
func assignUniformly(plans []*topicPlan, members int) {
	h := &loadHeap{load: make([]int, members), position: make([]int, members)}
	total := 0
	for _, t := range plans {
		total += t.Partitions
		for _, owner := range t.owners {
			if owner != unowned {
				h.load[owner]++
			}
		}
	}
	// pass moves the partitions whose owner matches to the least loaded subscriber.
	pass := func(moves func(owner, least int) bool) (moved bool) {
		for _, t := range plans {
			h.reset(t.subscribers)
			for index, owner := range slices.Backward(t.owners) {
				if least := h.members[0]; moves(owner, least) {
					t.owners[index], moved = least, true
					if h.add(least, 1); owner != unowned {
						h.add(owner, -1)
					}
				}
			}
		}
		return moved
	}
	// Topics with few subscribers have little choice, so they go first.
	slices.SortStableFunc(plans, func(a, b *topicPlan) int { return cmp.Compare(len(a.subscribers), len(b.subscribers)) })
	pass(func(owner, _ int) bool { return owner == unowned })
	// Only members above the average give at first, so that none gives and then has to take.
	average := total / max(1, members)
	for _, keep := range []int{average + 1, average, 0} {
		for pass(func(owner, least int) bool { return h.load[owner] > max(keep, h.load[least]+1) }) {
		}
	}
}

// loadHeap orders some members by their number of partitions.
type loadHeap struct {
	members        []int
	load, position []int // by member
}

func (h *loadHeap) reset(members []int) {
	h.members = h.members[:0]
	for _, member := range members {
		heap.Push(h, member)
	}
}

func (h *loadHeap) add(member, partitions int) {
	h.load[member] += partitions
	heap.Fix(h, h.position[member])
}

func (h *loadHeap) Len() int { return len(h.members) }

func (h *loadHeap) Less(i, j int) bool {
	a, b := h.members[i], h.members[j]
	return h.load[a] < h.load[b] || h.load[a] == h.load[b] && a < b
}

func (h *loadHeap) Swap(i, j int) {
	h.members[i], h.members[j] = h.members[j], h.members[i]
	h.position[h.members[i]], h.position[h.members[j]] = i, j
}

func (h *loadHeap) Push(member any) {
	h.position[member.(int)], h.members = len(h.members), append(h.members, member.(int))
}

func (h *loadHeap) Pop() any {
	last := h.members[len(h.members)-1]
	h.members = h.members[:len(h.members)-1]
	return last
}
