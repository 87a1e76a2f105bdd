package lag

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Unknown stands for a lag, an offset or a Status that is not known.
const Unknown = -1

// Slot is a commit in a window. A source may also repeat the offset of a live member, so that the
// window of an idle group fills. Times are in Unix ms.
type Slot struct {
	Offset int64 `json:"offset"`
	Time   int64 `json:"committed"` // when it was committed
	Order  int64 `json:"order"`
	Lag    int64 `json:"lag"`  // when it was committed, or Unknown
	Seen   int64 `json:"seen"` // when the monitor received it
}

// partition is the state of a group on a partition. Times are in Unix ms.
type partition struct {
	commits  []Slot // the window, oldest first
	streaks  Streaks
	rhythm   Rhythm
	assumed  bool  // see Commit.Assumed
	caughtUp int64 // when it last had no more than the allowed lag
	rounds   int   // that have ended since the last report

	member   memberKey
	attended int64 // until when it had a member
	listed   bool  // a member was seen that owns it

	sample        trendSample
	backlog       backlog
	scan          *scan // of its backlog; nil if there was none
	failures      Failures
	loss          Loss
	retentionUsed float64
	committedAt   int64       // unlike a slot, never the time of a sample
	queue         *queueState // nil in a consumer group

	uncommitted bool // it was reported with Owner.LagUnknown, and expires like a commit

	follows topology.Waits // see Commit.Follows
	waited  int64          // when it was last seen waiting for them
}

// backlog describes the records from an offset on.
type backlog struct {
	offset int64
	bytes  int64
	since  int64 // when the first was written, Unix ms; 0 if unknown
}

// last returns the newest commit, which must exist.
func (p *partition) last() Slot { return p.commits[len(p.commits)-1] }

// span returns the time from the first commit in the window to the last.
func (p *partition) span() time.Duration {
	return time.Duration(p.last().Time-p.commits[0].Time) * time.Millisecond
}

// complete returns the share of p's window that is filled.
func (s *State) complete(p *partition) float64 {
	return float64(len(p.commits)) / float64(s.cfg.Limits.Intervals)
}

// accepts reports whether a commit is valid, and belongs to a group and topic that are watched.
func (s *State) accepts(c *Commit, now time.Time) bool {
	isValid := c.Partition >= 0 && c.Partition < maxTopicPartitions && c.Offset >= 0
	if !isValid || !s.allowed(c.Group) || c.Time.UnixMilli() < now.Add(-s.cfg.ExpireGroup).UnixMilli() {
		return false
	}
	e := s.endsOf(c.Topic, int(c.Partition))
	if s.cfg.Limits.Strict {
		_, known := e.newest()
		return known
	}
	// A topic that the last list lacks was deleted, unless the commit is newer than that list.
	return e != nil || s.listed.IsZero() || c.Time.After(s.listed)
}

func (s *State) takeCommit(c *Commit, now time.Time) {
	at := c.Time.UnixMilli()
	g := s.groups[c.Group]
	if g != nil {
		g.noteReport(c.Topic, c.Partition)
		if g.hasExpired(c.Topic, at) {
			return
		}
	}
	if !s.accepts(c, now) {
		return
	}
	if g != nil && g.queue {
		s.dropGroup(c.Group) // a work queue had the name
	}
	g = s.groupOf(c.Group)
	delete(g.expired, c.Topic)
	t := s.topicOf(c.Topic, c.Partition+1)
	parts := s.partitionsOf(g, c.Topic, t)
	p, e := parts[c.Partition], &t.parts[c.Partition]

	strict := s.cfg.Limits.Strict
	if !strict && len(p.commits) > 0 && c.Order >= p.last().Order && c.Offset > p.last().Offset {
		s.learnRhythm(g, p, e, at)
	}
	if p.assumed && !c.Assumed { // the first commit is no rewind
		p.commits = nil
		p.streaks = Streaks{}
	}
	p.assumed = c.Assumed
	s.takeWaits(p, c.Follows, c.Topic, parts, now)
	slot := Slot{Offset: c.Offset, Time: at, Order: c.Order, Lag: s.lagOf(c, e), Seen: now.UnixMilli()}
	if !s.insert(p, slot) {
		return
	}

	g.committed = at
	g.seen = max(g.seen, at)
	g.heard = now.UnixMilli()
	if !c.CaughtUp.IsZero() {
		p.caughtUp = max(p.caughtUp, c.CaughtUp.UnixMilli())
	}
	if !strict && slot.Lag != Unknown && slot.Lag <= s.cfg.Limits.AllowedLag {
		p.caughtUp = max(p.caughtUp, at)
	}
	if !strict && s.isCaughtUp(p, e) { // by our own clock, because the cluster's may be behind
		p.caughtUp = max(p.caughtUp, at, e.list[len(e.list)-1].at)
	}
	s.unsaved.Store(true)
	s.evict(c.Group)
}

