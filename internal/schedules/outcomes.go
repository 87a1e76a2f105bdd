package schedules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"golang.org/x/sync/errgroup"
)

// A schedule stores only where its records are. What became of their jobs is asked of the queues when
// it is needed, so that finishing a job costs nothing more. These bound one request, or one batch of ticks.
const (
	lookupTimeout      = 3 * time.Second
	maxParallelLookups = 16
)

// Queues finds jobs. queues.Jobs documents its methods.
type Queues interface {
	QueuesByTopic(ctx context.Context) (map[string][]string, error)
	Entry(ctx context.Context, queue string, id topology.JobID) (topology.QueueEntry, error)
}

// jobState returns the empty state if the record is no job of the queue, as when that has a filter.
func jobState(ctx context.Context, queues Queues, queue string, run core.ScheduleRun) (topology.QueueState, error) {
	if ctx.Err() != nil {
		return topology.RunUnknown, ctx.Err()
	}
	job, err := queues.Entry(ctx, queue, run.JobID())
	isPending := job.State == topology.StateReady || job.State == topology.StateWaiting
	switch {
	case errors.Is(err, core.ErrUnknownJob), errors.Is(err, topology.ErrUnknownGroup):
		return "", nil
	case errors.Is(err, topology.ErrGone):
		return topology.RunGone, nil
	case err != nil:
		return topology.RunUnknown, err
	case isPending && job.Deliveries > 0:
		return topology.StateRetrying, nil
	}
	return job.State, nil
}

// ScheduleOutcomes implements core.Schedules.
func (s *Service) ScheduleOutcomes(ctx context.Context, c core.Caller, list []core.ScheduleStatus) ([]topology.ScheduleOutcomes, error) {
	ctx, cancel := context.WithTimeout(core.WithCaller(ctx, c), lookupTimeout)
	defer cancel()
	readers, listErr := s.cfg.Queues.QueuesByTopic(ctx)

	all := make([]topology.ScheduleOutcomes, len(list))
	for i := range list {
		queues := append([]string{}, readers[list[i].Topic]...)
		isUnread := listErr == nil && len(queues) == 0
		all[i] = topology.ScheduleOutcomes{Queues: queues, Unread: isUnread, Incomplete: listErr != nil, Runs: []topology.RunOutcome{}}
	}

	var mu sync.Mutex // guards the States and Incomplete
	var g errgroup.Group
	g.SetLimit(maxParallelLookups)
	for age := range core.MaxScheduleRuns { // the latest runs first, in case the time runs out
		for i := range list {
			runs := list[i].Runs()
			if age >= len(runs) {
				continue
			}
			run := runs[age]
			states := map[string]topology.QueueState{}
			outcome := topology.RunOutcome{Time: time.UnixMilli(run.Tick).UTC(), JobID: run.JobID().String(), Manual: run.Manual, States: states}
			all[i].Runs = append(all[i].Runs, outcome)
			for _, queue := range all[i].Queues {
				g.Go(func() error {
					state, err := jobState(ctx, s.cfg.Queues, queue, run)
					mu.Lock()
					defer mu.Unlock()
					if state != "" {
						states[queue] = state
					}
					if err != nil {
						all[i].Incomplete = true
					}
					return nil
				})
			}
		}
	}
	return all, g.Wait()
}

func awaitsJobs(t timetable.Tick) bool { return len(t.Awaited) > 0 }

// skipUnfinished returns the ticks of call that may fire, and adds the others to its results.
func (p *performer) skipUnfinished(ctx context.Context, call *timetable.Seal) (remaining []timetable.Tick) {
	if !slices.ContainsFunc(call.Ticks, awaitsJobs) {
		return call.Ticks
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	// Listing asks every broker, so the ticks that are due together share it.
	listed, listErr, _ := p.listing.Do("", func() (any, error) { return p.cfg.Queues.QueuesByTopic(ctx) })
	queues := listed.(map[string][]string)[call.Topic]

	unfinished := make([]bool, len(call.Ticks))
	errs := make([]error, len(call.Ticks))
	var g errgroup.Group
	g.SetLimit(maxParallelLookups)
	for i, tick := range call.Ticks {
		switch {
		case !awaitsJobs(tick):
		case listErr != nil:
			errs[i] = listErr
		default:
			g.Go(func() error {
				unfinished[i], errs[i] = p.hasUnfinished(ctx, queues, tick.Awaited)
				return nil
			})
		}
	}
	_ = g.Wait() // errs has the errors

	for i, tick := range call.Ticks {
		switch {
		case errs[i] != nil:
			err := fmt.Errorf("cannot tell whether the last job has finished: %w", errs[i])
			call.Failures = append(call.Failures, timetable.Failure{Ticks: call.Ticks[i : i+1], Err: err})
		case unfinished[i]:
			call.Skipped = append(call.Skipped, tick)
			p.ticks.WithLabelValues("skipped").Inc()
		default:
			remaining = append(remaining, tick)
		}
	}
	return remaining
}

func (p *performer) hasUnfinished(ctx context.Context, queues []string, runs []core.ScheduleRun) (bool, error) {
	if len(queues) == 0 { // the first worker creates its queue, and would find all ticks
		return true, nil
	}
	for _, queue := range queues {
		for _, run := range runs {
			state, err := jobState(ctx, p.cfg.Queues, queue, run)
			if err != nil {
				return false, err
			}
			isOver := state == "" || state == topology.RunGone || state.IsFinished()
			if !isOver {
				return true, nil
			}
		}
	}
	return false, nil
}
