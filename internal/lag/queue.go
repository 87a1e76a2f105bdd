package lag

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A work queue has no committed offset, and its workers own no partitions. Its windows therefore hold
// the count of acknowledged records as the offset and the backlog as the lag, and all partitions of a
// topic are evaluated together. One stuck record, or a partition whose workers are busy elsewhere, is
// then no reason for an alert.

// QueueSample is where a work queue stands on a partition.
type QueueSample struct {
	topology.QueuePartition
	Group  string
	At     time.Time // by the clock of LastReceive
	Paused bool
	Push   bool  // a webhook receives the records
	Bytes  int64 // an estimate of the stored size of Backlog; 0 if unknown

	// These stand in for the samples that a monitor has missed. They are Unix ms, or 0 if unknown.
	AckedAt int64 // no job was acknowledged later
	BusyAt  int64 // some job has been due, running or retrying ever since

	DroppedAt int64 // when a job last died without a dead letter, in Unix ms; 0 if unknown
}

func (QueueSample) observation() {}

// stallFailures is the number of failed records from which a queue without any success is stalled.
const stallFailures = 5

// dropWarning is how long a partition has the status Warn after a job has died without a dead letter.
const dropWarning = 10 * time.Minute

// isMemoryLimit reports whether a QueuePartition.Limit bounds memory. A healthy queue reaches only the
// others, which are its settings.
func isMemoryLimit(limit string) bool { return limit == "entries" || limit == "queue-memory" }

// queueState is the latest sample of a partition, and what the earlier ones add.
type queueState struct {
	QueueSample
	first time.Time // of the first sample
	acked time.Time // when Acked last grew
	died  time.Time // when Dead last grew
	idle  time.Time // when workers last had nothing to do
	dead  int64     // dead letters since acknowledgements last outnumbered them, less the resolved ones

	advanced time.Time // when FirstInKeyOrder last changed, or the partition had nothing unfinished
}

// newQueueState returns the state before a first sample. The queue may be far older than the monitor.
func newQueueState(o *QueueSample) *queueState {
	sampled := o.At.UnixMilli()
	q := &queueState{first: o.At, idle: time.UnixMilli(cmp.Or(o.BusyAt, sampled))}
	if o.Acked > 0 {
		q.acked = time.UnixMilli(cmp.Or(o.AckedAt, sampled))
	} else {
		q.dead = o.Dead - o.Resolved
	}
	q.advanced = wait.Later(q.acked, q.idle)
	q.QueueSample = *o
	return q
}

func (s *State) takeQueueSample(o *QueueSample, now time.Time) {
	if !s.allowed(o.Group) || o.Partition < 0 || o.Partition >= maxTopicPartitions {
		return
	}
	if g := s.groups[o.Group]; g != nil && !g.queue && len(g.topics) > 0 {
		s.dropGroup(o.Group) // a consumer group had the name
	}
	g := s.groupOf(o.Group)
	g.queue, g.committed, g.seen, g.heard = true, now.UnixMilli(), now.UnixMilli(), now.UnixMilli()
	p := s.partitionsOf(g, o.Topic, s.topicOf(o.Topic, int32(o.Partition)+1))[o.Partition]
	p.rounds = 0
	q := p.queue
	switch {
	case q != nil && o.At.Before(q.At):
		return
	case q == nil || o.Acked < q.Acked || o.Dead < q.Dead: // the queue is new, or was created again
		q = newQueueState(o)
		p.queue = q
		p.commits = nil
	default:
		acked, dead := o.Acked-q.Acked, o.Dead-q.Dead
		if acked > 0 {
			q.acked, q.dead = o.At, 0
		}
		if dead > acked {
			q.died, q.dead = o.At, q.dead+dead
		}
		if resolved := o.Resolved - q.Resolved; resolved > 0 {
			q.dead = max(0, q.dead-resolved)
		}
	}
	if o.FirstInKeyOrder() != q.FirstInKeyOrder() || q.FirstInKeyOrder() >= q.End {
		q.advanced = o.At
	}
	droppedAt := max(q.DroppedAt, o.DroppedAt) // a new leader does not know it
	q.QueueSample = *o
	q.DroppedAt = droppedAt
	p.follows = o.WaitsFor
	// Workers that wait for the rate have nothing to acknowledge.
	workersIdle := o.Backlog == 0 || o.Limit == topology.LimitRate && o.Leased == 0
	if workersIdle && o.Retrying == 0 && q.dead == 0 {
		q.idle = o.At
	}
	s.insert(p, Slot{Offset: o.Acked, Time: o.At.UnixMilli(), Order: o.At.UnixMilli(), Lag: o.Backlog, Seen: now.UnixMilli()})
	s.evict(o.Group)
}

