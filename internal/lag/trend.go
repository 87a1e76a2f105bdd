package lag

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// Uneven writes and commits make lag a sawtooth, which falls often even while the group falls
// behind. The trend is therefore taken from the troughs of a group's lag on a whole topic:
//
//  1. Every Limits.Refresh, the group's overdue records are counted: those that are unread although
//     they were already there at the previous sample. A partition that keeps up adds nothing.
//  2. A sample is a trough until a later one is as low. Troughs thus rise from the oldest to the
//     newest, and a group that catches up has none.
//  3. The lag is growing if the time since some trough lasts at least a window, each of its
//     trendParts equal parts has a trough, and the rise is over twice any dip or burst.
//
// Any trough can be the start, so the same rule finds a steady overload after one window, and a
// daily batch that is never finished after some days.
//
// Two simpler rules fail. The age of the oldest unread record rises for as long as a healthy group
// drains one large batch. The lowest lag in each half of a fixed window cannot see bursts that are
// further apart than that half.

const (
	// trendParts is how many successive lows must rise. With fewer, a few large bursts in a row
	// look like a trend.
	trendParts = 6
	// maxTroughs bounds a Trend. Older troughs are kept further apart.
	maxTroughs = 48
)

// Trough is a sample of overdue records that is lower than all later ones.
type Trough struct {
	At  int64 `json:"t"` // Unix ms
	Lag int64 `json:"l"`
	Dip int64 `json:"d,omitempty"` // how far the lag fell to get here
	// Burst is the most records written between two samples, since the previous trough.
	Burst int64 `json:"b,omitempty"`
}

// Trend holds the troughs of a group on one topic. At and Lag both increase, and the last trough is
// the latest sample. It is empty while no record is overdue.
type Trend []Trough

// add returns the trend with a new sample. It reuses the memory of t.
func (t Trend) add(sample Trough) Trend {
	peak := sample.Lag
	for len(t) > 0 {
		last := t[len(t)-1]
		if last.Lag < sample.Lag && last.At < sample.At {
			break
		}
		peak = max(peak, last.Lag+last.Dip)
		sample.Burst = max(sample.Burst, last.Burst)
		t = t[:len(t)-1]
	}
	sample.Dip = peak - sample.Lag
	t = append(t, sample)
	if len(t) > maxTroughs {
		return t.thin()
	}
	return t
}

// thin removes the trough that leaves the smallest gap for its age.
func (t Trend) thin() Trend {
	now := t[len(t)-1].At
	victim := 1
	smallest := math.Inf(1)
	for i := 1; i < len(t)-1; i++ {
		gap := float64(t[i+1].At-t[i-1].At) / float64(now-t[i-1].At)
		if gap < smallest {
			victim = i
			smallest = gap
		}
	}
	t[victim+1].Dip = max(t[victim+1].Dip, t[victim].Dip)
	t[victim+1].Burst = max(t[victim+1].Burst, t[victim].Burst)
	return slices.Delete(t, victim, victim+1)
}

// growth returns the longest rise that lasts at least window, or nil if the lag is not growing.
func (t Trend) growth(window time.Duration) Trend {
	for ; len(t) >= trendParts && t.span() >= window; t = t[1:] {
		if t.risesThroughout() && !t[1:].isCatchingUp() {
			return t
		}
	}
	return nil
}

func (t Trend) span() time.Duration {
	return time.Duration(t[len(t)-1].At-t[0].At) * time.Millisecond
}

// risesThroughout reports whether the lowest lag rises from each part of t to the next, and by more
// than chance explains. Only the smallest step counts, so that one large burst makes no trend.
func (t Trend) risesThroughout() bool {
	span := t.span().Milliseconds()
	low := t[0].Lag
	smallestStep := int64(math.MaxInt64)
	var part, noise int64
	for _, trough := range t[1:] {
		noise = max(noise, trough.Dip, trough.Burst)
		next := min((trough.At-t[0].At)*trendParts/span, trendParts-1)
		if next > part+1 {
			return false
		}
		if next > part {
			part = next
			smallestStep = min(smallestStep, trough.Lag-low)
			low = trough.Lag
		}
	}
	steadyRise := smallestStep * (trendParts - 1)
	return steadyRise > 2*noise
}

// isCatchingUp reports whether the lag has fallen over twice as far as at any earlier point of t,
// and is still below the peak from which it fell.
func (t Trend) isCatchingUp() bool {
	var deepestDip int64
	for _, trough := range t {
		belowPeak := t[len(t)-1].Lag < trough.Lag+trough.Dip
		if belowPeak && trough.Dip > 2*deepestDip {
			return true
		}
		deepestDip = max(deepestDip, trough.Dip)
	}
	return false
}

