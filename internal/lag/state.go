package lag

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Never turns off Config.ExpireGroup or Config.ExpireTopic.
const Never = time.Duration(math.MaxInt64)

// Config tunes a State. Zero fields mean their defaults.
type Config struct {
	Cluster string // its name; required
	Limits  Limits

	MinDistance   time.Duration    // commits closer than this count as one; default 0
	ExpireGroup   time.Duration    // a group that has not committed for this long is forgotten; default 7 days
	ExpireTopic   time.Duration    // so is its topic, while the group goes on elsewhere; default 24h; strict: never
	EmptyGrace    time.Duration    // how long a group stays that has lost all its topics; default 5m
	Allow         []*regexp.Regexp // groups to watch match all of them
	Deny          []*regexp.Regexp // and none of these
	MaxPartitions int              // of all groups together; see State.evict; default 1,000,000

	Now func() time.Time // default time.Now
}

// State holds the windows of one cluster. It is the [Sink] of the source that watches that cluster,
// and is safe for concurrent use.
type State struct {
	cfg Config

	mu       sync.RWMutex // guards all below
	topics   map[string]*topic
	ended    time.Time // of the last Ends
	listed   time.Time // of the last Topics
	groups   map[string]*group
	held     int // partitions of all groups
	evicted  int64
	health   Health
	since    time.Time // when health.Up last changed
	lost     time.Time // when the cluster was last seen before its latest outage
	readings map[int32]Reading
	skipped  map[string]int64
	tidied   time.Time
	sampled  time.Time   // when the trends were last extended
	unsaved  atomic.Bool // the last snapshot that Save wrote lacks a change

	partial *PartialRound // the last round, if it was partial
}

// group is the state of a consumer group or a work queue. Times are in Unix ms.
type group struct {
	committed int64 // time of the newest commit
	seen      int64 // when it last had members or a commit
	heard     int64 // when the monitor last received a commit
	emptied   int64 // when it lost its last topic; 0 while it has one
	members   int
	topics    map[string][]*partition
	advances  map[memberKey]advances // of the members that have lately advanced
	history   History
	trends    map[string]Trend // by topic; only those with overdue records
	queue     bool             // it is a work queue
	seenWhole bool             // a complete round has ended since it appeared
	// expired has the last commit to each topic that ExpireTopic has removed, in Unix ms.
	expired map[string]int64
}

// NewState validates cfg, and returns an empty State.
func NewState(cfg Config) (*State, error) {
	if cfg.Cluster == "" {
		return nil, errors.New("lag: cluster name is required")
	}
	if m := cfg.Limits.MinimumComplete; m < 0 || m > 1 {
		return nil, fmt.Errorf("lag: minimum-complete must be between 0 and 1, got %g", m)
	}
	cfg.Limits = cfg.Limits.WithDefaults()
	if l := cfg.Limits; l.StopAfterLeast > l.StopAfterMost {
		return nil, fmt.Errorf("lag: stop-after-least (%v) exceeds stop-after-most (%v)", l.StopAfterLeast, l.StopAfterMost)
	}
	cfg.ExpireGroup = cmp.Or(cfg.ExpireGroup, 7*24*time.Hour)
	cfg.ExpireTopic = cmp.Or(cfg.ExpireTopic, 24*time.Hour)
	cfg.EmptyGrace = cmp.Or(cfg.EmptyGrace, 5*time.Minute)
	cfg.MaxPartitions = cmp.Or(cfg.MaxPartitions, 1_000_000)
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &State{
		cfg: cfg, topics: map[string]*topic{}, groups: map[string]*group{}, readings: map[int32]Reading{}, skipped: map[string]int64{},
	}, nil
}

// Observe implements [Sink].
func (s *State) Observe(seen ...Observation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Now()
	for _, o := range seen {
		switch o := o.(type) {
		case Ends:
			s.takeEnds(o, now)
		case Topics:
			s.takeTopics(o, now)
		case Commits:
			for i := range o.Commits {
				s.takeCommit(&o.Commits[i], now)
			}
		case CommitGone:
			s.dropCommit(o)
		case Members:
			s.takeMembers(o, now)
		case Owners:
			s.takeOwners(o, now)
		case Groups:
			s.takeGroups(o, now)
		case GroupGone:
			s.dropGroup(o.Group)
		case RoundEnd:
			s.endRound(now)
		case PartialRound:
			s.partial = &o
		case Health:
			s.takeHealth(o, now)
		case Reading:
			s.readings[o.Partition] = o
			s.unsaved.Store(true)
		case Skipped:
			s.skipped[o.Reason] += int64(o.Count)
		case Gap:
			s.takeGap(o, now)
		case QueueSample:
			s.takeQueueSample(&o, now)
		case Backlogs:
			for i := range o.Backlogs {
				s.takeBacklog(&o.Backlogs[i], now)
			}
		}
	}
	if !slices.ContainsFunc(seen, isOnDemand) {
		s.sampleTrends(now)
	}
	if now.Sub(s.tidied) >= tidyInterval {
		s.tidied = now
		s.tidy(now)
	}
}

