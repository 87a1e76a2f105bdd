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
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Never turns off Config.ExpireGroup or Config.ExpireTopic.
const Never = time.Duration(math.MaxInt64)

// Config tunes a State. Zero fields mean their defaults.
type Config struct {
	Cluster string // its name; required
	Limits  Limits

	MinDistance   time.Duration    // commits closer than this are taken for one; default 0
	ExpireGroup   time.Duration    // a group that has not committed for this long is forgotten; default 7 days
	ExpireTopic   time.Duration    // so is its topic, while the group goes on elsewhere; default 24h; strict: never
	EmptyGrace    time.Duration    // how long a group stays that has lost all its topics; default 5m
	Allow         []*regexp.Regexp // groups to watch match all of them
	Deny          []*regexp.Regexp // and none of these
	MaxPartitions int              // partitions of all groups; above, groups that committed longest ago are forgotten; default 1,000,000

	Now func() time.Time // default time.Now
}

// State holds the windows of one cluster. It is the [Sink] of the source that watches it. All methods may be called from any goroutine.
type State struct {
	cfg Config

	mu       sync.RWMutex // guards all below
	topics   map[string]*topic
	ended    time.Time // when ends came last
	listed   time.Time // when the whole list of topics came last
	groups   map[string]*group
	held     int // partitions of all groups
	evicted  int64
	health   Health
	since    time.Time // of health.Up
	lost     time.Time // up to when the cluster was seen before it ended last
	readings map[int32]Reading
	skipped  map[string]int64
	tidied   time.Time
	sampled  time.Time // when the trends were last extended
	changes  int64     // grows with what a snapshot has to hold

	partial *PartialRound // the last round, if it was partial
}

type topic struct {
	id    [16]byte
	parts []ends
}

// ends are the newest ends of a partition, oldest first.
type ends struct {
	start   int64
	list    []sample
	readers []*partition
	margins topology.Margins
}

// count returns the offsets of [from, to) that may hold records.
func (e *ends) count(from, to int64) int64 {
	return e.margins.Count(topology.Offset(from), topology.Offset(to))
}

type sample struct {
	at  int64 // ms
	end int64
}

func (e *ends) newest() (int64, bool) {
	if e == nil || len(e.list) == 0 {
		return 0, false
	}
	return e.list[len(e.list)-1].end, true
}

type group struct {
	committed int64 // time of the newest commit, ms
	seen      int64 // when it had members or a commit last, ms
	heard     int64 // when the monitor heard of a commit last, ms
	emptied   int64 // when its last topic went, ms; 0 while it has one
	members   int
	topics    map[string][]*partition
	history   History
	trends    map[string]Trend // by topic; only those with overdue records
	queue     bool             // it is a work queue
	seenWhole bool             // a complete round has ended since it appeared
	// expired has the last commit to each topic that ExpireTopic has removed, in Unix ms.
	expired map[string]int64
}

// partition is where a group stands on a partition.
type partition struct {
	commits         []Slot
	streaks         Streaks
	sample          trendSample
	caughtUp        int64
	owner, clientID string
	member          string
	listed          bool
	assumed         bool // see Commit.Assumed
	waits           waits
	failures        Failures
	loss            Loss
	retentionUsed   float64
	committedAt     int64       // Unix ms; unlike a slot, never the time of a sample
	scan            *scan       // of its backlog; nil if there was none
	queue           *queueState // nil in a consumer group
	rounds          int         // that have ended since the last report

	follows topology.Waits // see Commit.Follows
	waited  int64          // when it was last seen waiting for them, Unix ms
}

// waits is what is known of the records behind a position.
type waits struct {
	offset int64 // the position
	bytes  int64
	since  int64 // when the first of them was written, ms; 0 when not known
}

// NewState checks cfg.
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
			if o.Up != s.health.Up || s.since.IsZero() {
				if s.health.Up {
					s.lost = now
					if !s.ended.IsZero() && s.ended.Before(now) {
						s.lost = s.ended // the last that was seen of it: a source may take a while to give up
					}
				}
				s.since = now
			}
			o.Ready = o.Ready || s.health.Ready
			s.health = o
		case Reading:
			s.readings[o.Partition] = o
			s.changes++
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

// tidyInterval is how often what has expired is let go.
const tidyInterval = time.Minute

