package lag

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// GroupStatus is the verdict on a group, with all that it rests on.
type GroupStatus struct {
	Cluster     string            `json:"cluster"`
	Group       string            `json:"group"`
	Status      Status            `json:"status"`
	Cause       string            `json:"cause,omitempty"` // that of the partition that is worst off
	Complete    float64           `json:"complete"`        // share of partitions with a full window
	Lag         int64             `json:"lag"`             // records, all partitions
	Bytes       int64             `json:"bytes"`           // stored, of the partitions where that is known
	Seconds     float64           `json:"seconds"`         // age of the oldest record that waits
	Members     int               `json:"members"`
	Retries     int64             `json:"retries,omitempty"`
	DeadLetters int64             `json:"recentDeadLetters,omitempty"`
	Desired     int               `json:"desiredConsumers,omitempty"` // members that would keep up at the present pace; 0 when not known
	Partitions  []PartitionStatus `json:"partitions"`

	// These sum up the partitions of a consumer group. A queue has them in Queue.
	RetentionUsed float64   `json:"retentionUsed,omitempty"`
	Lost          int64     `json:"lost,omitempty"` // of the partitions that have a LostAt
	LostAt        time.Time `json:"lostAt,omitzero"`

	// Unmonitored means that the status rests on one sample, because the monitor is full.
	Unmonitored bool `json:"unmonitored,omitempty"`
	// Incomplete means that a partition is Unknown, or that the group may read further topics whose
	// offsets cannot be read. See CheckKnown.
	Incomplete bool `json:"incomplete,omitempty"`
	// NeverCommitted means that the lag rests on assumed offsets alone. A consumer that never commits
	// then looks like one that is stuck on its first record.
	NeverCommitted bool `json:"-"`
	// Queue is set for a work queue, whose Lag is its backlog.
	Queue *topology.QueueCounts `json:"queue,omitempty"`
}

// PartitionStatus is the verdict on a partition.
type PartitionStatus struct {
	Topic       string  `json:"topic"`
	Partition   int32   `json:"partition"`
	Status      Status  `json:"status"`
	Cause       string  `json:"cause,omitempty"`
	Complete    float64 `json:"complete"`
	Owner       string  `json:"owner,omitempty"` // host of the member that reads it
	ClientID    string  `json:"clientId,omitempty"`
	Member      string  `json:"member,omitempty"`
	LogStart    int64   `json:"logStart"`
	LogEnd      int64   `json:"logEnd"`
	Lag         int64   `json:"lag"`
	Bytes       int64   `json:"bytes"`
	Seconds     float64 `json:"seconds"`          // age of the oldest record that waits; 0 when none does
	Method      string  `json:"method,omitempty"` // how seconds is known: exact, estimated, or at-least
	Lost        int64   `json:"lost"`             // records that were deleted before the group read them
	Retention   float64 `json:"retention"`        // share of the stored records that waits; near 1 they may be deleted unread
	Retries     int64   `json:"retries,omitempty"`
	DeadLetters int64   `json:"recentDeadLetters,omitempty"` // see Failures
	Window      []Slot  `json:"window"`                      // last commits, oldest first
	Listed      bool    `json:"-"`                           // a member was seen that owns it

	RetentionUsed float64   `json:"retentionUsed,omitempty"` // see Retention.Used
	LostAt        time.Time `json:"lostAt,omitzero"`         // when Lost last grew, if that is recent

	Queue *topology.QueueCounts `json:"queue,omitempty"` // set for a work queue
	// WaitsFor names the records that the group must finish before this partition continues.
	WaitsFor topology.Waits `json:"waitsFor,omitempty"`
	// Unknown means that no leader serves the partition, so the other values are outdated or absent.
	Unknown bool `json:"unknown,omitempty"`
}

// Committed is the newest commit.
func (p *PartitionStatus) Committed() (Slot, bool) {
	if len(p.Window) == 0 {
		return Slot{}, false
	}
	return p.Window[len(p.Window)-1], true
}

// Worst is the partition with the most records to read, the first one of several; nil without partitions.
func (g *GroupStatus) Worst() *PartitionStatus {
	var worst *PartitionStatus
	for i := range g.Partitions {
		if worst == nil || g.Partitions[i].Lag > worst.Lag {
			worst = &g.Partitions[i]
		}
	}
	return worst
}

// Cluster is the name of the cluster.
func (s *State) Cluster() string { return s.cfg.Cluster }

// Intervals is how many commits a full window has.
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

// TopicEnds are the newest ends of a topic by partition, Unknown where there is none yet.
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

