package lag

import (
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// CheckComplete returns topology.ErrUnavailable if the lists of groups may lack some.
func (s *State) CheckComplete() error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.partial != nil {
		return fmt.Errorf("%w: some groups or queues may be missing", topology.ErrUnavailable)
	}
	return nil
}

// ContinueRounds takes over what the rounds of another state have covered. That state must have been
// running until now, and this one must have restored its snapshot.
//
// A snapshot does not hold this knowledge, because a group can add topics while no monitor runs.
func (s *State) ContinueRounds(before *State) {
	before.mu.RLock()
	defer before.mu.RUnlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.partial = before.partial
	for name, g := range s.groups {
		if old := before.groups[name]; old != nil {
			g.seenWhole = old.seenWhole
		}
	}
}

// isUnread reports whether the last round could not read a group's offsets in a topic. The caller holds mu.
func (s *State) isUnread(group, topic string) bool {
	return s.partial != nil && !slices.Contains(s.partial.Read[group], topic)
}

func (s *State) hasUnreadTopic(name string, g *group) bool {
	for topic := range g.topics {
		if s.isUnread(name, topic) {
			return true
		}
	}
	return false
}

// markUnread marks the parts of a group's status that the last round could not read.
func (s *State) markUnread(status *GroupStatus, g *group) {
	if s.partial == nil {
		return
	}
	status.Incomplete = !g.seenWhole // it may have further topics
	for i := range status.Partitions {
		p := &status.Partitions[i]
		if s.isUnread(status.Group, p.Topic) {
			p.Unknown = true
			status.Incomplete = true
		}
	}
}

// UnknownPartitions counts the partitions whose values are outdated or absent.
func (g GroupStatus) UnknownPartitions() (n int) {
	for i := range g.Partitions {
		if g.Partitions[i].Unknown {
			n++
		}
	}
	return n
}

// CheckKnown returns topology.ErrUnavailable if the group's status and totals must not be shown,
// because a partition is unknown, or because the group was not found but may exist.
func (g GroupStatus) CheckKnown() error {
	if n := g.UnknownPartitions(); n > 0 {
		return fmt.Errorf("%w: the lag of group %q is unknown: %d of its %d partitions cannot be read",
			topology.ErrUnavailable, g.Group, n, len(g.Partitions))
	}
	if g.Status == NotFound && g.Incomplete {
		return fmt.Errorf("%w: the lag of group %q is unknown: its offsets cannot be read", topology.ErrUnavailable, g.Group)
	}
	return nil
}
