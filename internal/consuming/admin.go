package consuming

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// Groups lists the groups that have members or stored positions, sorted by name. Where stored positions cannot be read,
// which is logged, it lists what has members.
func (s *Service) Groups(ctx context.Context) []topology.GroupSummary {
	stored, err := s.storedPositions(ctx, "")
	if err != nil {
		s.log.Error().Err(err).Msg("failed to read committed offsets; listing only groups with members")
	}
	type seen struct {
		topics  map[string]bool
		members int
		lag     int64
	}
	groups := map[string]*seen{}
	of := func(name string) *seen {
		if groups[name] == nil {
			groups[name] = &seen{topics: map[string]bool{}}
		}
		return groups[name]
	}
	ends := s.endsOf(ctx, topicsOf(stored))
	sizes := map[uuid.UUID]int64{}
	for _, p := range stored {
		g := of(p.Group)
		if !g.topics[p.Topic.Name] { // on partitions without a stored position it is at the beginning
			g.topics[p.Topic.Name] = true
			g.lag += ends.records(p.Topic, sizes)
		}
		info := ends.info(p.Topic.Log(p.Partition))
		g.lag += lag(info, p.Offset) - lag(info, 0)
	}
	for _, live := range s.liveGroups() {
		g := of(live.name)
		live.mu.Lock()
		g.members = len(live.members)
		for name := range live.subs {
			g.topics[name] = true
		}
		live.mu.Unlock()
	}
	list := make([]topology.GroupSummary, 0, len(groups))
	for _, name := range slices.Sorted(maps.Keys(groups)) {
		g := groups[name]
		list = append(list, topology.GroupSummary{
			Name: name, Members: g.members, Topics: emptyNotNil(slices.Sorted(maps.Keys(g.topics))), Lag: max(0, g.lag),
		})
	}
	return list
}

// records counts the records of a topic, once for all who ask with the same known.
func (e ends) records(t topology.Topic, known map[uuid.UUID]int64) int64 {
	n, ok := known[t.ID]
	if !ok {
		for p := range topology.Partition(t.Partitions) {
			n += lag(e.info(t.Log(p)), 0)
		}
		known[t.ID] = n
	}
	return n
}

// Group describes a group: its members, and where it stands on each partition of the topics that it has positions on or
// members for. ok is false when it has neither. Positions that cannot be read, which is logged, are left out.
func (s *Service) Group(ctx context.Context, name string) (_ topology.GroupDetail, ok bool) {
	stored, err := s.storedPositions(ctx, name)
	if err != nil && ctx.Err() == nil { // else nobody waits for it any more
		s.log.Error().Err(err).Str("group", name).Msg("failed to read committed offsets for group description")
	}
	v := groupView{s: s, at: map[topology.LogID]offsets.GroupOffset{}, topics: map[string]topology.Topic{}, positioned: map[string]bool{}}
	for _, p := range stored {
		v.at[p.Topic.Log(p.Partition)] = p
		v.topics[p.Topic.Name] = p.Topic
		v.positioned[p.Topic.Name] = true
	}
	detail := topology.GroupDetail{Name: name, Members: []topology.GroupMember{}}
	s.mu.RLock()
	live := s.groups[name]
	s.mu.RUnlock()
	if live == nil && len(stored) == 0 {
		return detail, false
	}
	if live != nil {
		v.live(live, &detail)
	}
	v.ends = s.endsOf(ctx, slices.Collect(maps.Values(v.topics)))
	detail.Partitions = v.partitions()
	return detail, true
}

// groupView gathers what Group shows.
type groupView struct {
	s          *Service
	at         map[topology.LogID]offsets.GroupOffset
	topics     map[string]topology.Topic
	positioned map[string]bool // topics with a stored position: the others of their partitions are at the beginning
	owners     map[topology.LogID]string
	ends       ends
}

