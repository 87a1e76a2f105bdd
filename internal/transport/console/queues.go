package console

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

type queueRow struct {
	topology.QueueStatus
	Verdict lag.GroupStatus
	Letters letterCount
}

func (q queueRow) Status() badge { return verdictOfReader(q.Verdict.Status, &q.QueueSettings) }

func showQueues(r *request) (any, error) {
	all, err := r.Broker.Queues.ListQueues(r.ctx, r.Caller, "")
	if err != nil && len(all) == 0 {
		return nil, err
	}
	if err != nil { // the other queues matter most during an outage
		err = fmt.Errorf("%w (%v)", core.ErrPartialList, err)
	}
	var rows []queueRow
	for _, q := range all {
		if r.matches(q.Name) || r.matches(q.Topics...) {
			rows = append(rows, queueRow{QueueStatus: q})
		}
	}
	if r.Get("sort") == "backlog" {
		slices.SortStableFunc(rows, func(a, b queueRow) int { return cmp.Compare(b.Backlog, a.Backlog) })
	}
	l := paginate(r, rows)
	if source := r.Lag[r.Cluster()]; source != nil {
		groups := make([]groupRow, len(l.Rows))
		for i, row := range l.Rows {
			groups[i].GroupSummary = topology.GroupSummary{Name: row.Name, LagUnknown: row.Incomplete}
		}
		addVerdicts(r.ctx, source, groups)
		for i, g := range groups {
			l.Rows[i].Verdict = g.Verdict
		}
	}
	letters, cancel := newLetterCounter(r)
	defer cancel()
	for i, q := range l.Rows {
		l.Rows[i].Letters.IsPartial = q.Incomplete
		if q.Dead > 0 {
			l.Rows[i].Letters = letters.ofQueue(q.Name, q.DeadLetterTopic)
		}
	}
	return l, err
}

// foundJob is the state of a job in one queue, or else why that is unknown.
type foundJob struct {
	jobRow
	Err error
	id  topology.JobID
}

// showFoundJob looks for a job in the queues that read its topic. Each of them runs it separately.
func showFoundJob(r *request) (any, error) {
	none := list[foundJob]{}
	text := search.Clean(r.Get("id"))
	id, err := topology.ParseJobID(text)
	isMessageID := topology.IsMessageID(text)
	if err != nil && !isMessageID {
		return none, err
	}
	queues, err := r.Broker.Queues.ListQueues(r.ctx, r.Caller, id.Topic) // a message id names no topic
	if err != nil {
		return none, err
	}
	var rows []foundJob
	for _, q := range queues {
		id, err := topology.ParseJobIDIn(q.Name, text)
		if err == nil && slices.Contains(q.Topics, id.Topic) {
			rows = append(rows, foundJob{jobRow: jobRow{Queue: q.Name, ID: id.String()}, id: id})
		}
	}
	if len(rows) == 0 && isMessageID {
		return none, fmt.Errorf("message %w: it was not sent to any queue that you may see", topology.ErrNotFound)
	}
	switch len(rows) {
	case 0:
		return none, fmt.Errorf("job %w: no queue that you may see reads topic %s", topology.ErrNotFound, id.Topic)
	case 1:
		return redirect(rows[0].URL()), nil
	}
	l := paginate(r, rows)
	for i := range l.Rows {
		row := &l.Rows[i]
		job, err := findJob(r.ctx, r, row.Queue, row.id)
		row.QueueEntry = job.QueueEntry
		row.Err = err
	}
	return l, nil
}