// Group judges a group. ok is false when it is not known.
func (s *State) Group(name string) (GroupStatus, bool) {
	now := s.cfg.Now()
	if s.cfg.Limits.Strict {
		// Burrow drops an expired group when it is requested.
		s.mu.Lock()
		if g := s.groups[name]; g != nil && s.old(g, now) {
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

// All judges all groups, at one moment.
func (s *State) All() []GroupStatus {
	s.mu.RLock()
	defer s.mu.RUnlock()
	now := s.cfg.Now()
	list := make([]GroupStatus, 0, len(s.groups))
	for name, g := range s.groups {
		if !s.expired(g, now) && !(s.cfg.Limits.Strict && s.old(g, now)) {
			list = append(list, s.judge(name, g, now))
		}
	}
	slices.SortFunc(list, func(a, b GroupStatus) int { return cmp.Compare(a.Group, b.Group) })
	return list
}

// old is what Burrow takes for expired: a group that is known by its members alone is, too.
func (s *State) old(g *group, now time.Time) bool {
	return g.committed < now.Add(-s.cfg.ExpireGroup).UnixMilli()
}

// afterBlind is how long a source may take to hear what it missed while the cluster was out of reach.
const afterBlind = 30 * time.Second

// judge is the verdict on g. The caller holds mu.
func (s *State) judge(name string, g *group, now time.Time) GroupStatus {
	if !s.cfg.Limits.Strict && !s.lost.IsZero() && (!s.health.Up || now.Sub(s.since) < afterBlind) {
		now = s.lost // what groups did since is not known
	}
	out := GroupStatus{Cluster: s.cfg.Cluster, Group: name, Status: OK, Members: g.members, Partitions: []PartitionStatus{}}
	var pace pace
	for _, t := range slices.Sorted(maps.Keys(g.topics)) {
		if g.queue {
			out.Partitions = append(out.Partitions, s.judgeQueue(g, t)...)
			continue
		}
		catchingUp := g.trends[t].isCatchingUp()
		for i, p := range g.topics[t] {
			var e *ends
			if known := s.topics[t]; known != nil && i < len(known.parts) {
				e = &known.parts[i]
			}
			status := s.judgePartition(p, e, catchingUp, now)
			status.Topic, status.Partition = t, int32(i)
			pace.add(p, e)
			out.Partitions = append(out.Partitions, status)
		}
	}
	if !g.queue && !s.cfg.Limits.Strict {
		s.judgeTurns(g, out.Partitions, now)
	}
	out.NeverCommitted = g.hasOnlyAssumedOffsets()
	if !g.queue && !out.NeverCommitted {
		s.judgeFailures(g, out.Partitions, now)
		g.judgeRetention(out.Partitions, now)
	}
	s.judgeTrends(g, out.Partitions)
	s.judgeWaits(g, out.Partitions)
	Summarize(&out, s.cfg.Limits.Strict)
	if g.members > 0 && !s.cfg.Limits.Strict {
		out.Desired = pace.desired(g.members, len(out.Partitions))
	}
	s.markUnread(&out, g)
	return out
}

func (g *group) hasOnlyAssumedOffsets() (found bool) {
	for _, parts := range g.topics {
		for _, p := range parts {
			if len(p.commits) > 0 && !p.assumed {
				return false
			}
			found = found || p.assumed
		}
	}
	return found
}

// Summarize fills what a group's status says of all its partitions together.
func Summarize(g *GroupStatus, strict bool) {
	full, counted := 0, 0
	worst := &PartitionStatus{Status: OK}
	for i := range g.Partitions {
		p := &g.Partitions[i]
		if strict || len(p.Window) > 0 {
			counted++
		}
		if p.Complete >= 1 {
			full++
		}
		if p.isWorseThan(worst) {
			worst = p
			g.Cause = p.Cause
		}
		g.addRetention(p)
		if p.Queue != nil {
			g.Queue = cmp.Or(g.Queue, &topology.QueueCounts{})
			g.Queue.Add(p.Queue)
		}
		g.Lag += p.Lag
		g.Bytes += p.Bytes
		g.Retries += p.Retries
		g.DeadLetters += p.DeadLetters
		g.Seconds = max(g.Seconds, p.Seconds)
	}
	g.Status = min(worst.Status, Err)
	if g.Unmonitored {
		g.Cause = strings.TrimPrefix(g.Cause+"; not monitored (lag-max-partitions), so the status rests on one sample", "; ")
	}
	if counted > 0 {
		g.Complete = float64(full) / float64(counted)
	}
}

func (s *State) judgePartition(p *partition, e *ends, catchingUp bool, now time.Time) PartitionStatus {
	w := Window{Commits: p.commits, CaughtUp: max(p.caughtUp, p.waited), Listed: p.listed, Streaks: p.streaks, CatchingUp: catchingUp}
	out := PartitionStatus{Owner: p.owner, ClientID: p.clientID, Member: p.member, Window: append([]Slot{}, p.commits...), Listed: p.listed}
	last, committed := out.Committed()
	if end, ok := e.newest(); ok {
		out.LogStart, out.LogEnd = e.start, end
		if committed {
			out.Lost = e.count(last.Offset, e.start)
			w.Lag = e.count(last.Offset, end)
			if !s.cfg.Limits.Strict {
				w.Lag = p.lag(e)
			}
			if stored := e.count(e.start, end); stored > 0 && w.Lag > 0 {
				out.Retention = min(1, float64(e.count(last.Offset, end))/float64(stored))
			}
		}
		if s.cfg.Limits.Strict {
			for _, sample := range e.list {
				w.Ends = append(w.Ends, sample.end)
			}
		}
	}
	out.Retention = max(0, out.Retention)
	j := Evaluate(&w, &s.cfg.Limits, now)
	out.Status, out.Complete, out.Cause, out.Lag = j.Status, j.Complete, j.Cause, w.Lag
	if out.Cause != "" {
		out.Cause = cause(&out)
	}
	if w.Lag > 0 {
		s.age(&out, p, e, last, now)
	}
	return out
}

// lag returns the number of records that the group has yet to read, or 0 if that is unknown.
func (p *partition) lag(e *ends) int64 {
	if p.queue != nil {
		return p.queue.Backlog
	}
	end, known := e.newest()
	if !known || len(p.commits) == 0 {
		return 0
	}
	return max(0, e.count(p.nextOffset(e), end)-p.emptyOffsets(e))
}

// cause appends the partition's owner to the explanation of its status.
func cause(p *PartitionStatus) string {
	switch {
	case p.Member != "":
		return p.Cause + " (assigned to member " + p.Member + ")"
	case p.ClientID != "":
		return p.Cause + " (assigned to client " + p.ClientID + ")"
	}
	return p.Cause + " (unassigned)"
}

// age finds how long the first record behind last has waited.
func (s *State) age(out *PartitionStatus, p *partition, e *ends, last Slot, now time.Time) {
	since := int64(0)
	if p.waits.offset == last.Offset {
		out.Bytes = p.waits.bytes
		since, out.Method = p.waits.since, "exact"
	}
	if since == 0 {
		// Assume that empty offsets come first, as the marker of the last consumed transaction does.
		since, out.Method = e.written(last.Offset + p.emptyOffsets(e))
		if out.Method == "at-least" && s.cfg.Limits.AllowedLag == 0 && p.caughtUp >= last.Time {
			since, out.Method = p.caughtUp, "estimated" // it came soon after
		}
	}
	if since > 0 {
		out.Seconds = math.Max(0, float64(now.UnixMilli()-since)/1000)
	}
}

// written estimates when the record at offset was written, by when the end went past it.
func (e *ends) written(offset int64) (ms int64, method string) {
	for i, s := range e.list {
		if s.end <= offset {
			continue
		}
		if i == 0 {
			return s.at, "at-least"
		}
		before := e.list[i-1]
		return before.at + int64(float64(s.at-before.at)*float64(offset-before.end)/float64(s.end-before.end)), "estimated"
	}
	return 0, ""
}

// pace compares how fast records come and how fast a group reads, in records per millisecond.
type pace struct{ written, read float64 }

func (c *pace) add(p *partition, e *ends) {
	if e == nil || len(e.list) < 2 || len(p.commits) < 2 {
		return
	}
	first, last := e.list[0], e.list[len(e.list)-1]
	from, to := p.commits[0], p.commits[len(p.commits)-1]
	if last.at > first.at && to.Time > from.Time && to.Offset > from.Offset {
		c.written += float64(last.end-first.end) / float64(last.at-first.at)
		c.read += float64(e.count(from.Offset, to.Offset)) / float64(to.Time-from.Time)
	}
}

// desired is how many members would keep up, if each reads as fast as the present ones; 0 when that is not known.
func (c *pace) desired(members, partitions int) int {
	if c.read <= 0 {
		return 0
	}
	return min(max(1, int(math.Ceil(float64(members)*c.written/c.read-0.1))), max(1, partitions))
}

// Forget lets a group go, or only its positions on a topic unless topic is empty.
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

// Report is how the monitor itself is doing with a cluster.
type Report struct {
	Health   Health
	Since    time.Time // of the last change between up and down
	Readings []Reading
	Skipped  map[string]int64
	Groups   int
	Windows  int   // partitions of all groups
	Evicted  int64 // groups that had to make room
	Ends     time.Time
	Partial  bool // the last round could not read a part of the cluster
}

// Report tells how the monitor is doing.
func (s *State) Report() Report {
	readings := s.Readings()
	s.mu.RLock()
	defer s.mu.RUnlock()
	return Report{
		Health: s.health, Since: s.since, Readings: readings, Groups: len(s.groups), Windows: s.held,
		Evicted: s.evicted, Ends: s.ended, Skipped: maps.Clone(s.skipped), Partial: s.partial != nil,
	}
}
