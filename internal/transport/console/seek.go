package console

import (
	"cmp"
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
	// Subject identifies the topic, any queue, and the kind of seek. Identity is the rest of what must
	// not change between the preview and the seek.
	Subject, Identity []any
}

// Offsets encodes each partition's committed offset and target for readOffsets.
func (p seekPlan) Offsets() string {
	var text strings.Builder
	for _, c := range p.Partitions {
		from := cmp.Or(c.From, new(topology.Offset))
		fmt.Fprintf(&text, "%d:%d:%d ", c.Partition, *from, c.To)
	}
	return text.String()
}

func readOffsets(text string) (from, targets map[topology.Partition]topology.Offset, _ error) {
	from = map[topology.Partition]topology.Offset{}
	targets = map[topology.Partition]topology.Offset{}
	for field := range strings.FieldsSeq(text) {
		var p topology.Partition
		var committed, target topology.Offset
		if _, err := fmt.Sscanf(field, "%d:%d:%d", &p, &committed, &target); err != nil {
			return nil, nil, core.Invalid("offsets %.40q: preview the seek again", field)
		}
		from[p], targets[p] = committed, target
	}
	return from, targets, nil
}

// hasEffect is false if the group or queue is where the seek would put it. A group's total would not
// show that, because it counts the redeliveries that outlast a seek.
func (p seekPlan) hasEffect() bool {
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
	plan := seekPlan{Seek: preview.SeekOf(r.ctx, previewSource{r}, g.Name, req, changes)}
	plan.Subject = []any{t.ID, skipsNothing(g, req)}
	plan.Warnings = req.Warnings(changes)
	if g.Queue == nil {
		plan.Identity = groupIdentity(g)
	} else {
		q, err := r.Broker.Queues.FindQueue(r.ctx, r.Caller, g.Name)
		if err != nil {
			return plan, err
		}
		plan.Subject = append(plan.Subject, q.ID)
	}
	plan.Identity = append(plan.Identity, plan.hasEffect())
	for _, c := range plan.Partitions { // a consumer that passes its target turns a skip into a replay
		plan.Identity = append(plan.Identity, c.Partition, c.Replayed > 0)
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

// seek moves the group to the previewed offsets. If that would now have another effect than the preview
// showed, it fails, and the page shows a new preview.
func seek(r *request) (string, error) {
	req, _, err := readSeek(r)
	if err != nil {
		return "", err
	}
	from, targets, err := readOffsets(r.Get("offsets"))
	if err != nil {
		return "", err
	}
	g, err := describeGroup(r)
	if err != nil {
		return "", err
	}
	hasMovedBack := false
	for _, p := range g.Partitions {
		if p.Topic == req.Topic && p.Committed != nil && *p.Committed < from[p.Partition] {
			hasMovedBack = true
		}
	}
	if !skipsNothing(g, req) {
		req.Previewed = targets
	}
	plan, err := planSeek(r, g, req)
	if err != nil {
		return "", err
	}
	if err := r.checkShown(plan.Subject); err != nil {
		return "", err
	}

	isAsPreviewed := r.hasConfirmed(plan.Identity) && !hasMovedBack
	switch {
	case isAsPreviewed:
		_, err = r.Broker.GroupAdmin.SeekGroup(r.ctx, r.Caller, g.Name, req)
	case plan.hasEffect(): // otherwise it is there already, as when the form is sent twice
		err = errChanged
	}
	return r.finish(err, link("/ui/group", "group", g.Name), "Offsets moved.")
}
