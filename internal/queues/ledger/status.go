package ledger

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

var stateNames = map[state]topology.QueueState{
	ready: topology.StateReady, leased: topology.StateLeased, waiting: topology.StateWaiting, held: topology.StateHeld, dead: topology.StateDead,
}

// tally counts unsettled jobs.
type tally struct {
	due, delayed int64
	runnable     int64 // of due, ignoring the queue's limits
	oldest       int64 // the lowest Since of due
}

// Status counts the records of a queue whose log has the offsets [start, end). It is exact once Trim and
// the survey have finished. The result names no partition.
func (q *Queue) Status(start, end topology.Offset, margins topology.Margins) topology.QueuePartition {
	s := topology.QueuePartition{LogStart: start, Start: max(q.floor(), start), End: max(end, q.next)}
	s.Acked, s.Dead, s.Lost = q.outcomes.totals.Acked, q.outcomes.totals.Dead, q.outcomes.totals.Lost
	s.Canceled = q.outcomes.totals.Canceled
	s.Replaced = q.outcomes.totals.Replaced
	s.Resolved = q.outcomes.totals.Resolved
	s.Leased = int64(q.entries.running)
	s.OldestLease = q.oldestLease()
	s.LongestRunSeconds = q.outcomes.longestRun.Seconds
	if s.DeadLetterError = q.letters.err; q.letters.err != "" {
		s.StuckDeadLetters = len(q.letters.queued) + q.letters.writing
	}

	// rest is the jobs without an entry. The entries only know how many successors they had.
	entries, rest, retrying := q.entries.tally(q.m.now)
	q.skipSurvey()
	surveyed := q.survey.to >= q.next
	if surveyed {
		s.Lost += q.survey.lost + q.survey.lostSuccessors(&q.chains, rest.due+rest.delayed)
		rest = q.survey.tally(&q.jobTable, q.m.now)
	}
	unread := margins.Count(max(q.survey.to, q.next, start), end)
	s.Estimated = !surveyed || unread > 0 || min(q.next, q.entries.parked.first()) < start
	s.Backlog = entries.due + rest.due + unread
	s.Delayed = entries.delayed + rest.delayed
	s.Retrying = retrying
	s.OldestSeconds = float64(q.m.now-min(entries.oldest, rest.oldest)) / 1000

	lostAt := q.outcomes.totals.LostAt
	if s.Lost > q.outcomes.totals.Lost {
		lostAt = max(lostAt, q.survey.began)
	}
	if lostAt > 0 {
		s.LostAt = time.UnixMilli(lostAt).UTC()
	}

	plan := q.Plan(0)
	s.Limit = plan.Limit
	if q.entries.turns.ready > 0 && q.entries.turns.startable == 0 {
		s.Limit = cmp.Or(s.Limit, topology.LimitPerKey)
	}
	switch {
	case q.Paused:
	case plan.Room == 0:
		s.Runnable = entries.runnable
	default:
		s.Runnable = entries.runnable + rest.runnable + unread
	}
	s.Runnable = max(s.Leased, min(s.Runnable, int64(q.MaxLeased)))
	return s
}

// Finished returns how many jobs were acknowledged, died or were canceled.
func (t *jobTable) Finished() int64 {
	return t.outcomes.totals.Acked + t.outcomes.totals.Dead + t.outcomes.totals.Canceled
}

// Activity lets a lag monitor that has no earlier sample judge a queue. Times are Unix ms.
type Activity struct {
	AckedAt int64 // no job was acknowledged later
	BusyAt  int64 // some job has been due, running or retrying ever since
	// DroppedAt is when a job last died without a dead letter under this leader, or 0.
	DroppedAt int64
}

