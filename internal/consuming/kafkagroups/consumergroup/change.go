package consumergroup

import (
	"maps"
	"slices"
)

// Change is the stored encoding of everything that one operation changed.
type Change struct {
	// Complete marks a Change that holds the entire Group, and applies to a new one.
	Complete bool      `json:"complete,omitempty"`
	Epoch    int32     `json:"epoch"`
	Topics   *[]Topic  `json:"topics,omitempty"` // nil if unchanged
	Members  []*Member `json:"members,omitempty"`
	Removed  []string  `json:"removed,omitempty"` // member ids
}

// unsaved tracks what the next Change must hold.
type unsaved struct {
	epoch, topics bool
	members       map[string]bool
}

func (g *Group) markChanged(mb *Member) {
	if g.unsaved.members == nil {
		g.unsaved.members = map[string]bool{}
	}
	g.unsaved.members[mb.ID] = true
}

// TakeChange returns what has changed since the last call, or nil. The result aliases the Group.
func (g *Group) TakeChange() *Change {
	if !g.unsaved.epoch && !g.unsaved.topics && g.unsaved.members == nil {
		return nil
	}
	c := &Change{Epoch: g.epoch}
	if g.unsaved.topics {
		c.Topics = new(append([]Topic{}, g.topics...)) // null would read as unchanged
	}
	for _, id := range slices.Sorted(maps.Keys(g.unsaved.members)) {
		if mb := g.members[id]; mb != nil {
			c.Members = append(c.Members, mb)
		} else {
			c.Removed = append(c.Removed, id)
		}
	}
	g.unsaved = unsaved{}
	return c
}

// Snapshot returns the entire Group. The result aliases it.
func (g *Group) Snapshot() *Change {
	return &Change{Complete: true, Epoch: g.epoch, Topics: &g.topics, Members: g.Members()}
}

// Apply replays a stored Change.
//
// The log can end with the first records of a repeated batch, which restore an earlier state of
// some members. No client has learned of that batch, so it is safe that the last record takes an
// instance id or a partition from any other member.
func (g *Group) Apply(c *Change) {
	g.epoch = max(g.epoch, c.Epoch)
	if c.Topics != nil {
		g.topics = *c.Topics
	}
	forget := func(mb *Member) {
		if mb != nil {
			g.forget(mb)
		}
	}
	for _, id := range c.Removed {
		forget(g.members[id])
	}
	for _, mb := range c.Members {
		forget(g.members[mb.ID])
		forget(g.static[mb.InstanceID])
		g.index(mb)
		for _, gr := range slices.Concat(mb.Assigned, mb.Revoking) {
			if other := g.owners[gr.partition]; other != nil {
				_, other.Assigned = other.Assigned.split(Grants{gr})
				_, other.Revoking = other.Revoking.split(Grants{gr})
			}
			g.owners[gr.partition] = mb
		}
	}
}
