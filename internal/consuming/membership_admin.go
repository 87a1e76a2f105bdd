package consuming

import (
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/groupadmin"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
)

// This file implements the views of membership that the packages below have. They never see group.mu.

// Describe implements groupadmin.Members.
func (ms *membership) Describe(name string) (a groupadmin.Assignment, ok bool) {
	g := ms.group(name)
	if g == nil {
		return a, false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	subs := g.sortedSubs()
	for _, sub := range subs {
		sub.reassign()
	}
	a.Epoch, a.Owners = g.epoch, map[topology.LogID]string{}
	count := map[string]int{}
	for _, sub := range subs {
		if !sub.bound {
			continue
		}
		a.Topics = append(a.Topics, sub.topic)
		for p := range topology.Partition(sub.topic.Partitions) {
			if owner := sub.owners.of(p); owner != "" {
				a.Owners[sub.topic.Log(p)] = owner
				count[owner]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		m := g.members[id]
		view := topology.GroupMember{ID: id, Topics: slices.Sorted(maps.Keys(m.topics)), Partitions: count[id]}
		for _, ses := range slices.Concat(m.sessions, m.disconnected) {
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
func (ms *membership) Summaries() (list []topology.GroupSummary) {
	for _, g := range ms.liveGroups() {
		g.mu.Lock()
		list = append(list, topology.GroupSummary{Name: g.name, Members: len(g.members), Topics: slices.Collect(maps.Keys(g.subs))})
		g.mu.Unlock()
	}
	return list
}

// LiveMembers implements groupadmin.Members.
func (ms *membership) LiveMembers(name string) int {
	g := ms.groupOrEmpty(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.live()
}

// Owner implements groupadmin.Members.
func (ms *membership) Owner(name, topic string, p topology.Partition) (member string, subscribed bool) {
	g := ms.groupOrEmpty(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := g.subs[topic]
	if sub == nil {
		return "", false
	}
	sub.reassign() // a member that hangs sends no poll that would do so
	return sub.owners.of(p), sub.bound
}

// Seek implements groupadmin.Members.
func (ms *membership) Seek(name string, t *topology.Topic, changes []topology.PositionChange, force bool, store func()) (live int) {
	g, unlock := ms.lockGroup(name)
	defer unlock()
	live = g.live()
	if live > 0 && !force {
		return live
	}
	store()
	sub := g.subs[t.Name]
	for _, c := range changes {
		if sub.has(t.ID, c.Partition) { // the cursor of a partition that was just added will start at the stored offset
			sub.cursors.Seek(c.Partition, c.To)
		}
	}
	g.wakeAll()
	return 0
}

// WhileUnsubscribed implements groupadmin.Members.
func (ms *membership) WhileUnsubscribed(name, topic string, fn func()) bool {
	if ms.LiveMembers(name) == 0 {
		ms.evictDisconnected(name)
	}
	g, unlock := ms.lockGroup(name)
	defer unlock()
	if g.subs[topic] != nil {
		return false
	}
	fn()
	return true
}

// WhileEmpty implements groupstate.Members.
func (ms *membership) WhileEmpty(name string, fn func()) bool {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	isEmpty := ms.groups[name] == nil
	if isEmpty {
		fn()
	}
	return isEmpty
}

// DeleteOffsets implements groupstate.Members. It first ends the grace period of disconnected members.
func (ms *membership) DeleteOffsets(name string, stored []offsets.GroupOffset) (logs []*offsets.Log, _ error) {
	if ms.LiveMembers(name) == 0 {
		ms.evictDisconnected(name)
	}
	if !ms.WhileEmpty(name, func() {
		for _, p := range stored {
			logs = append(logs, ms.store.Set(ms.store.Topic(*p.Topic), p.Partition, name, offsets.Change{Deleted: true}))
		}
	}) {
		return nil, fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	return logs, nil
}

// IsMember implements blocked.Members.
func (ms *membership) IsMember(name, id string) bool {
	g := ms.groupOrEmpty(name)
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members[id] != nil
}

// Revoke implements blocked.Members.
func (ms *membership) Revoke(name string, t *topology.Topic, p topology.Partition, change func(delivered topology.Offset) (topology.Offset, error)) error {
	g, unlock := ms.lockGroup(name)
	defer unlock()
	sub := g.subs[t.Name]
	if !sub.has(t.ID, p) {
		_, err := change(0)
		return err
	}
	var delivered topology.Offset
	if c := sub.cursors.Cursor(p); c != nil {
		delivered = c.Next()
	}
	committed, err := change(delivered)
	if err != nil {
		return err
	}
	sub.cursors.Seek(p, committed)
	g.wakeAll()
	return nil
}