// sampleTrends extends the trends of all groups, at most once per Limits.Refresh.
func (s *State) sampleTrends(now time.Time) {
	// Sources report once per refresh, but not punctually.
	due := now.Sub(s.sampled) >= s.cfg.Limits.Refresh*9/10
	if !due || s.cfg.Limits.Strict || s.isBlind() {
		return
	}
	s.sampled = now
	for group, g := range s.groups {
		for name, parts := range g.topics {
			t := s.topics[name]
			if t != nil && !s.isUnread(group, name) {
				g.extendTrend(name, now, s.sampleTopic(parts, t))
			}
		}
	}
}

// isOnDemand reports whether an observation was made for a request about one group. It must not time
// the samples: they would drift against the periodic reports, and count two of those as one burst.
func isOnDemand(o Observation) bool {
	ends, ok := o.(Ends)
	return ok && ends.Group != ""
}

// isBlind reports whether the source has lost its cluster, so that lag is unknown.
func (s *State) isBlind() bool { return !s.health.Up && !s.lost.IsZero() }

// trendSample is a partition's state at the last sample of its topic's trend.
type trendSample struct {
	offset, lag int64
	taken       bool
	overdue     bool
}

// topicSample sums up the partitions that have overdue records.
type topicSample struct {
	overdue int64
	written int64 // since the previous sample
	// changed means that a partition which is or was overdue has committed. Between commits, the
	// lag only seems to rise.
	changed bool
}

// sampleTopic takes the next sample of a group's partitions on one topic.
func (s *State) sampleTopic(parts []*partition, t *topic) (sum topicSample) {
	for i, p := range parts[:min(len(parts), len(t.parts))] {
		before := p.sample
		p.sample = trendSample{}
		if len(p.commits) == 0 {
			continue
		}
		lag := p.lag(&t.parts[i])
		offset := p.commits[len(p.commits)-1].Offset
		overdue := lag
		if before.taken {
			overdue = min(lag, before.offset+before.lag-offset)
		}
		inProgress := int64(0)
		if p.queue != nil {
			inProgress = p.queue.Leased
		}
		isOverdue := overdue > inProgress && lag > s.cfg.Limits.AllowedLag
		p.sample = trendSample{offset: offset, lag: lag, taken: true, overdue: isOverdue}
		if isOverdue {
			sum.overdue += overdue
			sum.written += lag - overdue
		}
		if isOverdue || before.overdue {
			sum.changed = sum.changed || offset != before.offset
		}
	}
	return sum
}

func (g *group) extendTrend(topic string, now time.Time, sample topicSample) {
	switch {
	case sample.overdue == 0:
		delete(g.trends, topic)
	case sample.changed:
		g.setTrend(topic, g.trends[topic].add(Trough{At: now.UnixMilli(), Lag: sample.overdue, Burst: sample.written}))
	}
}

func (g *group) setTrend(topic string, trend Trend) {
	if g.trends == nil {
		g.trends = map[string]Trend{}
	}
	g.trends[topic] = trend
}

// judgeTrends sets Warn on the partitions that have overdue records, in each topic whose lag is growing.
func (s *State) judgeTrends(g *group, list []PartitionStatus) {
	limits := &s.cfg.Limits
	for topic, trend := range g.trends {
		rise := trend.growth(limits.window())
		if rise == nil {
			continue
		}
		lasted := rise.span().Round(time.Second)
		for i := range list {
			out := &list[i]
			if out.Topic != topic || out.Status != OK || out.Complete < limits.MinimumComplete {
				continue
			}
			if !g.topics[topic][out.Partition].sample.overdue || out.Lag <= limits.AllowedLag {
				continue
			}
			out.Status = Warn
			if g.queue {
				out.Cause = fmt.Sprintf("backlog has grown from %d to %d in %s", rise[0].Lag, rise[len(rise)-1].Lag, lasted)
				continue
			}
			out.blame(Warn, fmt.Sprintf("lag on topic %s has been growing for %s; lag is %d", topic, lasted, out.Lag))
		}
	}
}

// adoptTrends takes the trends of another monitor or an earlier run, where they are newer than g's.
func (s *State) adoptTrends(g *group, trends map[string]Trend) {
	for topic, trend := range trends {
		own := g.trends[topic]
		if len(trend) == 0 || s.cfg.Limits.Strict {
			continue
		}
		if len(own) > 0 && own[len(own)-1].At >= trend[len(trend)-1].At {
			continue
		}
		g.setTrend(topic, slices.Clone(trend))
	}
}