// queueTopic sums up the partitions of a queue on one topic.
type queueTopic struct {
	topology.QueueCounts
	latest   *queueState // the partition that was sampled last
	oldest   *queueState // the one with the oldest record
	limit    string
	paced    bool      // by maxRate
	asked    time.Time // by a worker
	acked    time.Time
	died     time.Time
	first    time.Time // of the monitor's first sample
	busy     time.Time // since when some partition has had work
	failures int64     // records that are being retried, or were given up since the last success
	recent   int64     // acknowledgements in the windows

	oldestLease time.Duration // how long a job has been running
	longestRun  time.Duration // of a job that has succeeded; 0 if unknown
}

func sumQueue(parts []*partition) (t queueTopic) {
	for _, p := range parts {
		q := p.queue
		if q == nil {
			continue
		}
		if t.latest == nil || q.At.After(t.latest.At) {
			t.latest = q
		}
		if t.oldest == nil || q.OldestSeconds > t.OldestSeconds {
			t.oldest = q
		}
		if t.first.IsZero() || q.first.Before(t.first) {
			t.first = q.first
		}
		if t.busy.IsZero() || q.idle.Before(t.busy) {
			t.busy = q.idle
		}
		t.Add(&q.QueueCounts)
		t.asked, t.acked, t.died = wait.Later(t.asked, q.LastReceive), wait.Later(t.acked, q.acked), wait.Later(t.died, q.died)
		t.longestRun = max(t.longestRun, time.Duration(q.LongestRunSeconds)*time.Second)
		if q.OldestLease != nil {
			t.oldestLease = max(t.oldestLease, duration(q.OldestLease.Seconds))
		}
		t.paced = t.paced || q.Limit == topology.LimitRate
		t.limit, t.recent = max(t.limit, q.Limit), t.recent+q.Acked-p.commits[0].Offset
	}
	t.failures = t.Retrying
	for _, p := range parts {
		if p.queue != nil && !p.queue.died.Before(t.acked) {
			t.failures += p.queue.dead
		}
	}
	return t
}

// waitsForKeys reports whether workers hold every job that key order or maxPerKey allows to run.
func (t *queueTopic) waitsForKeys() bool {
	hasOtherLimit := t.limit != "" && t.limit != topology.LimitPerKey
	return t.Leased > 0 && t.Runnable == t.Leased && !hasOtherLimit
}

// busyTopic returns the first topic of a queue that keeps workers busy at the given time, or "".
func busyTopic(g *group, now time.Time, grace time.Duration) string {
	for _, name := range slices.Sorted(maps.Keys(g.topics)) {
		t := sumQueue(g.topics[name])
		if t.latest == nil || now.Sub(t.latest.At) > grace {
			continue
		}
		drainsBacklog := t.Backlog > 0 && now.Sub(t.acked) <= grace
		if t.Leased > 0 || drainsBacklog {
			return name
		}
	}
	return ""
}

// waitOf returns how long a queue has made no progress. The time before the monitor's first sample may
// have been an outage of the brokers, so it counts only once the wait is too long in any case.
func (l *Limits) waitOf(since, firstSample, now time.Time) time.Duration {
	if now.Sub(since) > l.StopAfterMost {
		return now.Sub(since)
	}
	return now.Sub(wait.Later(since, firstSample))
}