// tidy drops expired state and extends the history of the remaining groups.
func (s *State) tidy(now time.Time) {
	maps.DeleteFunc(s.topics, func(_ string, t *topic) bool {
		return s.listed.IsZero() && !s.cfg.Limits.Strict && !t.isRead() // known by its readers alone
	})
	for name, g := range s.groups {
		if s.expired(g, now) {
			s.dropGroup(name)
			continue
		}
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

// expired tells whether a group is not to be shown any more.
func (s *State) expired(g *group, now time.Time) bool {
	if g.emptied != 0 && g.emptied < now.Add(-s.cfg.EmptyGrace).UnixMilli() {
		return true
	}
	return !s.cfg.Limits.Strict && g.seen < now.Add(-s.cfg.ExpireGroup).UnixMilli()
}

// newestCommit is when a group committed last to one of parts, ms; never is too early for one that a member has.
func newestCommit(parts []*partition) (at int64) {
	for _, p := range parts {
		if p.owner != "" || p.member != "" {
			return math.MaxInt64
		}
		if n := len(p.commits); n > 0 {
			at = max(at, p.commits[n-1].Time)
		}
	}
	return at
}

func (s *State) takeBacklog(b *Backlog, now time.Time) {
	g := s.groups[b.Group]
	if g == nil || b.Partition < 0 || int(b.Partition) >= len(g.topics[b.Topic]) {
		return
	}
	p := g.topics[b.Topic][b.Partition]
	p.failures, p.committedAt = b.Failures, b.Committed
	if t := s.topics[b.Topic]; t != nil && int(b.Partition) < len(t.parts) {
		s.takeRetention(p, &t.parts[b.Partition], b, now)
	}
	p.waits = waits{offset: b.Offset, bytes: b.Bytes, since: 0}
	if b.Since.IsZero() {
		return
	}
	p.waits.since = b.Since.UnixMilli()
	if n := len(p.commits); n > 0 && p.commits[n-1].Time < p.waits.since && !s.cfg.Limits.Strict {
		p.caughtUp = max(p.caughtUp, p.waits.since) // until then there was nothing to read
	}
}

// Readings implements [Sink].
func (s *State) Readings() []Reading {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return slices.SortedFunc(maps.Values(s.readings), func(a, b Reading) int { return cmp.Compare(a.Partition, b.Partition) })
}

// maxTopicPartitions bounds what a number from outside can make a topic hold.
const maxTopicPartitions = 1 << 20

// topicOf is the topic of that name with at least so many partitions.
func (s *State) topicOf(name string, partitions int32) *topic {
	t := s.topics[name]
	if t == nil {
		t = &topic{}
		s.topics[name] = t
	}
	if n := int(min(partitions, maxTopicPartitions)); n > len(t.parts) {
		// Readers keep no pointers into parts, so the slice may move.
		t.parts = append(t.parts, make([]ends, n-len(t.parts))...)
	}
	return t
}

func (s *State) takeEnds(o Ends, now time.Time) {
	if o.At.IsZero() {
		o.At = now
	}
	at := o.At.UnixMilli()
	s.ended = o.At
	for _, p := range o.Partitions {
		if p.Partition < 0 || p.Partition >= maxTopicPartitions {
			continue
		}
		e := &s.topicOf(p.Topic, max(p.Partition+1, p.Count)).parts[p.Partition]
		e.start, e.margins = p.Start, p.Margins
		next := sample{at: at, end: p.End}
		n := len(e.list)
		switch {
		case n > 1 && e.list[n-1].at-e.list[n-2].at < s.cfg.MinDistance.Milliseconds() && !s.cfg.Limits.Strict:
			e.list[n-1] = next
		case len(e.readers) == 0 && !s.cfg.Limits.Strict && len(e.list) > 0:
			// Nobody reads it: the history of it is of no use.
			e.list = append(e.list[:0], next)
		case len(e.list) >= s.cfg.Limits.Intervals:
			copy(e.list, e.list[1:])
			e.list[len(e.list)-1] = next
		default:
			e.list = append(e.list, next)
		}
		if o.Group == "" {
			for _, r := range e.readers {
				s.compare(r, e, at)
			}
		} else if g := s.groups[o.Group]; g != nil && int(p.Partition) < len(g.topics[p.Topic]) {
			s.compare(g.topics[p.Topic][p.Partition], e, at)
		}
	}
}

// compare takes a new end into a window: the lag of commits made since the end before, and whether the group has caught up.
func (s *State) compare(p *partition, e *ends, at int64) {
	if len(p.commits) == 0 || s.cfg.Limits.Strict {
		return
	}
	for i := range p.commits {
		if c := &p.commits[i]; c.Lag == Unknown {
			c.Lag = e.lagAt(c.Offset, c.Time)
		}
	}
	end, _ := e.newest()
	if e.count(p.commits[len(p.commits)-1].Offset, end)-p.emptyOffsets(e) <= s.cfg.Limits.AllowedLag {
		p.caughtUp = at
	}
}

// lagAt estimates the lag of a commit from the ends before and after it. It is Unknown while there is none after it, and when the commit is older
// than all of them.
func (e *ends) lagAt(offset, at int64) int64 {
	for i := len(e.list) - 1; i >= 0; i-- {
		s := e.list[i]
		if s.at > at {
			continue
		}
		if s.at == at {
			return e.count(offset, s.end)
		}
		if i == len(e.list)-1 {
			return Unknown
		}
		next := e.list[i+1]
		end := s.end + int64(float64(next.end-s.end)*float64(at-s.at)/float64(next.at-s.at))
		return e.count(offset, end)
	}
	if len(e.list) > 0 && e.list[0].end == offset {
		return 0 // there was nothing more even later
	}
	return Unknown
}

func (s *State) takeTopics(o Topics, now time.Time) {
	known := make(map[string]bool, len(o.Topics))
	for _, t := range o.Topics {
		known[t.Name] = true
		old := s.topics[t.Name]
		if old != nil && (old.id != t.ID && old.id != [16]byte{} || int(t.Partitions) < len(old.parts)) {
			s.dropTopic(t.Name, now)
		}
		s.topicOf(t.Name, t.Partitions).id = t.ID
	}
	for name := range s.topics {
		if !known[name] {
			s.dropTopic(name, now)
		}
	}
	s.listed = now
}

// dropTopic forgets a topic with all commits to it.
func (s *State) dropTopic(name string, now time.Time) {
	delete(s.topics, name)
	for _, g := range s.groups {
		s.leaveTopic(g, name, now)
	}
	s.changes++
}

// leaveTopic forgets where g stands on a topic.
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
		}
	}
	s.held -= len(parts)
	delete(g.topics, name)
	delete(g.history, name)
	delete(g.trends, name)
	if len(g.topics) == 0 {
		g.emptied = now.UnixMilli()
	}
	s.changes++
}

