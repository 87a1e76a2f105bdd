package console

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxSchedulePages is how many pages of core.Schedules a request examines.
const maxSchedulePages = 5

type scheduleRow struct {
	core.ScheduleStatus
	Payload   content
	LastURL   string // of the last job; empty if there is none
	CanChange bool
}

func (s scheduleRow) Status() badge {
	switch {
	case s.Error != "":
		return badge{"Failing", "bad"}
	case s.Paused:
		return badge{"Paused", "warn"}
	}
	return badge{"Active", "ok"}
}

func (s scheduleRow) NextRun() time.Time   { return time.UnixMilli(s.Next) }
func (s scheduleRow) LastRun() time.Time   { return time.UnixMilli(s.Last.Tick) }
func (s scheduleRow) FailingAt() time.Time { return time.UnixMilli(s.FailingSince) }

func newScheduleRow(r *request, s core.ScheduleStatus) scheduleRow {
	row := scheduleRow{ScheduleStatus: s, Payload: newContent(s.Value, maxFieldBytes)}
	// With write alone it also depends on the schedule's creator, which core checks.
	row.CanChange = r.permits(core.OpAlter, core.ResourceTopic, s.Topic) || r.permits(core.OpWrite, core.ResourceTopic, s.Topic)
	if s.Last.Tick == 0 {
		return row
	}
	id := topology.NewJobID(s.Last.Topic, s.Last.Partition, s.Last.Offset, s.Last.Timestamp)
	row.LastURL = link("/ui/queues/find", "id", id)
	if r.Queue != nil {
		row.LastURL = link("/ui/queue/job", "queue", r.Queue.Name, "id", id)
	}
	return row
}

// eachSchedule passes schedules to visit until that returns false. If it stops before the end, it returns
// the name after which to continue.
func eachSchedule(r *request, q core.ScheduleQuery, visit func(core.ScheduleStatus) bool) (after string, _ error) {
	for range maxSchedulePages {
		page, err := r.Broker.Schedules.ListSchedules(r.ctx, r.Caller, q)
		if err != nil {
			return "", err
		}
		for _, s := range page.Schedules {
			if !visit(s) {
				return q.After, nil
			}
			q.After = s.Name
		}
		if !page.More {
			return "", nil
		}
	}
	return q.After, nil
}

type schedulesView struct {
	Rows []scheduleRow
	Next string // a URL, or empty at the end of the list
}

// showSchedules lists all schedules, or those that write to the topics of r.Queue.
func showSchedules(r *request) (any, error) {
	var v schedulesView
	if r.lacksLevel6("A schedule") {
		return v, nil
	}
	q := core.ScheduleQuery{After: r.Get("after"), Limit: pageSize + 1}
	if r.Queue != nil && len(r.Queue.Topics) == 1 {
		q.Topic = r.Queue.Topics[0]
	}
	isFilteredHere := r.Get("q") != "" || (r.Queue != nil && q.Topic == "")
	if isFilteredHere {
		q.Limit = core.MaxSchedulePage
	}
	after, err := eachSchedule(r, q, func(s core.ScheduleStatus) bool {
		isOfOtherQueue := r.Queue != nil && !slices.Contains(r.Queue.Topics, s.Topic)
		if isOfOtherQueue || !r.matches(s.Name, s.Topic) {
			return true
		}
		if len(v.Rows) == pageSize {
			return false
		}
		v.Rows = append(v.Rows, newScheduleRow(r, s))
		return true
	})
	if err != nil {
		return nil, err
	}
	if after != "" {
		v.Next = r.With("after", after)
	}
	return v, nil
}

func changeSchedule(r *request) (string, error) {
	target := core.ScheduleTarget{Name: r.Get("schedule")}
	switch do := r.Get("do"); do {
	case "pause", "resume":
		_, err := r.Broker.Schedules.PauseSchedule(r.ctx, r.Caller, target, do == "pause")
		return r.With("done", "schedule-"+do+"d"), err
	case "delete":
		effect := "The schedule " + target.Name + " will write no further jobs. Those that it has written stay.\n\n" +
			"An application that sets it at its start creates it again. A pause outlasts that."
		if err := r.confirm("Delete schedule", effect); err != nil {
			return "", err
		}
		return r.With("done", "deleted"), r.Broker.Schedules.DeleteSchedule(r.ctx, r.Caller, target)
	}
	return "", errUnknownButton
}