// evaluate judges a topic of the queue g as of its latest sample.
func (t *queueTopic) evaluate(g *group, limits Limits) (Status, string) {
	grace := limits.StopAfterLeast // for which nothing may happen
	now := t.latest.At
	overdue := t.Backlog > t.Leased && t.OldestSeconds > grace.Seconds()
	unacked := limits.waitOf(wait.Later(t.acked, t.busy), t.first, now)
	stalled := unacked > grace
	unacked = unacked.Round(time.Second)
	// A long job explains why nothing is acknowledged. judgeOldestLease decides whether it is too long.
	runsLongJob := t.oldestLease > grace/2
	stuck := stalled && overdue && !t.paced && !t.waitsForKeys() && !runsLongJob
	asking := t.latest.Push || now.Sub(t.asked) <= grace
	missesAcks := !t.acked.After(t.first) && now.Sub(t.acked) <= grace // they came just before the first sample
	mostlyFails := t.failures > t.recent && !missesAcks
	isSingleFailure := t.failures <= 1 && t.Acked > 0
	// Old dead letters alone are worth a warning, but nothing is stalled.
	failing := t.Retrying > 0 || now.Sub(t.died) <= grace
	switch {
	case t.latest.Paused && t.Backlog+t.Retrying > t.Leased:
		return Stop, fmt.Sprintf("the queue is paused; backlog is %d", t.Backlog)
	case overdue && !asking && t.Leased == 0:
		busy := busyTopic(g, now, grace)
		if busy != "" && busy != t.latest.Topic {
			return Warn, fmt.Sprintf("workers are busy with topic %s, which may have a higher priority; backlog is %d", busy, t.Backlog)
		}
		return Stop, fmt.Sprintf("no worker asks for records: none is running, or all back off; backlog is %d", t.Backlog)
	case stalled && failing && t.failures >= stallFailures:
		return Stall, fmt.Sprintf("%d records have failed, and none has succeeded for %s", t.failures, unacked)
	case stuck && asking && t.limit != "":
		return Stall, fmt.Sprintf("no record was acknowledged for %s; the limit %s is reached", unacked, t.limit)
	case stuck && asking && (t.Backlog > 1 || t.latest.Push):
		return Stall, fmt.Sprintf("no record was acknowledged for %s; the first unsettled one is offset %d of partition %d",
			unacked, t.oldest.Start, t.oldest.Partition)
	case mostlyFails && !isSingleFailure:
		return Warn, fmt.Sprintf("more records fail than succeed; %d retrying, %d dead in all", t.Retrying, t.Dead)
	case stuck && t.Leased > 0:
		return Warn, fmt.Sprintf("workers hold %s and have acknowledged none for %s, while %d wait",
			units.Count(t.Leased, "record"), unacked, t.Backlog-t.Leased)
	}
	return OK, ""
}

// evaluate finds the trouble of one partition that progress on the others would hide.
func (q *queueState) evaluate() (Status, string) {
	// Without leases, no acknowledgement will lift the limit.
	full := q.Limit != "" && q.Leased == 0 && q.Runnable == 0 && !q.Paused
	heldBack := q.Limit != "" && q.Backlog > max(q.Runnable, q.Leased) && !q.Paused
	switch {
	case full && q.Backlog > 0:
		return Stall, fmt.Sprintf("%s cannot be delivered; the limit %s is reached", units.Count(q.Backlog, "record"), q.Limit)
	case q.Compacted:
		return Warn, "the topic is compacted, which deletes a job when a later one has its key; set its cleanupPolicy to delete"
	case q.At.Sub(q.LostAt) < lossWarning:
		return Warn, fmt.Sprintf("jobs were deleted before they were finished; partition %d has lost %d", q.Partition, q.Lost)
	case q.BacklogFull:
		return Warn, fmt.Sprintf("producers are rejected; partition %d has no space left because of its dead letters or its unfinished job at offset %d",
			q.Partition, q.Start)
	case full:
		return Warn, fmt.Sprintf("new records will not be delivered; the limit %s is reached", q.Limit)
	case heldBack && isMemoryLimit(q.Limit):
		return Warn, fmt.Sprintf("records wait for memory; the limit %s is reached", q.Limit)
	}
	return OK, ""
}