// allowed tells whether a group is to be watched.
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

// stand makes room for where g stands on all partitions of a topic.
func (s *State) stand(g *group, name string, t *topic) []*partition {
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

func (s *State) takeCommit(c *Commit, now time.Time) {
	at := c.Time.UnixMilli()
	if g := s.groups[c.Group]; g != nil {
		g.noteReport(c.Topic, c.Partition)
		if g.hasExpired(c.Topic, at) {
			return
		}
	}
	if !s.allowed(c.Group) || at < now.Add(-s.cfg.ExpireGroup).UnixMilli() || c.Partition < 0 || c.Partition >= maxTopicPartitions || c.Offset < 0 {
		return
	}
	t := s.topics[c.Topic]
	if t == nil || int(c.Partition) >= len(t.parts) {
		// A topic that the list does not have is gone, unless it is newer than the list.
		if s.cfg.Limits.Strict || !s.listed.IsZero() && !c.Time.After(s.listed) {
			return
		}
		t = s.topicOf(c.Topic, c.Partition+1)
	}
	e := &t.parts[c.Partition]
	end, known := e.newest()
	if s.cfg.Limits.Strict && !known {
		return
	}
	if g := s.groups[c.Group]; g != nil && g.queue {
		s.dropGroup(c.Group) // a work queue had the name
	}
	g := s.groupOf(c.Group)
	delete(g.expired, c.Topic)
	parts := s.stand(g, c.Topic, t)
	p := parts[c.Partition]
	if p.assumed && !c.Assumed {
		p.commits = nil // the first commit is no rewind
	}
	p.assumed = c.Assumed
	s.takeWaits(p, c.Follows, c.Topic, parts, now)
	lag := int64(Unknown)
	switch {
	case c.End > 0:
		lag = e.count(c.Offset, c.End)
	case s.cfg.Limits.Strict:
		lag = max(0, end-c.Offset)
	case known:
		lag = e.lagAt(c.Offset, at)
	}
	slot := Slot{Offset: c.Offset, Time: at, Order: c.Order, Lag: lag, Seen: now.UnixMilli()}
	if !s.insert(p, slot) {
		return
	}
	g.committed = at
	g.seen, g.heard = max(g.seen, at), now.UnixMilli()
	if !c.CaughtUp.IsZero() {
		p.caughtUp = max(p.caughtUp, c.CaughtUp.UnixMilli())
	}
	if !s.cfg.Limits.Strict {
		if lag != Unknown && lag <= s.cfg.Limits.AllowedLag {
			p.caughtUp = max(p.caughtUp, at)
		}
		if known && e.count(c.Offset, end)-p.emptyOffsets(e) <= s.cfg.Limits.AllowedLag { // by our own clock, that of the cluster may be behind
			p.caughtUp = max(p.caughtUp, at, e.list[len(e.list)-1].at)
		}
	}
	s.changes++
	s.evict(c.Group)
}

// insert puts a commit into a window in order, and tells whether it is the newest one.
func (s *State) insert(p *partition, c Slot) (newest bool) {
	i := len(p.commits) // where it belongs
	for i > 0 && p.commits[i-1].Order >= c.Order {
		if p.commits[i-1].Order == c.Order {
			if again := p.commits[i-1].Offset == c.Offset; again || s.cfg.Limits.Strict {
				return false
			}
			p.commits[i-1] = c // a clock that is too coarse to tell two commits apart
			return i == len(p.commits)
		}
		i--
	}
	newest = i == len(p.commits)
	if !newest && s.cfg.Limits.Strict {
		c.Lag = Unknown
	}
	full := len(p.commits) == s.cfg.Limits.Intervals
	switch {
	case newest && !s.cfg.Limits.Strict && i > 1 && s.oneWith(p.commits[i-1].Time-p.commits[i-2].Time):
		p.commits[i-1] = c // the newest commit always shows, and those before it keep their distance
	case i > 0 && (!newest || s.cfg.Limits.Strict) && s.oneWith(c.Time-p.commits[i-1].Time):
		c.Time = p.commits[i-1].Time
		p.commits[i-1] = c
	case full && i == 0:
	case full:
		dropped := p.commits[0]
		copy(p.commits, p.commits[1:i])
		p.commits[i-1] = c
		p.streaks.extend(dropped, p.commits[0])
	default:
		p.commits = slices.Insert(p.commits, i, c)
	}
	return newest
}

// oneWith tells whether a commit that long after another is taken for one with it. A clock that went back does not make commits one, unless
// that is how Burrow has it.
func (s *State) oneWith(ms int64) bool {
	return ms < s.cfg.MinDistance.Milliseconds() && (ms >= 0 || s.cfg.Limits.Strict)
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
	p.commits, p.streaks, p.caughtUp = nil, Streaks{}, 0
	s.changes++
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
				p.owner, p.clientID, p.member = "", "", ""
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
			parts := s.stand(g, of.Topic, t)
			for _, i := range of.Partitions {
				if i >= 0 && int(i) < len(parts) {
					p := parts[i]
					p.owner, p.clientID, p.member, p.listed = m.Host, m.ClientID, m.ID, true
				}
			}
		}
	}
	s.evict(o.Group)
}

func (s *State) takeOwners(o Owners, now time.Time) {
	g := s.groups[o.Group]
	if g == nil {
		return
	}
	for _, of := range o.Owners {
		if parts := g.topics[of.Topic]; of.Partition >= 0 && int(of.Partition) < len(parts) {
			p := parts[of.Partition]
			p.member, p.listed = of.Member, of.Member != ""
		}
	}
	members := map[string]bool{}
	for _, parts := range g.topics {
		for _, p := range parts {
			if p.member != "" {
				members[p.member] = true
			}
		}
	}
	if g.members = len(members); g.members > 0 {
		g.seen = now.UnixMilli()
	}
}

// justHeard is how new a group may be to be missing from a list that was asked for before.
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
	s.changes++
}