// Activity returns the activity of a queue that has the given status.
func (q *Queue) Activity(status *topology.QueuePartition) Activity {
	busy := q.m.now - int64(status.OldestSeconds*1000)
	for _, e := range q.entries.active {
		if e.State == waiting && e.isRetrying() {
			busy = min(busy, e.Since)
		}
	}
	for _, b := range q.entries.parked.blocks {
		if b.retrying > 0 {
			busy = min(busy, b.since)
		}
	}
	busy = max(busy, q.Reset) // its jobs can be older than the queue
	return Activity{AckedAt: q.outcomes.ackedAt, BusyAt: busy, DroppedAt: q.droppedAt}
}

// tally counts the jobs that have an entry. It takes their successors to be due if they are.
func (s *entrySet) tally(now int64) (entries, successors tally, retrying int64) {
	entries.oldest, successors.oldest = now, now
	for _, e := range s.active {
		switch {
		case e.State == dead || e.State == seeking:
			successors.due += int64(e.Behind)
			continue
		case e.isDelayed(now):
			entries.delayed++
			successors.delayed += int64(e.Behind)
		default:
			entries.due++
			entries.oldest = min(entries.oldest, e.Since)
			successors.due += int64(e.Behind)
		}
		if e.isRetrying() {
			retrying++
		}
	}
	for _, b := range s.parked.blocks {
		o := b.overdueAt(now)
		entries.due += o.count
		entries.delayed += int64(b.count) - o.count
		entries.oldest = min(entries.oldest, o.since)
		successors.delayed += b.behind
		retrying += int64(b.retrying)
	}
	capped := s.turns.ready - s.turns.startable
	entries.runnable = entries.due - int64(capped+s.blocked)
	return entries, successors, retrying
}

// tally counts the jobs in the survey. In key order, a delayed job delays the later ones (Q7). In a
// lane, each job counts by its own due time.
func (s *survey) tally(jobs *jobTable, now int64) tally {
	t := tally{oldest: now}
	for key, runs := range s.byKey {
		var taken, delayed bool // the key
		if e := jobs.chains.heads[key]; e != nil {
			taken = e.State != seeking
			delayed = e.isDelayed(now)
		} else if parked, ok := jobs.entries.parked.keys[key]; ok {
			taken = true
			delayed = parked.due > now
		}
		isOrdered := key != 0 && jobs.KeepsKeyOrder()
		delayed = delayed && isOrdered
		var due int64
		for _, r := range runs {
			if delayed || r.since() > now {
				t.delayed += r.count()
				delayed = isOrdered
			} else {
				due += r.count()
				t.oldest = min(t.oldest, r.since())
			}
		}
		t.due += due
		isCapped := key != 0 && jobs.MaxPerKey > 0
		if !isOrdered && !isCapped {
			t.runnable += due
		} else if !taken {
			t.runnable += min(due, 1)
		}
	}
	return t
}

// Entries returns up to limit of the oldest entries, in any state if state is empty. They name no
// partition.
func (t *jobTable) Entries(state topology.QueueState, limit int) (list []topology.QueueEntry) {
	var found []item
	newest := int64(math.MaxInt64) // no item with a higher Since is in the result
	trim := func() {
		slices.SortFunc(found, func(a, b item) int { return cmp.Or(cmp.Compare(a.Since, b.Since), cmp.Compare(a.offset, b.offset)) })
		if len(found) > limit {
			newest = found[limit].Since
			found = found[:limit]
		}
	}
	wants := func(s topology.QueueState) bool { return state == "" || state == s }
	offer := func(it item) {
		if it.State == waiting && it.Due <= *t.now {
			it.State = ready
		}
		if it.State != seeking && it.Since <= newest && wants(stateNames[it.State]) {
			found = append(found, it)
		}
		if len(found) > 2*limit {
			trim()
		}
	}
	for _, b := range t.entries.parked.blocks {
		hasReady := wants(topology.StateReady) && b.firstDue() <= *t.now
		if mayMatch := hasReady || wants(topology.StateWaiting); mayMatch && b.since < newest {
			for _, it := range b.items() {
				offer(it)
			}
		}
	}
	for _, e := range t.entries.active {
		offer(item{e.offset, e.fields})
	}
	trim()
	for _, it := range found {
		list = append(list, it.shown())
	}
	return list
}