// live adds the members of g and who owns what.
func (v *groupView) live(g *group, detail *topology.GroupDetail) {
	g.mu.Lock()
	defer g.mu.Unlock()
	subs := g.sortedSubs()
	for _, sub := range subs {
		v.s.reassign(sub)
	}
	detail.Epoch = g.epoch
	v.owners = map[topology.LogID]string{}
	count := map[string]int{}
	for _, sub := range subs {
		if !sub.bound {
			continue
		}
		v.topics[sub.name] = sub.topic
		for p := range topology.Partition(sub.topic.Partitions) {
			if owner := sub.owners.of(p); owner != "" {
				v.owners[sub.topic.Log(p)] = owner
				count[owner]++
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(g.members)) {
		m := g.members[id]
		view := topology.GroupMember{ID: id, Topics: slices.Sorted(maps.Keys(m.topics)), Partitions: count[id]}
		for _, ses := range slices.Concat(m.sessions, m.away) {
			if view.Registered.IsZero() || ses.registered.Before(view.Registered) {
				view.Registered = ses.registered
			}
			if ses.lastSeen.After(view.LastSeen) {
				view.LastSeen = ses.lastSeen
			}
		}
		detail.Members = append(detail.Members, view)
	}
}

func (v *groupView) partitions() []topology.GroupPartition {
	list := []topology.GroupPartition{}
	for _, name := range slices.Sorted(maps.Keys(v.topics)) {
		t := v.topics[name]
		for p := range topology.Partition(t.Partitions) {
			log := t.Log(p)
			info := v.ends.info(log)
			view := topology.GroupPartition{
				Topic: name, Partition: p, Token: t.PartitionToken(p), Start: info.Start, End: info.HighWatermark, Owner: v.owners[log],
				Retries: v.at[log].Retries, DeadLetterStatus: v.at[log].Letters,
			}
			pos, stored := v.at[log]
			if stored || v.positioned[name] {
				view.Committed = &pos.Offset
				view.Lag = lag(info, pos.Offset)
			}
			if stored {
				updated := time.UnixMilli(pos.Timestamp).UTC()
				view.Updated = &updated
			}
			list = append(list, view)
		}
	}
	return list
}

// lag counts the records from a position to the end.
func lag(log data.LogInfo, at topology.Offset) int64 {
	return max(0, int64(log.HighWatermark-max(at, log.Start)))
}

// DeleteGroup removes all positions of a group, what waits to be delivered to it again, and its settings. It returns once that
// is committed.
//
// Errors: topology.ErrConflict while the group has live members, topology.ErrUnknownGroup, and those of the Appender.
func (s *Service) DeleteGroup(ctx context.Context, name string) error {
	if s.liveMembers(name) > 0 {
		return fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	found := false // by an attempt before too
	err := s.hold(ctx, func() error {
		once, err := s.deleteOnce(ctx, name)
		found = found || once
		return err
	})
	if err == nil && !found {
		err = fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	return err
}

// deleteHere is DeleteGroup for the partitions that this broker leads.
func (s *Service) deleteHere(ctx context.Context, name string) error {
	stored, err := s.positions.List(ctx, name, true)
	if err != nil {
		return err
	}
	for _, p := range stored {
		if _, err := s.positions.Load(s.positions.Topic(p.Topic), p.Partition); err != nil {
			return err
		}
	}
	logs, err := s.forgetPositions(name, stored)
	if err != nil {
		return err
	}
	found, err := s.forgetSettings(ctx, name)
	if err != nil {
		return err
	}
	if len(stored) == 0 && !found {
		return fmt.Errorf("%w: %q", topology.ErrUnknownGroup, name)
	}
	if len(logs) == 0 {
		return nil
	}
	return s.positions.Flush(ctx, logs)
}

// forgetPositions removes stored in memory, unless the group has members; none can come meanwhile.
func (s *Service) forgetPositions(name string, stored []offsets.GroupOffset) ([]*offsets.Log, error) {
	if s.liveMembers(name) == 0 {
		s.dismissAway(name)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.groups[name] != nil {
		return nil, fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	logs := make([]*offsets.Log, 0, len(stored))
	for _, p := range stored {
		logs = append(logs, s.positions.Set(s.positions.Topic(p.Topic), p.Partition, name, offsets.Change{Deleted: true}))
	}
	return logs, nil
}

// storedPositions lists the positions of a group, of all groups if name is empty, on topics that exist. It takes the
// views in the local database, brought up to those in memory.
func (s *Service) storedPositions(ctx context.Context, name string) ([]offsets.GroupOffset, error) {
	list, err := s.positions.List(ctx, name, false)
	if err != nil {
		return list, err
	}
	list = append(list, s.storedElsewhere(ctx, name)...)
	offsets.Sort(list)
	return list, nil
}

// topicsOf lists the topics of positions, each once.
func topicsOf(list []offsets.GroupOffset) (topics []topology.Topic) {
	seen := map[uuid.UUID]bool{}
	for i := range list {
		if t := list[i].Topic; !seen[t.ID] {
			seen[t.ID] = true
			topics = append(topics, t)
		}
	}
	return topics
}

func emptyNotNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
