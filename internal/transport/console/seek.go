package console

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A seek has no confirmation page. Its preview has the form, which posts the previewed offsets.

type seekView struct {
	Topics     []string
	Members    int
	Kafka      bool
	Queue      bool
	EndsLeases bool   // a queue's seek needs force while jobs are leased
	Time       string // absolute, so that the seek uses the time of its preview
	Plan       seekPlan
	Changes    list[preview.PartitionSeek]
}

// seekPlan is the dry run of a seek.
type seekPlan struct {
	preview.Seek
	Warnings []string
	// Subject identifies the topic, any queue, and the kind of seek.
	Subject []any
}

// previewedPartition is a row of a preview, as its form posts it.
type previewedPartition struct {
	from, to topology.Offset
	preview.Effect
}

const previewedFormat = "%d:%d:%d:%d:%d"

// Offsets encodes each partition's committed offset, target and effect for readPreviewed.
func (p seekPlan) Offsets() string {
	var text strings.Builder
	for _, c := range p.Partitions {
		from := cmp.Or(c.From, new(topology.Offset))
		fmt.Fprintf(&text, previewedFormat+" ", c.Partition, *from, c.To, c.Skipped, c.Replayed)
	}
	return text.String()
}

func readPreviewed(text string) (map[topology.Partition]previewedPartition, error) {
	previewed := map[topology.Partition]previewedPartition{}
	for field := range strings.FieldsSeq(text) {
		var p topology.Partition
		var row previewedPartition
		if _, err := fmt.Sscanf(field, previewedFormat, &p, &row.from, &row.to, &row.Skipped, &row.Replayed); err != nil {
			return nil, core.Invalid("offsets %.40q: preview the seek again", field)
		}
		previewed[p] = row
	}
	return previewed, nil
}

// exceeds reports whether the seek would skip or replay more in some partition than was previewed.
func (p seekPlan) exceeds(previewed map[topology.Partition]previewedPartition) bool {
	return slices.ContainsFunc(p.Partitions, func(c preview.PartitionSeek) bool {
		shown := previewed[c.Partition]
		return c.Skipped > shown.Skipped || c.Replayed > shown.Replayed
	})
}

// IsOffered reports whether the seek would move an offset, or discard a group's retries.
func (p seekPlan) IsOffered() bool { return p.HasEffect() || p.Total.Skipped > 0 }

// HasEffect is false if the group or queue is where the seek would put it. A group's total would not
// show that, because it counts the redeliveries that outlast a seek.
func (p seekPlan) HasEffect() bool {
	if p.IsQueue {
		return p.Total != (preview.Effect{})
	}
	return slices.ContainsFunc(p.Partitions, func(c preview.PartitionSeek) bool { return c.From == nil || *c.From != c.To })
}

// skipsNothing reports whether req only repeats records. Its time then fixes its targets.
func skipsNothing(g topology.GroupDetail, req topology.SeekRequest) bool {
	if g.Queue != nil {
		return req.To == topology.SeekTime
	}
	return req.IsReplay(time.Now())
}

// describedGroup is a preview.Source whose group stays as it was before a seek.
type describedGroup struct {
	previewSource
	detail topology.GroupDetail
}

func (s describedGroup) Group(context.Context, string) (topology.GroupDetail, error) {
	return s.detail, nil
}

// effectOf counts what the changes of a seek, or of its dry run, do to g.
func effectOf(r *request, g topology.GroupDetail, req topology.SeekRequest, changes []topology.PositionChange) preview.Seek {
	return preview.SeekOf(r.ctx, describedGroup{previewSource{r}, g}, g.Name, req, changes)
}

func planSeek(r *request, g topology.GroupDetail, req topology.SeekRequest) (seekPlan, error) {
	t, err := r.Broker.Fetcher.FindTopic(r.ctx, r.Caller, req.Topic)
	if err != nil {
		return seekPlan{}, err
	}
	req.DryRun, req.Force = true, true
	changes, err := r.Broker.GroupAdmin.SeekGroup(r.ctx, r.Caller, g.Name, req)
	if err != nil {
		return seekPlan{}, err
	}
	plan := seekPlan{Seek: effectOf(r, g, req, changes)}
	plan.Subject = []any{t.ID, skipsNothing(g, req)}
	plan.Warnings = req.Warnings(changes)
	if g.Queue != nil {
		q, err := r.Broker.Queues.FindQueue(r.ctx, r.Caller, g.Name)
		if err != nil {
			return plan, err
		}
		plan.Subject = append(plan.Subject, q.ID)
	}
	return plan, nil
}

