package console

import (
	"cmp"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// failuresView has the error of each part that could not be read, since they need different permissions.
type failuresView struct {
	Retrying    []core.ErrorGroup // without times
	Examined    int               // retrying jobs
	HasMore     bool              // than were examined
	RetryingErr error

	Dead     core.DeadLetterCounts
	DeadRows list[core.ErrorGroup]
	DeadErr  error
}

func showFailures(r *request) (any, error) {
	var v failuresView
	var reasons []string
	if r.lacksLevel6("Grouping dead letters, and all retrying jobs, by error") {
		reasons, v.RetryingErr = v.oldestReasons(r)
	} else {
		reasons, v.RetryingErr = v.retryingReasons(r)
		v.Dead, v.DeadErr = countLetters(r)
		v.DeadRows = paginate(r, v.Dead.Errors)
	}
	v.Examined = len(reasons)
	counts := map[string]int64{}
	for _, reason := range reasons {
		counts[deadletter.ErrorGroup(reason)]++
	}
	for group, n := range counts {
		v.Retrying = append(v.Retrying, core.ErrorGroup{Error: group, Count: n})
	}
	slices.SortFunc(v.Retrying, func(a, b core.ErrorGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Error, b.Error))
	})
	return v, nil
}

func (v *failuresView) retryingReasons(r *request) (reasons []string, _ error) {
	req := core.JobListRequest{Queue: r.Queue.Name, State: topology.StateRetrying, Limit: maxScannedJobs}
	page, err := r.Broker.Jobs.ListJobs(r.ctx, r.Caller, req)
	for _, job := range page.Jobs {
		reasons = append(reasons, job.Reason)
	}
	v.HasMore = page.Next != ""
	return reasons, err
}

func (v *failuresView) oldestReasons(r *request) (reasons []string, _ error) {
	jobs, err := oldestJobs(r, "", maxScannedJobs)
	for _, job := range jobs {
		if job.Reason != "" && !job.State.IsFinished() {
			reasons = append(reasons, job.Reason)
		}
	}
	v.HasMore = len(jobs) == maxScannedJobs
	return reasons, err
}
