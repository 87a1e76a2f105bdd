package lag

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

func (s *State) takeUnreadable(o Unreadable) {
	for _, g := range s.groups {
		g.unreadable = false
	}
	for _, name := range o.Groups {
		if s.allowed(name) {
			s.groupOf(name).unreadable = true
		}
	}
}

// MarkUnknown marks all partitions of the group as unknown.
func (g *GroupStatus) MarkUnknown() {
	g.Incomplete = true
	for i := range g.Partitions {
		g.Partitions[i].Unknown = true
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
