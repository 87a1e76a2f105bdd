package lag

import (
	"math"
	"slices"
	"time"
)

// The values of PartitionStatus.Method.
const (
	exact     = "exact"
	estimated = "estimated"
	atLeast   = "at-least"
)

// measure returns the figures of a partition, with the status OK. e may be nil.
func (s *State) measure(p *partition, e *ends, now time.Time) PartitionStatus {
	out := PartitionStatus{
		Status: OK, Complete: s.complete(p), Window: append([]Slot{}, p.commits...),
		Member: p.member.id, Owner: p.member.host, ClientID: p.member.clientID, Listed: p.listed,
	}
	end, known := e.newest()
	if !known {
		return out
	}
	out.LogStart = e.start
	out.LogEnd = end
	if len(p.commits) == 0 {
		return out
	}
	offset := p.last().Offset
	unread := e.count(offset, end)
	out.Lost = e.count(offset, e.start)
	out.Lag = p.lag(e)
	if s.cfg.Limits.Strict {
		out.Lag = unread
	}
	if out.Lag <= 0 {
		return out
	}
	if stored := e.count(e.start, end); stored > 0 {
		out.Retention = min(1, float64(unread)/float64(stored))
	}
	if p.backlog.offset == offset {
		out.Bytes = p.backlog.bytes
	}
	written, method := p.oldestWritten(e)
	if method == atLeast && s.cfg.Limits.AllowedLag == 0 && p.caughtUp >= p.last().Time {
		written, method = p.caughtUp, estimated // it came soon after
	}
	out.Method = method
	if written > 0 {
		out.Seconds = max(0, float64(now.UnixMilli()-written)/1000)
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

// oldestWritten returns when the first unread record was written, in Unix ms, or 0 if there is none.
// Unless the source has reported that time, it is when the end passed the record.
func (p *partition) oldestWritten(e *ends) (at int64, method string) {
	if p.backlog.offset == p.last().Offset && p.backlog.since != 0 {
		return p.backlog.since, exact
	}
	// Assume that empty offsets come first, as the marker of the last consumed transaction does.
	offset := p.last().Offset + p.emptyOffsets(e)
	i := slices.IndexFunc(e.list, func(s sample) bool { return s.end > offset })
	switch i {
	case -1:
		return 0, ""
	case 0:
		return e.list[0].at, atLeast
	}
	before, after := e.list[i-1], e.list[i]
	share := float64(offset-before.end) / float64(after.end-before.end)
	return before.at + int64(share*float64(after.at-before.at)), estimated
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

// desired returns how many members would keep up at the pace of the present ones, or 0 if that is unknown.
func (c *pace) desired(members, partitions int) int {
	if c.read <= 0 || members == 0 {
		return 0
	}
	return min(max(1, int(math.Ceil(float64(members)*c.written/c.read-0.1))), max(1, partitions))
}
