package schedules

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
	"github.com/skeinmq/skein/internal/schedules/timetable"
	"github.com/skeinmq/skein/internal/schedules/timing"
	"golang.org/x/sync/errgroup"
)

// replacementsPerCall keeps a call within the size limit, even with the largest records.
const replacementsPerCall = 64

// Replace stores each schedule of want, or deletes it if it is nil, for a link (M12). It leaves a schedule
// alone that is no longer as in old, and then fails with topology.ErrConflict.
func (s *Service) Replace(ctx context.Context, old, want map[string]*core.Schedule) error {
	byShard := map[*statelog.Shard[*timetable.Machine]][]timetable.Replacement{}
	for name, schedule := range want {
		err := s.checkName(name)
		if err != nil {
			return err
		}
		shard := s.driver.ShardOf(name)
		byShard[shard] = append(byShard[shard], timetable.Replacement{Name: name, Old: timetable.Digest(old[name]), Want: schedule})
	}
	var g errgroup.Group
	for shard, list := range byShard {
		g.Go(func() (failure error) {
			for part := range slices.Chunk(list, replacementsPerCall) {
				_, err := s.replace.AtLeader(ctx, call.Idempotent, shard, part)
				failure = cmp.Or(failure, err)
			}
			return failure
		})
	}
	return g.Wait()
}

// handleReplace changes schedules that have one coordinator.
func (s *Service) handleReplace(ctx context.Context, list []timetable.Replacement) (call.None, error) {
	if len(list) == 0 {
		return call.None{}, nil
	}
	return request(ctx, s.driver.ShardOf(list[0].Name), func(m *timetable.Machine) (none call.None, failure error) {
		for _, r := range list {
			failure = cmp.Or(failure, m.Replace(r))
		}
		return none, failure
	})
}

// SkipTicks moves the schedules of a standby topic past their ticks up to the given time.
func (s *Service) SkipTicks(ctx context.Context, topic string, through time.Time) error {
	old := map[string]*core.Schedule{}
	want := map[string]*core.Schedule{}
	query := core.ScheduleQuery{Topic: topic, Limit: core.MaxSchedulePage}
	for more := true; more; {
		page, err := s.ListSchedules(ctx, core.Caller{}, query)
		if err != nil {
			return err
		}
		for _, status := range page.Schedules {
			query.After = status.Name
			ticks, err := timing.Parse(status.ScheduleTiming)
			isDue := !status.Paused && status.Next != 0 && status.Next <= through.UnixMilli()
			if err != nil || !isDue { // a schedule reports its own unusable timing
				continue
			}
			moved := status.Schedule
			moved.Next = ticks.After(moved.Next, through.UnixMilli())
			old[status.Name] = &status.Schedule
			want[status.Name] = &moved
		}
		more = page.More
	}
	return s.Replace(ctx, old, want)
}

// markStandby sets StandbyOf if the schedule's ticks fire in another cluster.
func (s *Service) markStandby(status *core.ScheduleStatus) {
	t, ok := s.cfg.Topics.Lookup(status.Topic)
	if ok && t.Import.IsStandby() {
		status.StandbyOf = t.Import.Source
	}
}
