package sharegroups

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The members that can read the same topics form a team, and divide the leaders of those topics. By
// default, the Java client fetches from all of its leaders at once and buffers the records, whose leases
// are already running. With one leader it buffers none.
//
// A member gets all partitions of a leader, because one fetch covers them anyway. Assignments may overlap,
// so each heartbeat computes its own, and nothing has to be revoked first.

// undivided stands for the leader of a partition that every member gets.
const undivided topology.Ordinal = -1

// layout has the leaders of the partitions that a member subscribes to.
type layout struct {
	topics  []core.KafkaPartitions // without partitions
	leaders [][]topology.Ordinal   // by topic and partition
	team    uint64                 // a hash of the IDs of the readable topics
}

func (l *layout) add(t *topology.Topic, readable bool, leaderOf func(token.Token) (topology.Ordinal, error)) {
	leaders := make([]topology.Ordinal, t.Partitions)
	for p := range leaders {
		leader, err := leaderOf(t.PartitionToken(topology.Partition(p)))
		if err != nil || !readable {
			leader = undivided
		}
		leaders[p] = leader
	}
	l.topics = append(l.topics, core.KafkaPartitions{TopicID: t.ID, Topic: t.Name})
	l.leaders = append(l.leaders, leaders)
	if readable {
		l.team += binary.BigEndian.Uint64(t.ID[:8]) ^ binary.BigEndian.Uint64(t.ID[8:])
	}
}

// isDivisible reports whether the members of a team can have different partitions.
func (l *layout) isDivisible() bool {
	leaders := slices.Compact(slices.Concat(l.leaders...))
	return len(leaders) > 1
}

// assign returns the partitions for a rank in a team of the given size.
func (l *layout) assign(rank, size int) []core.KafkaPartitions {
	own := l.leadersFor(rank, size)
	assigned := []core.KafkaPartitions{}
	for i, t := range l.topics {
		for p, leader := range l.leaders[i] {
			if leader == undivided || slices.Contains(own, leader) {
				t.Partitions = append(t.Partitions, int32(p))
			}
		}
		if len(t.Partitions) > 0 {
			assigned = append(assigned, t)
		}
	}
	return assigned
}

// leadersFor gives every leader a member. Each further member goes to the leader with the most partitions
// per member.
func (l *layout) leadersFor(rank, size int) (own []topology.Ordinal) {
	partitions := map[topology.Ordinal]int{}
	for _, leader := range slices.Concat(l.leaders...) {
		partitions[leader]++
	}
	delete(partitions, undivided)
	leaders := slices.Sorted(maps.Keys(partitions))
	if rank < len(leaders) || len(leaders) == 0 {
		for i := rank; i < len(leaders); i += size {
			own = append(own, leaders[i])
		}
		return own
	}
	further := map[topology.Ordinal]int{}
	var busiest topology.Ordinal
	for range rank - len(leaders) + 1 {
		busiest = slices.MaxFunc(leaders, func(a, b topology.Ordinal) int {
			return cmp.Compare(partitions[a]*(1+further[b]), partitions[b]*(1+further[a]))
		})
		further[busiest]++
	}
	return []topology.Ordinal{busiest}
}

// rank returns the position of m in its team by seniority, and the team's size. A member that has been
// silent for two intervals does not count, so its leaders are served long before its session ends. For a
// working member, only working ones count (survey.go). The caller holds co.mu.
func (co *Coordinator) rank(group, id string, m *member, heartbeatInterval time.Duration) (rank, size int) {
	activeSince := time.Now().Add(-2 * heartbeatInterval)
	size = 1
	for otherID, other := range co.groups[group] {
		if other == m || other.team != m.team || other.seen.Before(activeSince) {
			continue
		}
		if m.working && !other.working {
			continue
		}
		size++
		if cmp.Or(other.joined.Compare(m.joined), cmp.Compare(otherID, id)) < 0 {
			rank++
		}
	}
	return rank, size
}
