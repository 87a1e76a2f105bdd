package restore

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
)

// addSchedules plans the schedules of the topics that are restored under their own names. A copy of a
// topic gets none, because the original's may still be running.
func (p *Plan) addSchedules(schedules []core.Schedule) {
	topics := map[string]*Topic{}
	for _, t := range p.pending() {
		if t.Name == t.Original {
			topics[t.Name] = t
		}
	}
	for _, s := range schedules {
		if t := topics[s.Topic]; t != nil {
			p.Schedules = append(p.Schedules, rewind(s, t))
		}
	}
	if len(p.Schedules) > 0 {
		p.Notes = append(p.Notes, fmt.Sprintf("Schedules: %d; existing ones are kept. Each writes one record for the ticks since the cut when its topic opens. "+
			"To leave them out, use --skip schedules.", len(p.Schedules)))
	}
}

// rewind makes a tick due again if the cut certainly lacks its record (S3). A cut lists the schedules a
// moment after it has captured the ends of the logs.
func rewind(s core.Schedule, t *Topic) core.Schedule {
	isMissing := func(run core.ScheduleRun) bool {
		inTopic := run.Tick != 0 && run.TopicID.String() == t.ID && run.Partition >= 0 && int(run.Partition) < len(t.Logs)
		return inTopic && run.Offset >= t.Logs[run.Partition].End
	}
	for _, run := range []core.ScheduleRun{s.Writing, s.Last} {
		if isMissing(run) && !run.Manual {
			s.Next = run.Tick
		}
	}
	if isMissing(s.Last) {
		s.Last = core.ScheduleRun{}
	}
	s.Earlier = slices.DeleteFunc(slices.Clone(s.Earlier), isMissing)
	return s
}

// applySchedules precedes the opening of the topics, so that a resumed restore still has them in its
// plan. No tick fires before its topic opens.
func (r *Run) applySchedules(ctx context.Context) error {
	const (
		fixedBytes   = 512
		maxSchedules = 1000
	)
	size := func(s core.Schedule) int { return fixedBytes*(1+len(s.Earlier)) + s.RecordBytes() }
	affected := func(s core.Schedule) []*restoring { return []*restoring{r.byName[s.Topic]} }
	requests := split(r.Plan.Schedules, maxSchedules, size)
	return eachBatch(ctx, &r.failures, requests, affected, func(ctx context.Context, schedules []core.Schedule) error {
		_, err := r.apply(ctx, manifest.Document{Schedules: schedules})
		return err
	})
}
