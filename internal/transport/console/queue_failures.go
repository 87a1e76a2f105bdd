package console

import (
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
	req := core.JobListRequest{Queue: r.Queue.Name, State: topology.StateRetrying, Limit: maxScannedJobs}
	page, err := r.Broker.Jobs.ListJobs(r.ctx, r.Caller, req)
	v := failuresView{Examined: len(page.Jobs), HasMore: page.Next != "", RetryingErr: err}
	statusOfListedJobs(r) // for its warning
	v.Dead, v.DeadErr = countLetters(r, core.DeadLetterQuery{Queue: r.Queue.Name, ByLocation: true})
	v.DeadRows = paginate(r, v.Dead.Errors)
	counts := map[core.ErrorGroup]int64{}
	for _, job := range page.Jobs {
		counts[core.ErrorGroup{Error: deadletter.ErrorGroup(job.Reason), Location: job.Failure.Where()}]++
	}
	for group, n := range counts {
		group.Count = n
		v.Retrying = append(v.Retrying, group)
	}
	slices.SortFunc(v.Retrying, core.ErrorGroup.Compare)
	return v, nil
}
