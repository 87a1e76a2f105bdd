package console

import (
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// activityView is the last hour of a queue.
type activityView struct {
	Err                     error
	Done, Failed, Wait, Run *chart
	TotalDone, TotalFailed  int64
	MaxWait, MaxRun         time.Duration
	CompleteSince           time.Time // zero if the whole hour is complete
}

func loadActivity(r *request) *activityView {
	activity, err := r.Broker.Jobs.Activity(r.ctx, r.Caller, r.Group(), nil)
	if err != nil {
		return &activityView{Err: err}
	}
	type minute = topology.ActivityMinute
	minutes := activity.Known()
	v := &activityView{
		Done:   minuteChart(minutes, func(m minute) int64 { return m.Acked }),
		Failed: minuteChart(minutes, func(m minute) int64 { return m.Failed }),
		Wait:   minuteChart(minutes, func(m minute) int64 { return durationOf(m.MeanWaitSeconds).Milliseconds() }),
		Run:    minuteChart(minutes, func(m minute) int64 { return durationOf(m.MeanRunSeconds).Milliseconds() }),
	}
	v.Wait.isMillis = true
	v.Run.isMillis = true
	for _, m := range minutes {
		v.TotalDone += m.Acked
		v.TotalFailed += m.Failed
		v.MaxWait = max(v.MaxWait, durationOf(m.MaxWaitSeconds))
		v.MaxRun = max(v.MaxRun, durationOf(m.MaxRunSeconds))
	}
	if activity.CompleteSince.After(activity.Minutes[0].At) {
		v.CompleteSince = activity.CompleteSince
	}
	return v
}

func durationOf(seconds float64) time.Duration {
	return time.Duration(math.Round(seconds*1000)) * time.Millisecond
}

// minuteChart draws each of one or more minutes as a step.
func minuteChart(minutes []topology.ActivityMinute, value func(topology.ActivityMinute) int64) *chart {
	var points []lag.Point
	for _, m := range minutes {
		start := lag.Point{At: m.At.UnixMilli(), Value: value(m)}
		end := lag.Point{At: m.At.Add(time.Minute).UnixMilli(), Value: start.Value}
		points = append(points, start, end)
	}
	return newChart(points)
}
