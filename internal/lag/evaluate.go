package lag

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Limits configure the evaluation. Zero fields mean their defaults.
type Limits struct {
	Intervals       int           // commits in a full window, and end offsets kept per partition; default 10
	Refresh         time.Duration // how often the source reports end offsets; default 10s
	AllowedLag      int64         // a partition with no more records than this to read is OK
	MinimumComplete float64       // share of the window, 0 to 1, below which a partition is OK unless it has stopped
	StopAfterLeast  time.Duration // STOP comes no sooner; default 30s
	StopAfterMost   time.Duration // STOP and STALL come no later; default 10m
	Strict          bool          // judge exactly as Burrow does, with its quirks (docs/reference/lag.md)
}

// WithDefaults fills the fields that are zero.
func (l Limits) WithDefaults() Limits {
	l.Intervals = cmp.Or(l.Intervals, 10)
	l.Refresh = cmp.Or(l.Refresh, 10*time.Second)
	l.StopAfterLeast = cmp.Or(l.StopAfterLeast, 30*time.Second)
	l.StopAfterMost = cmp.Or(l.StopAfterMost, max(10*time.Minute, l.StopAfterLeast))
	return l
}

// window returns the time in which a source takes a full window of samples.
func (l *Limits) window() time.Duration { return time.Duration(l.Intervals) * l.Refresh }

// recoveryTime is how long a source may take to report what it missed while the cluster was unreachable.
const recoveryTime = 30 * time.Second

// judge returns the status of g. It measures each partition, and then applies the rules in turn.
// The caller holds mu.
func (s *State) judge(name string, g *group, now time.Time) GroupStatus {
	strict := s.cfg.Limits.Strict
	isOutdated := !s.lost.IsZero() && (!s.health.Up || now.Sub(s.since) < recoveryTime)
	if isOutdated && !strict {
		now = s.lost // the group may have committed since
	}
	out := GroupStatus{Cluster: s.cfg.Cluster, Group: name, Members: g.members, Partitions: []PartitionStatus{}}
	var pace pace
	for _, topic := range slices.Sorted(maps.Keys(g.topics)) {
		if g.queue {
			out.Partitions = append(out.Partitions, s.judgeQueue(g, topic)...)
			continue
		}
		catchingUp := g.trends[topic].isCatchingUp()
		for i, p := range g.topics[topic] {
			e := s.endsOf(topic, i)
			status := s.measure(p, e, now)
			status.Topic = topic
			status.Partition = int32(i)
			if strict {
				s.judgeStrictly(&status, p, e, now)
			} else {
				status.blame(s.judgeWindow(p, status.Lag, catchingUp))
			}
			pace.add(p, e)
			out.Partitions = append(out.Partitions, status)
		}
	}
	if !g.queue && !strict {
		s.judgeStuck(g, out.Partitions, now.UnixMilli())
		s.judgeFailures(g, out.Partitions, now)
		out.Desired = pace.desired(g.members, len(out.Partitions))
	}
	if !g.queue {
		g.judgeRetention(out.Partitions, now)
	}
	s.judgeTrends(g, out.Partitions)
	s.judgeWaits(g, out.Partitions)
	Summarize(&out, strict)
	s.markUnread(&out, g)
	return out
}

// judgeWindow finds a rewind, or a lag that grows with every commit.
func (s *State) judgeWindow(p *partition, lag int64, topicCatchesUp bool) (_ Status, cause string) {
	limits := &s.cfg.Limits
	if lag <= limits.AllowedLag || len(p.commits) < 2 || s.complete(p) < limits.MinimumComplete {
		return OK, ""
	}
	if p.waited-p.last().Time >= limits.window().Milliseconds() {
		return OK, "" // it has only waited for other partitions since these commits
	}
	// A rewind counts until the group has regained the window's highest offset.
	byOffset := func(a, b Slot) int { return cmp.Compare(a.Offset, b.Offset) }
	if high := slices.MaxFunc(p.commits, byOffset).Offset; p.last().Offset < high {
		return Rewind, fmt.Sprintf("offset moved back from %d to %d", high, p.last().Offset)
	}
	caughtUp := max(p.caughtUp, p.waited)
	hasCaughtUp := caughtUp >= p.commits[0].Time || hadLagAtMost(p.commits, limits.AllowedLag)
	mayBeOneBurst := p.span() < limits.window()*3/4
	if hasCaughtUp || mayBeOneBurst || topicCatchesUp || !losesGround(p.commits) {
		return OK, ""
	}
	since := max(cmp.Or(p.streaks.NoDecrease, p.commits[0].Time), caughtUp)
	lasted := time.Duration(p.last().Time-since) * time.Millisecond
	return Warn, fmt.Sprintf("lag has not decreased for %s; lag is %d", lasted.Round(time.Second), lag)
}

func hadLagAtMost(commits []Slot, allowed int64) bool {
	return slices.ContainsFunc(commits, func(c Slot) bool { return c.Lag != Unknown && c.Lag <= allowed })
}

// losesGround reports whether every commit advanced the offset, and yet left more lag than the one
// before. The newest commit may have no lag yet, or repeat the one before it.
func losesGround(commits []Slot) bool {
	previous, last := commits[len(commits)-2], commits[len(commits)-1]
	repeats := last.Offset == previous.Offset && last.Lag >= previous.Lag
	if last.Lag == Unknown || repeats {
		commits = commits[:len(commits)-1]
	}
	if len(commits) < trendParts {
		return false
	}
	for i, c := range commits[1:] {
		before := commits[i]
		if before.Lag == Unknown || c.Lag <= before.Lag || c.Offset <= before.Offset {
			return false
		}
	}
	return true
}
