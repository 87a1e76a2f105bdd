package lag

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Retention overruns a group when it moves the log start past the committed offset. The group's next
// commit erases that evidence, possibly before any sample has seen it. A source therefore reports the
// latest overrun in every sample, and the monitor adds up the offsets that are new to it.

const (
	// lossWarning is how long a partition has the status Warn after it has lost a record or a job.
	lossWarning = time.Hour
	// retentionWarning is the share of its retention from which an unread record is about to be lost.
	retentionWarning = 0.8
)

// Retention describes how a group stands with the retention of a partition.
type Retention struct {
	// Used is the share of the limit on age or size that the oldest unread record has used.
	Used    float64          `json:"u,omitempty"`
	Overrun topology.Overrun `json:"o,omitzero"` // the latest
	// EmptyTo is set if the offsets from the committed one up to it hold only transaction markers and
	// aborted records.
	EmptyTo int64 `json:"e,omitempty"`
}

// Loss counts the records of a partition that were deleted before a group had committed them.
type Loss struct {
	Records int64 `json:"n"` // since the last pause of lossWarning
	Through int64 `json:"t"` // the offsets below it have been counted
	At      int64 `json:"a"` // when Records last grew, in Unix ms

	// The offsets [EmptyFrom, EmptyTo) held no records. Once they are deleted, no source can tell.
	EmptyFrom int64 `json:"ef,omitempty"`
	EmptyTo   int64 `json:"et,omitempty"`
}

func (l Loss) isRecent(now time.Time) bool {
	return l.Records > 0 && now.Sub(time.UnixMilli(l.At)) < lossWarning
}

// takeRetention records a sample of p.
func (s *State) takeRetention(p *partition, e *ends, b *Backlog, now time.Time) {
	before := p.loss
	p.retentionUsed = b.Retention.Used
	p.loss.add(b.Retention.Overrun, e, now)
	if b.Offset >= e.start { // a later rewind below the start loses nothing
		p.loss.Through = max(p.loss.Through, e.start)
	}
	if b.Retention.EmptyTo > b.Offset {
		p.loss.EmptyFrom = b.Offset
		p.loss.EmptyTo = b.Retention.EmptyTo
	}
	if p.loss != before {
		s.unsaved.Store(true)
	}
}

// add counts the new offsets of an overrun. Margins and markers are no records, so they are no loss.
func (l *Loss) add(overrun topology.Overrun, e *ends, now time.Time) {
	through := int64(overrun.To)
	if through <= l.Through {
		return
	}
	from := max(int64(overrun.From), l.Through)
	if l.EmptyFrom <= from && from < l.EmptyTo {
		from = min(l.EmptyTo, through)
	}
	lost := e.count(from, through)
	l.Through = through
	if lost == 0 {
		return
	}
	at := now
	if overrun.At != 0 {
		at = time.UnixMilli(overrun.At)
	}
	if !l.isRecent(at) {
		l.Records = 0
	}
	l.Records += lost
	l.At = max(l.At, at.UnixMilli())
}

// judgeRetention adds a recent or imminent loss to the statuses of the partitions of g.
func (g *group) judgeRetention(list []PartitionStatus, now time.Time) {
	for i := range list {
		out := &list[i]
		p := g.topics[out.Topic][out.Partition]
		if out.Lag > 0 {
			out.RetentionUsed = p.retentionUsed
		}
		switch {
		case p.loss.isRecent(now):
			out.Lost = p.loss.Records
			out.LostAt = time.UnixMilli(p.loss.At).UTC()
			out.warn(fmt.Sprintf("retention deleted %s of partition %d before the group had committed them",
				units.Count(out.Lost, "record"), out.Partition))
		case out.RetentionUsed >= retentionWarning:
			out.warn("retention will soon delete unread records")
		}
	}
}

// warn raises the status to at least Warn, and puts reason before any other cause.
func (p *PartitionStatus) warn(reason string) {
	p.Status = max(p.Status, Warn)
	if p.Cause != "" {
		reason += "; " + p.Cause
	}
	p.Cause = reason
}

// addRetention adds a partition's loss, if it is recent, to the totals of its group.
func (g *GroupStatus) addRetention(p *PartitionStatus) {
	g.RetentionUsed = max(g.RetentionUsed, p.RetentionUsed)
	if p.LostAt.IsZero() {
		return
	}
	g.Lost += p.Lost
	if p.LostAt.After(g.LostAt) {
		g.LostAt = p.LostAt
	}
}

// isWorseThan orders partitions by status, and then by their trouble with retention.
func (p *PartitionStatus) isWorseThan(other *PartitionStatus) bool {
	if p.Status != other.Status {
		return p.Status > other.Status
	}
	if !p.LostAt.Equal(other.LostAt) {
		return p.LostAt.After(other.LostAt)
	}
	return p.RetentionUsed >= retentionWarning && other.RetentionUsed < retentionWarning
}
