package members

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file implements the views of membership that the packages below have. They never see the group's lock.

// Describe implements groupadmin.Members.
func (tb *Table) Describe(name string) (a groupadmin.Assignment, ok bool) {
	g := tb.Group(name)
	if g == nil {
		return a, false
	}
	g.Lock()
	defer g.Unlock()
	subs := g.sortedSubs()
	for _, sub := range subs {
		sub.Reassign()
	}
	a.Epoch = g.Epoch
	a.Owners = map[topology.LogID]string{}
	count := map[string]int{}
	for _, sub := range subs {
		if !sub.Bound {
			continue
		}
		a.Topics = append(a.Topics, sub.Topic)
		for p := range topology.Partition(sub.Topic.Partitions) {
			if owner := sub.Owners.Of(p); owner != "" {
				a.Owners[sub.Topic.Log(p)] = owner
				count[owner]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.Members)) {
		m := g.Members[id]
		view := topology.GroupMember{ID: id, Topics: slices.Sorted(maps.Keys(m.topics)), Partitions: count[id]}
		for _, ses := range slices.Concat(m.Sessions, m.disconnected) {
			if view.Registered.IsZero() || ses.registered.Before(view.Registered) {
				view.Registered = ses.registered
			}
			if seen := ses.liveness.last(); seen.After(view.LastSeen) {
				view.LastSeen = seen
			}
		}
		a.Members = append(a.Members, view)
	}
	return a, true
}

// Summaries implements groupadmin.Members.
func (tb *Table) Summaries() (list []topology.GroupSummary) {
	for _, g := range tb.LiveGroups() {
		g.Lock()
		list = append(list, topology.GroupSummary{Name: g.Name, Members: len(g.Members), Topics: slices.Collect(maps.Keys(g.Subs))})
		g.Unlock()
	}
	return list
}

// LiveMembers implements groupadmin.Members.
func (tb *Table) LiveMembers(name string) int {
	g := tb.GroupOrEmpty(name)
	g.Lock()
	defer g.Unlock()
	return g.live()
}

// Owner implements groupadmin.Members.
func (tb *Table) Owner(name, topic string, p topology.Partition) (member string, subscribed bool) {
	g := tb.GroupOrEmpty(name)
	g.Lock()
	defer g.Unlock()
	sub := g.Subs[topic]
	if sub == nil {
		return "", false
	}
	sub.Reassign() // a member that hangs sends no poll that would do so
	return sub.Owners.Of(p), sub.Bound
}

// Seek implements groupadmin.Members.
func (tb *Table) Seek(name string, t *topology.Topic, changes []topology.PositionChange, force bool, store func()) (live int) {
	g, unlock := tb.LockGroup(name)
	defer unlock()
	live = g.live()
	if live > 0 && !force {
		return live
	}
	store()
	sub := g.Subs[t.Name]
	for _, c := range changes {
		if sub.Has(t.ID, c.Partition) { // the cursor of a partition that was just added will start at the stored offset
			sub.Cursors.Seek(c.Partition, c.To)
		}
	}
	g.wakeAll()
	return 0
}

// WhileUnsubscribed implements groupadmin.Members.
func (tb *Table) WhileUnsubscribed(name, topic string, fn func()) bool {
	if tb.LiveMembers(name) == 0 {
		tb.evictDisconnected(name)
	}
	g, unlock := tb.LockGroup(name)
	defer unlock()
	if g.Subs[topic] != nil {
		return false
	}
	fn()
	return true
}

// WhileEmpty implements groupstate.Members.
func (tb *Table) WhileEmpty(name string, fn func()) bool {
	tb.mu.RLock()
	defer tb.mu.RUnlock()
	isEmpty := tb.groups[name] == nil
	if isEmpty {
		fn()
	}
	return isEmpty
}

// DeleteOffsets implements groupstate.Members. It first ends the grace period of disconnected members.
func (tb *Table) DeleteOffsets(name string, stored []offsets.GroupOffset) (logs []*offsets.Log, _ error) {
	if tb.LiveMembers(name) == 0 {
		tb.evictDisconnected(name)
	}
	if !tb.WhileEmpty(name, func() {
		for _, p := range stored {
			logs = append(logs, tb.cfg.Store.Set(tb.cfg.Store.Topic(*p.Topic), p.Partition, name, offsets.Change{Deleted: true}))
		}
	}) {
		return nil, fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	return logs, nil
}

// IsMember implements blocked.Members.
func (tb *Table) IsMember(name, id string) bool {
	g := tb.GroupOrEmpty(name)
	g.Lock()
	defer g.Unlock()
	return g.Members[id] != nil
}

// Revoke implements blocked.Members.
func (tb *Table) Revoke(name string, t *topology.Topic, p topology.Partition, change func(delivered topology.Offset) (topology.Offset, error)) error {
	g, unlock := tb.LockGroup(name)
	defer unlock()
	sub := g.Subs[t.Name]
	if !sub.Has(t.ID, p) {
		_, err := change(0)
		return err
	}
	var delivered topology.Offset
	if c := sub.Cursors.Cursor(p); c != nil {
		delivered = c.Next()
	}
	committed, err := change(delivered)
	if err != nil {
		return err
	}
	sub.Cursors.Seek(p, committed)
	g.wakeAll()
	return nil
}
