package console

import (
	"fmt"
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
	CanRun    bool
	Problem   topology.ScheduleProblem
	Recent    []recentRun // the latest first
}

type recentRun struct {
	topology.RunOutcome
	URL string
}

func (run recentRun) Status() badge {
	switch run.State() {
	case "":
		return badge{"Written", ""}
	case topology.RunGone:
		return badge{"Deleted", ""}
	case topology.RunUnknown:
		return badge{"Unknown", "warn"}
	case topology.StateRetrying:
		return badge{"Retrying", "warn"}
	}
	return jobStatuses[run.State()].badge
}

var problemBadges = map[topology.ScheduleProblem]badge{
	topology.ProblemUnread:  {"No queue", "warn"},
	topology.ProblemFailing: {"Jobs failing", "bad"},
	topology.ProblemWaiting: {"Falling behind", "warn"},
	topology.ProblemUnknown: {"Unknown", "warn"},
}

func (s scheduleRow) Status() badge {
	switch {
	case s.Error != "":
		return badge{"Failing", "bad"}
	case s.Paused:
		return badge{"Paused", "warn"}
	case s.StandbyOf != "":
		return badge{"Standby", ""}
	case s.Problem != "":
		return problemBadges[s.Problem]
	}
	return badge{"Active", "ok"}
}

func (s scheduleRow) NextRun() time.Time   { return time.UnixMilli(s.Next) }
func (s scheduleRow) LastRun() time.Time   { return time.UnixMilli(s.Last.Tick) }
func (s scheduleRow) SkippedAt() time.Time { return time.UnixMilli(s.Skipped) }
func (s scheduleRow) FailingAt() time.Time { return time.UnixMilli(s.FailingSince) }

func newScheduleRow(r *request, s core.ScheduleStatus, outcomes topology.ScheduleOutcomes) scheduleRow {
	row := scheduleRow{ScheduleStatus: s, Payload: newContent(s.Value, maxFieldBytes)}
	// With write alone it also depends on the schedule's creator, which core checks.
	row.CanRun = r.permits(core.OpWrite, core.ResourceTopic, s.Topic)
	row.CanChange = row.CanRun || r.permits(core.OpAlter, core.ResourceTopic, s.Topic)
	row.CanRun = row.CanRun && s.StandbyOf == "" // a mirror takes no records
	row.Problem = outcomes.Problem(row.SkippedAt())
	if s.Last.Tick != 0 {
		row.LastURL = scheduledJobURL(r, s.Last.JobID().String())
	}
	for _, run := range outcomes.Runs {
		row.Recent = append(row.Recent, recentRun{run, scheduledJobURL(r, run.JobID)})
	}
	return row
}

func scheduledJobURL(r *request, id string) string {
	if r.Queue != nil {
		return link("/ui/queue/job", "queue", r.Queue.Name, "id", id)
	}
	return link("/ui/queues/find", "id", id)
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
	q := core.ScheduleQuery{After: r.Get("after"), Limit: pageSize + 1}
	if r.Queue != nil && len(r.Queue.Topics) == 1 {
		q.Topic = r.Queue.Topics[0]
	}
	isFilteredHere := r.Get("q") != "" || r.Get("only") != "" || (r.Queue != nil && q.Topic == "")
	if isFilteredHere {
		q.Limit = core.MaxSchedulePage
	}
	var shown []core.ScheduleStatus
	after, err := eachSchedule(r, q, func(s core.ScheduleStatus) bool {
		isOfOtherQueue := r.Queue != nil && !slices.Contains(r.Queue.Topics, s.Topic)
		if isOfOtherQueue || !r.matches(s.Name, s.Topic) {
			return true
		}
		if len(shown) == pageSize {
			return false
		}
		shown = append(shown, s)
		return true
	})
	if err != nil {
		return nil, err
	}
	if after != "" {
		v.Next = r.With("after", after)
	}
	if len(shown) == 0 {
		return v, nil
	}
	outcomes, err := r.Broker.Schedules.ScheduleOutcomes(r.ctx, r.Caller, shown)
	if err != nil {
		return nil, err
	}
	for i, s := range shown {
		v.Rows = append(v.Rows, newScheduleRow(r, s, outcomes[i]))
	}
	return v, nil
}

// Identity stands in for the id that a schedule lacks.
func (s scheduleRow) Identity() any { return scheduleIdentity(&s.Schedule) }

func scheduleIdentity(s *core.Schedule) any { return []any{s.ScheduleDefinition, s.Creator.Principal} }

func changeSchedule(r *request) (string, error) {
	schedules := r.Broker.Schedules
	target := core.ScheduleTarget{Name: r.Get("schedule")}
	s, err := schedules.DescribeSchedule(r.ctx, r.Caller, target.Name)
	if r.Get("do") == "delete" && err != nil {
		return r.finishDeletion(err, "", "Schedule "+target.Name)
	}
	if err != nil {
		return "", err
	}
	identity := scheduleIdentity(&s.Schedule)
	if err := r.checkShown(identity); err != nil {
		return "", err
	}
	switch r.Get("do") {
	case "pause":
		_, err := schedules.PauseSchedule(r.ctx, r.Caller, target, true)
		if err == nil && s.Paused {
			return r.finishUnchanged("", "Schedule "+s.Name+" is already paused.")
		}
		return r.finish(err, "", "Schedule "+s.Name+" is paused.")
	case "resume":
		_, err := schedules.PauseSchedule(r.ctx, r.Caller, target, false)
		if err == nil && !s.Paused {
			return r.finishUnchanged("", "Schedule "+s.Name+" is not paused.")
		}
		return r.finish(err, "", "Schedule "+s.Name+" is resumed. The runs of the pause are skipped.")
	case "run":
		if !r.hasConfirmed(identity) {
			r.Form.Set("seen", fmt.Sprint(s.Last.Tick))
			effect := "The schedule " + s.Name + " will write one job to " + s.Topic + " now, even if it is paused or its last job is unfinished."
			return "", r.review(&confirmation{Action: "Run now", Effect: effect, Identity: identity})
		}
		return runSchedule(r, &s.Schedule)
	case "delete":
		effect := "The schedule " + s.Name + " will write no further jobs. Those that it has written stay.\n\n" +
			"An application that sets it at its start creates it again. A pause outlasts that."
		if err := r.confirm("Delete schedule", effect, identity); err != nil {
			return "", err
		}
		return r.finishDeletion(schedules.DeleteSchedule(r.ctx, r.Caller, target), "", "Schedule "+s.Name)
	}
	return "", errUnknownButton
}

// runSchedule writes no job if somebody has run the schedule since the form's field "seen".
func runSchedule(r *request, s *core.Schedule) (string, error) {
	seen, err := r.number("seen", 64)
	if err != nil {
		return "", err
	}
	for _, run := range s.Runs() {
		if run.Manual && run.Tick > seen {
			return r.finishUnchanged("", fmt.Sprintf("The schedule has already been run since your review, and has written the job %s.", run.JobID()))
		}
	}
	id, err := r.Broker.Schedules.RunSchedule(r.ctx, r.Caller, core.ScheduleTarget{Name: s.Name, SeenRun: &seen})
	if id == "" {
		return r.finish(err, "", "Run requested. Its job appears under Recent jobs.")
	}
	return r.finish(err, "", "The schedule has written the job "+id+".")
}
