package lag

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// After a growth, a partition can wait until its group has finished earlier records in others (T9).
// Its offset stands still meanwhile, although nothing is wrong with it. It is excused only while one
// of those partitions is known to have such records, and that one is judged instead. Waits form no
// cycle, so a group that is stuck always has a partition without an excuse.

// unfinished returns those of a partition's waits that still have records to read. parts is the
// group's state on the topic.
func (s *State) unfinished(waits topology.Waits, topic string, parts []*partition) topology.Waits {
	return waits.Unfinished(func(records topology.PartitionEnd) bool {
		return !s.hasRecordsBelow(records, topic, parts)
	})
}

func (s *State) hasRecordsBelow(records topology.PartitionEnd, topic string, parts []*partition) bool {
	t := s.topics[topic]
	i := int(records.Partition)
	if t == nil || i < 0 || i >= min(len(parts), len(t.parts)) {
		return false
	}
	p := parts[i]
	if p.queue != nil {
		return p.queue.FirstInKeyOrder() < records.End
	}
	e := &t.parts[i]
	hasLag := p.lag(e) > s.cfg.Limits.AllowedLag
	return hasLag && max(p.nextOffset(e), e.start) < int64(records.End)
}

// takeWaits records what a partition's next record must follow. Like the time without records, the
// time of a wait does not count toward STOP or STALL.
func (s *State) takeWaits(p *partition, waits topology.Waits, topic string, parts []*partition, now time.Time) {
	p.follows = waits
	if len(s.unfinished(waits, topic, parts)) > 0 {
		p.waited = now.UnixMilli()
	}
}

// judgeWaits names the waits of a group's partitions.
func (s *State) judgeWaits(g *group, list []PartitionStatus) {
	for i := range list {
		out := &list[i]
		parts := g.topics[out.Topic]
		if out.Lag > 0 {
			out.WaitsFor = s.unfinished(parts[out.Partition].follows, out.Topic, parts)
		}
		if out.Status == OK && len(out.WaitsFor) > 0 {
			out.Cause = out.WaitsFor.String()
		}
	}
}

// judgeQueueWaits moves the blame from the waiting partitions of a queue to those that they wait for.
// One unfinished job is otherwise no reason for an alert, but here it holds back whole partitions.
// list has all partitions of the topic.
func (s *State) judgeQueueWaits(topic string, parts []*partition, list []PartitionStatus) {
	waits := make([]topology.Waits, len(parts))
	for i, p := range parts {
		if list[i].Lag > 0 {
			waits[i] = s.unfinished(p.follows, topic, parts)
		}
	}
	blocks := make([]bool, len(parts))
	isFlagged := false // some partition that blocks
	blame := ""
	for waiting := range waits {
		for _, jobs := range waits[waiting] {
			awaited := jobs.Partition
			q := parts[awaited].queue
			jobWaitsToo := len(waits[awaited]) > 0 && q.FirstInKeyOrder() >= q.FirstUnscanned()
			if jobWaitsToo || blocks[awaited] {
				continue
			}
			blocks[awaited] = true
			status, cause := q.evaluateAwaited(waiting, s.cfg.Limits)
			if status > list[awaited].Status {
				list[awaited].Status, list[awaited].Cause = status, cause
			} else if status != OK && q.sharesStall(&list[awaited]) {
				list[awaited].Cause = cause
			}
			isFlagged = isFlagged || list[awaited].Status != OK
			blame = cmp.Or(blame, cause)
		}
	}
	for i, p := range parts {
		switch {
		case blocks[i] || !isFlagged:
		case len(waits[i]) > 0 && list[i].Status == Stall:
			list[i].Status = OK
		case p.queue.sharesStall(&list[i]):
			list[i].Cause = cmp.Or(blame, list[i].Cause)
		}
	}
}

// sharesStall reports whether a partition has the stall of the whole queue. Its cause names the oldest
// job, which may be a healthy one that waits.
func (q *queueState) sharesStall(out *PartitionStatus) bool {
	return out.Status == Stall && q.Limit == ""
}

// evaluateAwaited judges a partition for which another waits.
func (q *queueState) evaluateAwaited(waiting int, limits Limits) (Status, string) {
	still := limits.waitOf(q.advanced, q.first, q.At).Round(time.Second)
	cause := fmt.Sprintf("the job at offset %d of partition %d has been the first unfinished one for %s, and partition %d waits for it",
		q.FirstInKeyOrder(), q.Partition, still, waiting)
	switch {
	case still > limits.StopAfterMost:
		return Stall, cause
	case still > limits.StopAfterLeast && q.Limit != topology.LimitRate:
		return Warn, cause
	}
	return OK, ""
}
