package schedules

import (
	"context"
	"errors"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/schedules/timetable"
)

// How long RunSchedule waits for its record, and how often it looks.
const (
	runWait     = 3 * time.Second
	runInterval = 50 * time.Millisecond
)

type runResult struct {
	Tick    int64 `json:"tick,omitempty"`
	Missing bool  `json:"missing,omitempty"`
}

// RunSchedule implements core.Schedules.
func (s *Service) RunSchedule(ctx context.Context, c core.Caller, target core.ScheduleTarget) (jobID string, _ error) {
	err := s.checkRunnable(ctx, c, target.Name)
	if err != nil {
		return "", err
	}
	result, err := s.run.AtLeader(ctx, call.AtMostOnce, s.driver.ShardOf(target.Name), target)
	_, err = lookup{Missing: result.Missing}.result(target.Name, err)
	if err != nil {
		return "", err
	}

	ctx, cancel := context.WithTimeout(ctx, runWait)
	defer cancel()
	for wait.Sleep(ctx, runInterval) {
		status, err := s.DescribeSchedule(ctx, c, target.Name)
		if err != nil { // the request is stored, so it has not failed
			break
		}
		for _, run := range status.Runs() {
			if run.Manual && run.Tick == result.Tick {
				return run.JobID().String(), nil
			}
		}
	}
	return "", nil
}

// checkRunnable rejects a request that would wait for an operator, and then run when nobody expects it.
func (s *Service) checkRunnable(ctx context.Context, c core.Caller, name string) error {
	status, err := s.DescribeSchedule(ctx, c, name)
	if err != nil {
		return err
	}
	err = s.cfg.Authorize(status.Creator, status.Topic, 0)
	if err != nil {
		return err
	}
	t, err := s.cfg.Topics.Find(ctx, status.Topic)
	if err != nil {
		return err
	}
	return t.CheckOpen()
}

func (s *Service) handleRun(ctx context.Context, target core.ScheduleTarget) (runResult, error) {
	return request(ctx, s.driver.ShardOf(target.Name), func(m *timetable.Machine) (runResult, error) {
		tick, err := m.Run(time.Now(), target)
		if errors.Is(err, topology.ErrNotFound) {
			return runResult{Missing: true}, nil
		}
		return runResult{Tick: tick}, err
	})
}