func readSeek(r *request) (req topology.SeekRequest, warning string, err error) {
	req = topology.SeekRequest{Topic: r.Get("topic"), To: r.Get("to"), Force: r.in.PostForm.Has("force")}
	if req.Partition, err = r.partition(); err != nil {
		return req, "", err
	}
	switch req.To {
	case topology.SeekOffset:
		n, err := r.number("offset", 64)
		req.Offset = new(topology.Offset(n))
		return req, "", err
	case topology.SeekTime:
		text := r.typed("time")
		t, warning, err := preview.SeekTime(text, time.UTC, time.Now().Truncate(time.Millisecond))
		if err != nil {
			return req, "", core.Invalid("time: %v", err)
		}
		if units.TimeWarning(text) != "" && !strings.HasPrefix(text, "@") { // it would replay the whole topic
			return req, "", core.Invalid("time: %s; write a date, or an age with a unit such as 15m", warning)
		}
		req.Time = formatInstant(t)
		req.Clock = topology.ClockRecord
		return req, warning, nil
	}
	return req, "", nil
}

func showSeek(r *request) (any, error) {
	g, err := describeGroup(r)
	if err != nil {
		return nil, err
	}
	topics := map[string]bool{}
	for _, p := range g.Partitions {
		topics[p.Topic] = true
	}
	v := seekView{Topics: slices.Sorted(maps.Keys(topics)), Members: len(g.Members), Kafka: g.Kafka != nil, Queue: g.Queue != nil}
	if r.Get("to") == "" || r.Get("edit") != "" {
		return v, nil
	}
	req, warning, err := readSeek(r)
	if err != nil {
		return v, err
	}
	v.Plan, err = planSeek(r, g, req)
	if err != nil {
		return v, err
	}
	if warning != "" {
		r.warn(warning)
	}
	r.warn(v.Plan.Warnings...)
	if v.Plan.RetriesUnknown {
		r.warn("Some partitions could not be described, so the seek may also discard retries that are not counted.")
	}
	v.EndsLeases = v.Queue && (req.To != topology.SeekTime || g.Queue.KeepsKeyOrder())
	v.Time = req.Time
	v.Changes = paginate(r, v.Plan.Partitions)
	return v, nil
}

var errSeekHasGrown = fmt.Errorf("%w: the seek would now skip or replay more than its preview said, so nothing was done; "+
	"check the new counts, and either stop the consumers or allow the counts to grow", topology.ErrConflict)

// seek moves the group to the previewed offsets. If that would now do more than the preview showed, it
// fails, and the page shows a new preview.
func seek(r *request) (string, error) {
	req, _, err := readSeek(r)
	if err != nil {
		return "", err
	}
	previewed, err := readPreviewed(r.Get("offsets"))
	if err != nil {
		return "", err
	}
	g, err := describeGroup(r)
	if err != nil {
		return "", err
	}
	hasMovedBack := slices.ContainsFunc(g.Partitions, func(p topology.GroupPartition) bool {
		return p.Topic == req.Topic && p.Committed != nil && *p.Committed < previewed[p.Partition].from
	})
	if !skipsNothing(g, req) {
		req.Previewed = map[topology.Partition]topology.Offset{}
		for p, row := range previewed {
			req.Previewed[p] = row.to
		}
	}
	plan, err := planSeek(r, g, req)
	if err != nil {
		return "", err
	}
	if err := r.checkShown(plan.Subject); err != nil {
		return "", err
	}

	next := link("/ui/group", "group", g.Name)
	isAsPreviewed := r.hasConfirmed(plan.HasEffect()) && !hasMovedBack
	hasArrived := !plan.HasEffect() && !isAsPreviewed
	switch {
	case hasArrived, !plan.IsOffered():
		return r.finishUnchanged(next, "The offsets are already there.")
	case !isAsPreviewed:
		return "", errChanged
	case plan.exceeds(previewed) && !r.IsChecked("grow"):
		return "", errSeekHasGrown
	}
	changes, err := r.Broker.GroupAdmin.SeekGroup(r.ctx, r.Caller, g.Name, req)
	if err != nil {
		return "", err
	}
	return r.finish(nil, next, describeSeek(effectOf(r, g, req, changes)))
}

func describeSeek(done preview.Seek) string {
	noun := "record"
	if done.IsQueue {
		noun = "job"
	}
	text := "Offsets moved."
	if done.Total.Skipped > 0 {
		text += " That skips up to " + countOf(done.Total.Skipped, noun) + "."
	}
	if done.Total.Replayed > 0 {
		text += " That replays up to " + countOf(done.Total.Replayed, noun) + "."
	}
	return text
}
