package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

var stateNames = map[state]topology.QueueState{
	ready: topology.StateReady, leased: topology.StateLeased, waiting: topology.StateWaiting, held: topology.StateHeld, dead: topology.StateDead,
}

// Status counts the records of a queue whose log has the offsets [start, end). The result names no
// partition.
func (q *Queue) Status(start, end topology.Offset, margins topology.Margins) topology.QueuePartition {
	s := topology.QueuePartition{LogStart: start, Start: max(q.next, start), End: max(end, q.next)}
	s.Acked, s.Dead, s.Lost = q.totals.Acked, q.totals.Dead, q.totals.Lost+margins.Count(q.next, start)
	s.Backlog, s.Leased, s.Limit = margins.Count(s.Start, end), int64(q.leased), q.Plan(0).Limit
	if s.DeadLetterError = q.letters.err; q.letters.err != "" {
		s.StuckDeadLetters = len(q.letters.queued) + q.letters.writing
	}
	oldest := q.m.now
	for _, e := range q.entries {
		if e.State == ready && e.offset < start { // only a receive removes its entry
			s.Lost, s.Backlog = s.Lost+1, s.Backlog+int64(e.Behind)
			continue
		}
		s.Start = min(s.Start, e.offset)
		switch e.State {
		case waiting:
			s.Delayed += 1 + int64(e.Behind)
		case dead, seeking:
			s.Backlog += int64(e.Behind)
			continue
		default:
			s.Backlog, oldest = s.Backlog+1+int64(e.Behind), min(oldest, e.Since)
		}
		if e.Deliveries > 1 || e.Reason != "" || e.Deliveries > 0 && (e.State == ready || e.State == waiting) {
			s.Retrying++
		}
	}
	s.OldestSeconds = float64(q.m.now-oldest) / 1000
	return s
}

// Entries returns up to limit of the oldest entries, in any state if state is empty. They name no
// partition.
func (q *Queue) Entries(state topology.QueueState, limit int) (list []topology.QueueEntry) {
	entries := slices.DeleteFunc(q.sortedEntries(), func(e *entry) bool { return e.State == seeking || state != "" && state != stateNames[e.State] })
	slices.SortStableFunc(entries, func(a, b *entry) int { return cmp.Compare(a.Since, b.Since) })
	for _, e := range entries[:min(limit, len(entries))] {
		shown := topology.QueueEntry{
			Offset: e.offset, State: stateNames[e.State], Deliveries: int(e.Deliveries), Since: time.UnixMilli(e.Since).UTC(),
			Reason: e.Reason, Successors: int(e.Behind),
		}
		if e.State == leased || e.State == waiting {
			shown.Due = time.UnixMilli(e.Due).UTC()
		}
		list = append(list, shown)
	}
	return list
}
