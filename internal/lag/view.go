package lag

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// Cluster returns the name of the cluster.
func (s *State) Cluster() string { return s.cfg.Cluster }

// Intervals returns the number of commits in a full window.
func (s *State) Intervals() int { return s.cfg.Limits.Intervals }

// Groups lists the groups that are known, sorted.
func (s *State) Groups() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := s.cfg.Now()
	list := make([]string, 0, len(s.groups))
	for name, g := range s.groups {
		if !s.expired(g, now) {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// GroupsOf lists the groups that read a topic, sorted.
func (s *State) GroupsOf(topic string) []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	list := []string{}
	for name, g := range s.groups {
		if _, ok := g.topics[topic]; ok {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}

// Topics lists the topics that are known, sorted.
func (s *State) Topics() []string {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.Sorted(maps.Keys(s.topics))
}

// HasTopics reports whether Topics would list any, without allocating.
func (s *State) HasTopics() bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return len(s.topics) > 0
}

// TopicEnds returns the end offsets of a topic by partition, or Unknown where none was reported.
func (s *State) TopicEnds(name string) ([]int64, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	t := s.topics[name]
	if t == nil {
		return nil, false
	}
	list := make([]int64, len(t.parts))
	for i := range t.parts {
		end, ok := t.parts[i].newest()
		if !ok {
			end = Unknown
		}
		list[i] = end
	}
	return list, true
}

// Group returns the status of a group, and whether it exists.
func (s *State) Group(name string) (GroupStatus, bool) {
	now := s.cfg.Now()
	if s.cfg.Limits.Strict {
		// Burrow drops an expired group when it is requested.
		s.mu.Lock()
		if g := s.groups[name]; g != nil && s.hasExpiredInBurrow(g, now) {
			s.dropGroup(name)
		}
		s.mu.Unlock()
	}
	s.mu.RLock()
	defer s.mu.RUnlock()
	g := s.groups[name]
	if g == nil || s.expired(g, now) {
		absent := GroupStatus{Cluster: s.cfg.Cluster, Group: name, Status: NotFound, Complete: 1, Partitions: []PartitionStatus{}}
		absent.Incomplete = s.partial != nil
		return absent, false
	}
	return s.judge(name, g, now), true
}

// Select evaluates the named groups, and omits unknown ones.
func (s *State) Select(names []string) (list []GroupStatus) {
	for _, name := range names {
		if g, ok := s.Group(name); ok {
			list = append(list, g)
		}
	}
	return list
}

// All returns the statuses of all groups at one moment, sorted by name.
func (s *State) All() []GroupStatus {
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := s.cfg.Now()
	list := make([]GroupStatus, 0, len(s.groups))
	for name, g := range s.groups {
		isGone := s.expired(g, now) || s.cfg.Limits.Strict && s.hasExpiredInBurrow(g, now)
		if !isGone {
			list = append(list, s.judge(name, g, now))
		}
	}
	slices.SortFunc(list, func(a, b GroupStatus) int { return cmp.Compare(a.Group, b.Group) })
	return list
}

// Forget drops a group's windows on one topic, or the whole group if topic is empty.
func (s *State) Forget(group, topic string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.groups[group]
	if g == nil {
		return
	}
	if topic != "" {
		s.leaveTopic(g, topic, s.cfg.Now())
	}
	if topic == "" || len(g.topics) == 0 {
		s.dropGroup(group)
	}
}

// Report describes the monitor's own state.
type Report struct {
	Health   Health
	Since    time.Time // of the last change between up and down
	Readings []Reading
	Skipped  map[string]int64
	Groups   int
	Windows  int   // partitions of all groups
	Evicted  int64 // groups that were dropped because of Config.MaxPartitions
	Ends     time.Time
	Partial  bool // the last round could not read a part of the cluster
	Strict   bool // statuses follow Burrow's rules
}

// Report returns the monitor's own state.
func (s *State) Report() Report {
	readings := s.Readings()
	s.mu.RLock()
	defer s.mu.RUnlock()
	return Report{
		Health: s.health, Since: s.since, Readings: readings, Groups: len(s.groups), Windows: s.held,
		Evicted: s.evicted, Ends: s.ended, Skipped: maps.Clone(s.skipped), Partial: s.partial != nil, Strict: s.cfg.Limits.Strict,
	}
}