func (s *State) takeHealth(h Health, now time.Time) {
	if s.health.Up && !h.Up {
		s.lost = now
		if !s.ended.IsZero() && s.ended.Before(now) {
			s.lost = s.ended // a source may take a while to give up
		}
	}
	if h.Up != s.health.Up || s.since.IsZero() {
		s.since = now
	}
	h.Ready = h.Ready || s.health.Ready
	s.health = h
}

// tidyInterval is how often expired state is dropped.
const tidyInterval = time.Minute

// tidy drops expired state and extends the history of the remaining groups.
func (s *State) tidy(now time.Time) {
	if s.listed.IsZero() && !s.cfg.Limits.Strict { // the source reports only the topics that groups read
		maps.DeleteFunc(s.topics, func(_ string, t *topic) bool { return !t.isRead() })
	}
	for name, g := range s.groups {
		if s.expired(g, now) {
			s.dropGroup(name)
			continue
		}
		maps.DeleteFunc(g.advances, func(_ memberKey, a advances) bool {
			return now.Sub(time.UnixMilli(a.last)) > s.cfg.Limits.StopAfterMost
		})
		if !s.isBlind() && !s.hasUnreadTopic(name, g) {
			s.recordHistory(g, now)
		}
		if !s.cfg.Limits.Strict {
			s.expireTopics(g, now)
		}
	}
}

func (t *topic) isRead() bool {
	return slices.ContainsFunc(t.parts, func(e ends) bool { return len(e.readers) > 0 })
}

// expired reports whether a group has been empty or inactive for too long.
func (s *State) expired(g *group, now time.Time) bool {
	if g.emptied != 0 && g.emptied < now.Add(-s.cfg.EmptyGrace).UnixMilli() {
		return true
	}
	return !s.cfg.Limits.Strict && g.seen < now.Add(-s.cfg.ExpireGroup).UnixMilli()
}

// newestCommit returns the time of the last commit to parts, or the greatest time if one has a member.
func newestCommit(parts []*partition) (at int64) {
	for _, p := range parts {
		if p.member != (memberKey{}) {
			return math.MaxInt64
		}
		if n := len(p.commits); n > 0 {
			at = max(at, p.commits[n-1].Time)
		}
	}
	return at
}

// Readings implements [Sink].
func (s *State) Readings() []Reading {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.SortedFunc(maps.Values(s.readings), func(a, b Reading) int { return cmp.Compare(a.Partition, b.Partition) })
}

// leaveTopic drops the windows of g on a topic.
func (s *State) leaveTopic(g *group, name string, now time.Time) {
	parts, ok := g.topics[name]
	if !ok {
		return
	}
	if t := s.topics[name]; t != nil {
		for i := range min(len(parts), len(t.parts)) {
			e := &t.parts[i]
			e.readers = slices.DeleteFunc(e.readers, func(r *partition) bool { return r == parts[i] })
			if len(e.readers) == 0 {
				e.readers = nil
			}
			s.dropUnsampledEnds(e)
		}
	}
	s.held -= len(parts)
	delete(g.topics, name)
	delete(g.history, name)
	delete(g.trends, name)
	if len(g.topics) == 0 {
		g.emptied = now.UnixMilli()
	}
	s.unsaved.Store(true)
}

// allowed reports whether a group passes Config.Allow and Config.Deny.
func (s *State) allowed(name string) bool {
	for _, re := range s.cfg.Allow {
		if !re.MatchString(name) {
			return false
		}
	}
	return !slices.ContainsFunc(s.cfg.Deny, func(re *regexp.Regexp) bool { return re.MatchString(name) })
}

func (s *State) groupOf(name string) *group {
	g := s.groups[name]
	if g == nil {
		g = &group{topics: map[string][]*partition{}}
		s.groups[name] = g
	}
	return g
}