// judgeQueue returns the statuses of a queue's partitions on one topic.
func (s *State) judgeQueue(g *group, topic string) (list []PartitionStatus) {
	t := sumQueue(g.topics[topic])
	if t.latest == nil || g.seen-newestSample(g.topics[topic]) > max(time.Minute, 4*s.cfg.MinDistance).Milliseconds() {
		return nil // the topic was removed from the queue
	}
	status, cause := t.evaluate(g, s.cfg.Limits)
	if status != OK && t.PushError != "" && !t.PushErrorAt.Before(t.busy.Add(-time.Minute)) {
		cause += "; last push error: " + t.PushError
	}
	for i, p := range g.topics[topic] {
		out := PartitionStatus{Topic: topic, Partition: int32(i), Status: OK, Window: append([]Slot{}, p.commits...)}
		if q := p.queue; q != nil {
			out.Queue, out.Complete = new(q.QueueCounts), float64(len(p.commits))/float64(s.cfg.Limits.Intervals)
			out.LogStart, out.LogEnd, out.Lag, out.Seconds, out.Lost = int64(q.LogStart), int64(q.End), q.Backlog, q.OldestSeconds, q.Lost
			out.Retries, out.DeadLetters = q.Retrying, q.Dead
			out.Bytes = q.Bytes
			if q.Start < q.End {
				out.Retention = min(1, float64(q.End-q.Start)/float64(max(1, q.End-q.LogStart)))
			}
			first := p.commits[0].Lag
			waits := len(s.unfinished(p.follows, topic, g.topics[topic])) > 0
			hasWork := q.Backlog+q.Retrying > 0
			onlyDeathsCount := t.Backlog+t.Retrying == 0
			diedLately := t.latest.At.Sub(q.died) <= s.cfg.Limits.StopAfterMost
			deathsCount := onlyDeathsCount || diedLately
			hasDeaths := q.dead > 0 && deathsCount
			sharesStatus := hasWork || hasDeaths
			switch {
			case status != OK && sharesStatus:
				out.Status, out.Cause = status, cause
			case waits: // so its backlog can only grow
			case out.Complete == 1 && !lagFalls(p.commits) && first > 0 && q.Backlog > max(first, q.Leased):
				out.Status, out.Cause = Warn, fmt.Sprintf("backlog has grown from %d to %d", first, q.Backlog)
				if q.Limit == topology.LimitRate || q.Limit == topology.LimitPerKey {
					out.Cause += fmt.Sprintf("; the limit %s is reached", q.Limit)
				}
			}
			if own, why := t.judgeOldestLease(q, s.cfg.Limits); own != OK && own >= out.Status {
				out.Status, out.Cause = own, why
			}
			if own, why := q.evaluate(); own >= out.Status {
				out.Status, out.Cause = own, why
			}
			if out.Status == OK && q.At.Sub(time.UnixMilli(q.DroppedAt)) < dropWarning {
				out.Status = Warn
				out.Cause = fmt.Sprintf("jobs die, and are dropped because the queue has no dead-letter topic; %d dead in all", t.Dead)
			}
		}
		list = append(list, out)
	}
	s.judgeQueueWaits(topic, g.topics[topic], list)
	return list
}

// newestSample returns when the monitor last heard of one of parts, in Unix ms.
func newestSample(parts []*partition) (seen int64) {
	for _, p := range parts {
		if n := len(p.commits); n > 0 {
			seen = max(seen, p.commits[n-1].Seen)
		}
	}
	return seen
}
