package consuming

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"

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
		g := of(p.group)
		if !g.topics[p.topic.Name] { // on partitions without a stored position it is at the beginning
			g.topics[p.topic.Name] = true
			g.lag += ends.records(p.topic, sizes)
		}
		info := ends.info(p.topic.Log(p.partition))
		g.lag += lag(info, p.offset) - lag(info, 0)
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
	v := groupView{s: s, at: map[topology.LogID]storedPosition{}, topics: map[string]topology.Topic{}, positioned: map[string]bool{}}
	for _, p := range stored {
		v.at[p.topic.Log(p.partition)] = p
		v.topics[p.topic.Name] = p.topic
		v.positioned[p.topic.Name] = true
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
	at         map[topology.LogID]storedPosition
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
				Retries: v.at[log].retries, DeadLetterStatus: v.at[log].letters,
			}
			pos, stored := v.at[log]
			if stored || v.positioned[name] {
				view.Committed = &pos.offset
				view.Lag = lag(info, pos.offset)
			}
			if stored {
				updated := time.UnixMilli(pos.timestamp).UTC()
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
	if s.cfg.Cluster != nil {
		return s.deleteAround(ctx, name)
	}
	return s.deleteHere(ctx, name)
}

// deleteHere is DeleteGroup for the partitions that this broker leads.
func (s *Service) deleteHere(ctx context.Context, name string) error {
	if s.cfg.Cluster != nil {
		if err := s.coverLed(ctx, true); err != nil {
			return fmt.Errorf("delete group %q: %w", name, err)
		}
	}
	stored, err := s.storedHere(ctx, name)
	if err != nil {
		return err
	}
	for _, p := range stored {
		if _, err := s.positions.ensure(s.positions.of(p.topic), p.partition); err != nil {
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
	return s.positions.flush(ctx, logs)
}

// forgetPositions removes stored in memory, unless the group has members; none can come meanwhile.
func (s *Service) forgetPositions(name string, stored []storedPosition) ([]*positionLog, error) {
	if s.liveMembers(name) == 0 {
		s.dismissAway(name)
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.groups[name] != nil {
		return nil, fmt.Errorf("%w: group %q has live members", topology.ErrConflict, name)
	}
	logs := make([]*positionLog, 0, len(stored))
	for _, p := range stored {
		logs = append(logs, s.positions.set(s.positions.of(p.topic), p.partition, name, change{gone: true}))
	}
	return logs, nil
}

// storedPosition is one entry of storedPositions.
type storedPosition struct {
	group     string
	topic     topology.Topic
	partition topology.Partition
	position
	retries int // records that await redelivery
	letters topology.DeadLetterStatus
}

// storedPositions lists the positions of a group, of all groups if name is empty, on topics that exist. It takes the
// views in the local database, brought up to those in memory.
func (s *Service) storedPositions(ctx context.Context, name string) ([]storedPosition, error) {
	list, err := s.storedHere(ctx, name)
	if err != nil || s.cfg.Cluster == nil {
		return list, err
	}
	list = append(list, s.storedElsewhere(ctx, name)...)
	sortStored(list)
	return list, nil
}

// storedHere is storedPositions for the partitions that this broker leads.
func (s *Service) storedHere(ctx context.Context, name string) ([]storedPosition, error) {
	if err := s.recoverViews(ctx); err != nil {
		return nil, err
	}
	if err := s.positions.save(); err != nil {
		return nil, err
	}
	var list []storedPosition
	topics := map[uuid.UUID]topology.Topic{}
	err := s.cfg.KV.Scan([]byte(viewPrefix), func(key, value []byte) error {
		log, group, ok := parseViewKey(key)
		if !ok || group == "" || name != "" && group != name {
			return nil
		}
		t, known := topics[log.Topic]
		if !known {
			t, _ = s.cfg.Topics.ByID(log.Topic)
			topics[log.Topic] = t
		}
		if int(log.Partition) >= t.Partitions {
			return nil // of a topic that is gone
		}
		if !s.leads(t, log.Partition) {
			return nil // the view is of a time when this broker led it
		}
		p, err := decodePosition(value)
		if err != nil {
			return fmt.Errorf("%w: key %x: %w", errView, key, err)
		}
		list = append(list, storedPosition{group: group, topic: t, partition: log.Partition, position: p})
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("list committed offsets: %w", err)
	}
	s.overlay(&list, name)
	return list, s.countRetries(list)
}

// countRetries fills in the pending retries and stuck dead letters of each entry.
func (s *Service) countRetries(list []storedPosition) error {
	stored := map[string]int{} // by key of the view of the position beside
	err := s.cfg.KV.Scan([]byte(keptPrefix), func(key, value []byte) error {
		log, k, ok := parseViewKey(key)
		if !ok {
			return nil
		}
		if group, _, ok := parseRetryKey(k); ok {
			if r, err := decodeRetry(value); err == nil && !r.done {
				stored[string(viewKey(log, group))]++
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list committed offsets: %w", err)
	}
	for i := range list {
		p := &list[i]
		if l := s.positions.loaded(p.topic.Log(p.partition)); l != nil {
			p.retries, p.letters = l.waiting(p.group), l.stuckLetters(p.group)
		} else {
			p.retries = stored[string(viewKey(p.topic.Log(p.partition), p.group))]
		}
	}
	return nil
}

// overlay puts positions in that are not written yet, as commits of polls for a moment.
func (s *Service) overlay(list *[]storedPosition, name string) {
	s.positions.mu.Lock()
	dirty := slices.Collect(maps.Keys(s.positions.dirty))
	s.positions.mu.Unlock()
	newer := make(map[topology.LogID]bool, len(dirty))
	for _, l := range dirty {
		newer[l.of] = true
	}
	*list = slices.DeleteFunc(*list, func(p storedPosition) bool { return newer[p.topic.Log(p.partition)] })
	for _, l := range dirty {
		t, ok := s.cfg.Topics.ByID(l.of.Topic)
		if !ok || !s.leads(t, l.of.Partition) {
			continue
		}
		for g, p := range l.groups() {
			if name == "" || g == name {
				*list = append(*list, storedPosition{group: g, topic: t, partition: l.of.Partition, position: p})
			}
		}
	}
	sortStored(*list)
}

// topicsOf lists the topics of positions, each once.
func topicsOf(list []storedPosition) (topics []topology.Topic) {
	seen := map[uuid.UUID]bool{}
	for i := range list {
		if t := list[i].topic; !seen[t.ID] {
			seen[t.ID] = true
			topics = append(topics, t)
		}
	}
	return topics
}

func sortStored(list []storedPosition) {
	slices.SortFunc(list, func(a, b storedPosition) int {
		return cmp.Or(cmp.Compare(a.group, b.group), cmp.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.partition, b.partition))
	})
}

// recoverViews loads, once in a run, the positions that the local database does not know: those that were committed shortly
// before a crash, on partitions that nobody has asked for since.
func (s *Service) recoverViews(ctx context.Context) error {
	if s.cfg.Cluster != nil {
		return s.coverLed(ctx, false)
	}
	if s.recovered.Load() {
		return nil
	}
	applied := map[topology.LogID]topology.Offset{}
	err := s.cfg.KV.Scan([]byte(viewPrefix), func(key, value []byte) error {
		if log, group, ok := parseViewKey(key); ok && group == "" {
			at, whole, ok := parseApplied(value)
			if !ok {
				return fmt.Errorf("%w: key %x", errView, key)
			}
			if whole {
				applied[log] = at
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("list committed offsets: %w", err)
	}
	for _, t := range s.cfg.Topics.List() {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		positions := topology.PositionsTopic(t.ID)
		for p := range topology.Partition(t.Partitions) {
			end := s.cfg.Logs.Info(topology.LogID{Topic: positions, Partition: p}).HighWatermark
			if at, ok := applied[t.Log(p)]; end == 0 || ok && at == end {
				continue
			}
			if _, err := s.positions.ensure(s.positions.of(t), p); err != nil && !errors.Is(err, topology.ErrNotLeader) {
				return err
			}
		}
	}
	s.recovered.Store(true)
	return nil
}

func emptyNotNil[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}