// partitionsOf returns the state of g on each partition of a topic, and creates it where needed.
func (s *State) partitionsOf(g *group, name string, t *topic) []*partition {
	parts := g.topics[name]
	for i := len(parts); i < len(t.parts); i++ {
		p := &partition{}
		parts = append(parts, p)
		t.parts[i].readers = append(t.parts[i].readers, p)
		s.held++
	}
	g.topics[name] = parts
	g.emptied = 0
	return parts
}

// evict enforces MaxPartitions. Above it, the groups that committed longest ago are dropped until
// an eighth of the capacity is free. The group keep, which was just updated, always stays.
func (s *State) evict(keep string) {
	if s.held <= s.cfg.MaxPartitions {
		return
	}
	byLastCommit := func(a, b string) int { return cmp.Compare(s.groups[a].committed, s.groups[b].committed) }
	for _, name := range slices.SortedFunc(maps.Keys(s.groups), byLastCommit) {
		if name != keep && s.held > s.cfg.MaxPartitions-s.cfg.MaxPartitions/8 {
			s.dropGroup(name)
			s.evicted++
		}
	}
}

func (s *State) dropCommit(o CommitGone) {
	g := s.groups[o.Group]
	if g == nil || o.Partition < 0 || int(o.Partition) >= len(g.topics[o.Topic]) {
		return
	}
	parts := g.topics[o.Topic]
	p := parts[o.Partition]
	p.commits = nil
	p.streaks = Streaks{}
	p.caughtUp = 0
	p.assumed = false
	s.unsaved.Store(true)
	if slices.ContainsFunc(parts, func(p *partition) bool { return len(p.commits) > 0 || p.listed }) {
		return
	}
	s.leaveTopic(g, o.Topic, s.cfg.Now())
	if len(g.topics) == 0 {
		s.dropGroup(o.Group)
	}
}

func (s *State) takeMembers(o Members, now time.Time) {
	if !s.allowed(o.Group) || len(o.Members) == 0 && s.groups[o.Group] == nil {
		return
	}
	g := s.groupOf(o.Group)
	if len(o.Members) == 0 || !s.cfg.Limits.Strict {
		for _, parts := range g.topics {
			for _, p := range parts {
				p.assign(memberKey{}, now)
				p.listed = p.listed && s.cfg.Limits.Strict
			}
		}
	}
	g.members = len(o.Members)
	if len(o.Members) > 0 {
		g.seen = now.UnixMilli()
	}
	for _, m := range o.Members {
		for _, of := range m.Partitions {
			t := s.topics[of.Topic]
			if t == nil {
				continue
			}
			parts := s.partitionsOf(g, of.Topic, t)
			for _, i := range of.Partitions {
				if i >= 0 && int(i) < len(parts) {
					parts[i].assign(memberKey{m.ID, m.Host, m.ClientID}, now)
					parts[i].listed = true
				}
			}
		}
	}
	s.evict(o.Group)
}

func (p *partition) assign(member memberKey, now time.Time) {
	if p.member != (memberKey{}) {
		p.attended = now.UnixMilli()
	}
	p.member = member
}

func (s *State) takeOwners(o Owners, now time.Time) {
	for _, of := range o.Owners {
		s.noteUncommitted(o.Group, of)
	}
	g := s.groups[o.Group]
	if g == nil {
		return
	}
	for _, of := range o.Owners {
		if parts := g.topics[of.Topic]; of.Partition >= 0 && int(of.Partition) < len(parts) {
			p := parts[of.Partition]
			p.assign(memberKey{id: of.Member}, now)
			p.listed = of.Member != ""
		}
	}
	members := map[string]bool{}
	for _, parts := range g.topics {
		for _, p := range parts {
			if p.member.id != "" {
				members[p.member.id] = true
			}
		}
	}
	g.members = len(members)
	if g.members > 0 {
		g.seen = now.UnixMilli()
	}
}

// justHeard is how long a commit keeps a group that a list omits. That list may be older.
const justHeard = 30 * time.Second

func (s *State) takeGroups(o Groups, now time.Time) {
	known := make(map[string]bool, len(o.Groups))
	for _, name := range o.Groups {
		known[name] = true
	}
	for name, g := range s.groups {
		if !known[name] && g.heard < now.Add(-justHeard).UnixMilli() {
			s.dropGroup(name)
		}
	}
}

func (s *State) dropGroup(name string) {
	g := s.groups[name]
	if g == nil {
		return
	}
	for t := range g.topics {
		s.leaveTopic(g, t, s.cfg.Now())
	}
	delete(s.groups, name)
	s.unsaved.Store(true)
}
