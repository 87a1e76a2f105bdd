package topology

import "time"

// The states that only a RunOutcome has.
const (
	RunGone    QueueState = "gone"    // its record was deleted
	RunUnknown QueueState = "unknown" // the queue did not respond in time
)

// ScheduleOutcomes says what became of a schedule's recent jobs. It names only the queues that the caller
// may describe.
type ScheduleOutcomes struct {
	Queues     []string     `json:"queues"`               // that read its topic
	Unread     bool         `json:"unread,omitempty"`     // no queue does, visible or not
	Incomplete bool         `json:"incomplete,omitempty"` // some queues or states are not known
	Runs       []RunOutcome `json:"runs"`                 // the latest first
}

// RunOutcome is the job of one tick.
type RunOutcome struct {
	Time   time.Time             `json:"time"`
	JobID  string                `json:"jobId"`
	Manual bool                  `json:"manual,omitempty"`
	States map[string]QueueState `json:"states"` // by queue; also StateRetrying
}

var runStatesWorstFirst = []QueueState{
	StateDead, StateRetrying, RunUnknown, StateBlocked, StateReady, StateWaiting, StateLeased, StateHeld,
	StateCanceled, RunGone, StateAcked, StateReplaced, StateSettled,
}

// State returns the job's worst state in any queue, or the empty state if no queue has it.
func (r RunOutcome) State() QueueState {
	for _, candidate := range runStatesWorstFirst {
		for _, state := range r.States {
			if state == candidate {
				return state
			}
		}
	}
	return ""
}

// ScheduleProblem says why a schedule that writes its records may still get no work done.
type ScheduleProblem string

// The problems of a schedule. They are shown to users.
const (
	ProblemUnread  ScheduleProblem = "no queue reads its topic"
	ProblemFailing ScheduleProblem = "its jobs are failing"
	ProblemWaiting ScheduleProblem = "its jobs are not keeping up"
	ProblemUnknown ScheduleProblem = "the states of its jobs are unknown"
)

// Problem judges the runs since the latest success, and returns "" if they show none. lastSkipped is
// the latest tick that was skipped, if any.
func (o *ScheduleOutcomes) Problem(lastSkipped time.Time) ScheduleProblem {
	if o.Unread {
		return ProblemUnread
	}
	var problem ScheduleProblem
	for i, run := range o.Runs {
		switch run.State() {
		case StateAcked:
			return problem
		case StateDead, StateRetrying:
			return ProblemFailing
		case RunUnknown:
			problem = ProblemUnknown
		case StateReady, StateBlocked, StateLeased:
			isOvertaken := i > 0 && run.State() != StateLeased
			if isOvertaken || lastSkipped.After(run.Time) {
				problem = ProblemWaiting
			}
		}
	}
	if problem == "" && o.Incomplete {
		return ProblemUnknown
	}
	return problem
}

// ScheduleRunResult is the response to a request to run a schedule now.
type ScheduleRunResult struct {
	JobID string `json:"jobId,omitempty"` // absent if the record is not written yet
}
