package console

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

type seekView struct {
	Topics     []string
	Members    int
	Kafka      bool
	Queue      bool
	EndsLeases bool   // a queue's seek needs force while jobs are leased
	Time       string // absolute, so that the seek uses the time of its preview
	Warnings   []string
	Changes    list[seekRow]
}

type seekRow struct {
	topology.PositionChange
	margins  topology.Margins
	heldBack bool
}

func (c seekRow) Effect() badge {
	switch {
	case c.From == nil:
		return badge{"First offset", ""}
	case c.MaxRepeated > 0:
		return badge{"Replays " + formatCount(c.MaxRepeated), "warn"}
	case c.To < *c.From:
		return badge{"Replays " + formatCount(c.margins.Count(c.To, *c.From)), "warn"}
	case c.heldBack:
		return badge{"Unchanged: behind that time", ""}
	case c.To > *c.From:
		return badge{"Skips " + formatCount(c.margins.Count(*c.From, c.To)), "bad"}
	}
	return badge{"Unchanged", ""}
}

func readSeek(r *request) (req topology.SeekRequest, err error) {
	req = topology.SeekRequest{Topic: r.Get("topic"), To: r.Get("to"), Force: r.in.PostForm.Has("force")}
	if req.Partition, err = r.partition(); err != nil {
		return req, err
	}
	switch req.To {
	case topology.SeekOffset:
		n, err := r.number("offset", 64)
		req.Offset = new(topology.Offset(n))
		return req, err
	case topology.SeekTime:
		t, err := r.time("time")
		req.Time = formatInstant(t)
		req.Clock = topology.ClockRecord
		return req, err
	}
	return req, nil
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
	if r.Get("to") == "" {
		return v, nil
	}
	req, err := readSeek(r)
	if err != nil {
		return v, err
	}
	v.EndsLeases = v.Queue && (req.To != topology.SeekTime || g.Queue.KeepsKeyOrder())
	req.DryRun, req.Force = true, true
	changes, err := r.Broker.GroupAdmin.SeekGroup(r.ctx, r.Caller, g.Name, req)
	t, _ := r.Broker.Metadata.DescribeTopic(r.ctx, r.Caller, req.Topic) // without it, margins count as records
	rows := make([]seekRow, len(changes))
	for i, c := range changes {
		rows[i] = seekRow{c, t.MarginsOf(c.Partition), req.HeldBack(c)}
	}
	v.Time, v.Warnings, v.Changes = req.Time, req.Warnings(changes), paginate(r, rows)
	return v, err
}

// seek needs no confirmation page, because only the preview has its form.
func seek(r *request) (string, error) {
	req, err := readSeek(r)
	if err == nil {
		_, err = r.Broker.GroupAdmin.SeekGroup(r.ctx, r.Caller, r.Group(), req)
	}
	return link("/ui/group", "group", r.Group(), "done", "moved"), err
}