// lagOf returns the lag at the time of a commit, or Unknown.
func (s *State) lagOf(c *Commit, e *ends) int64 {
	switch {
	case c.End > 0:
		return e.count(c.Offset, c.End)
	case s.cfg.Limits.Strict:
		end, _ := e.newest()
		return max(0, end-c.Offset)
	}
	return e.lagAt(c.Offset, c.Time.UnixMilli())
}

// insert puts a commit into a window in order, and reports whether it is the newest one.
func (s *State) insert(p *partition, c Slot) (newest bool) {
	strict := s.cfg.Limits.Strict
	i := len(p.commits) // where it belongs
	for i > 0 && p.commits[i-1].Order > c.Order {
		i--
	}
	newest = i == len(p.commits)
	if i > 0 && p.commits[i-1].Order == c.Order {
		if strict || p.commits[i-1].Offset == c.Offset {
			return false
		}
		p.commits[i-1] = c // the clock is too coarse to tell the two apart
		return newest
	}
	if !newest && strict {
		c.Lag = Unknown
	}
	alwaysShows := newest && !strict
	full := len(p.commits) == s.cfg.Limits.Intervals
	switch {
	case alwaysShows && i > 1 && s.areTooClose(p.commits[i-2], p.commits[i-1]):
		p.commits[i-1] = c
	case !alwaysShows && i > 0 && s.areTooClose(p.commits[i-1], c):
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

// areTooClose reports whether two commits count as one. Only in Burrow do they if the clock went back.
func (s *State) areTooClose(first, second Slot) bool {
	distance := second.Time - first.Time
	if distance < 0 && !s.cfg.Limits.Strict {
		return false
	}
	return distance < s.cfg.MinDistance.Milliseconds()
}

func (s *State) takeBacklog(b *Backlog, now time.Time) {
	g := s.groups[b.Group]
	if g == nil || b.Partition < 0 || int(b.Partition) >= len(g.topics[b.Topic]) {
		return
	}
	p, e := g.topics[b.Topic][b.Partition], s.endsOf(b.Topic, int(b.Partition))
	p.failures = b.Failures
	p.committedAt = b.Committed
	if e == nil {
		return
	}
	s.takeRetention(p, e, b, now)
	wasDated := p.backlog.offset == b.Offset && p.backlog.since != 0
	p.backlog = backlog{offset: b.Offset, bytes: b.Bytes}
	if b.Since.IsZero() {
		return
	}
	p.backlog.since = b.Since.UnixMilli()
	// Once retention or compaction removes the first record, a later one takes its place.
	isFirstRecord := !wasDated && b.Offset >= e.start
	if isFirstRecord && !s.cfg.Limits.Strict && len(p.commits) > 0 && p.unchangedSince() < p.backlog.since {
		p.caughtUp = max(p.caughtUp, p.backlog.since) // until then there was nothing to read
	}
}
