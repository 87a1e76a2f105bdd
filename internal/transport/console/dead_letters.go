package console

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// deadLetter describes a record that is a dead letter.
type deadLetter struct{ deadletter.Origin }

func (l *deadLetter) OriginURL() string { return recordURL(l.Job.Topic, l.Job.Partition, l.Job.Offset) }

// letterQuery selects the letters of the page's queue or group.
func letterQuery(r *request) core.DeadLetterQuery {
	return core.DeadLetterQuery{Queue: r.Group(), IsGroup: r.Queue == nil, Topic: r.Get("deadLetterTopic")}
}

// listLetters returns a page of open dead letters. It can be short, or empty, and have a cursor.
func listLetters(r *request, q core.DeadLetterQuery) (all core.DeadLetterPage, _ error) {
	for began := time.Now(); ; q.After = all.Next {
		page, err := r.Broker.DeadLetters.ListDeadLetters(r.ctx, r.Caller, q, pageSize-len(all.Letters))
		if err != nil {
			return all, err
		}
		all.Topic = page.Topic
		all.Letters = append(all.Letters, page.Letters...)
		all.Next = page.Next
		if all.Next == "" || len(all.Letters) >= pageSize || time.Since(began) > listTime {
			return all, nil
		}
	}
}

// countLetters returns lower bounds if the result has a cursor.
func countLetters(r *request, q core.DeadLetterQuery) (all core.DeadLetterCounts, _ error) {
	for began := time.Now(); ; q.After = all.Next {
		counts, err := r.Broker.DeadLetters.CountDeadLetters(r.ctx, r.Caller, q)
		if err != nil {
			return all, err
		}
		all.Add(counts)
		if all.Next == "" || time.Since(began) > listTime {
			return all, nil
		}
	}
}

// CanResolveLetters reports whether to offer retrying and discarding the dead letters of the page's queue.
func (r *request) CanResolveLetters() bool { return r.canResolveIn(r.Queue.DeadLetterTopic) }

func (r *request) canResolveIn(topic string) bool {
	return r.Can(core.OpRead, core.ResourceGroup) && r.permits(core.OpWrite, core.ResourceTopic, topic)
}

type lettersView struct {
	jobList
	Counts  core.DeadLetterCounts
	Error   string // the selected error group
	IsKafka bool
}

// Groups returns the choices of the filter, which include the selected one.
func (v lettersView) Groups() []core.ErrorGroup {
	isSelected := func(g core.ErrorGroup) bool { return g.Error == v.Error }
	if v.Error == "" || slices.ContainsFunc(v.Counts.Errors, isSelected) {
		return v.Counts.Errors
	}
	return append(slices.Clone(v.Counts.Errors), core.ErrorGroup{Error: v.Error})
}

func showLetters(r *request) (any, error) {
	var v lettersView
	if r.Queue == nil {
		g, _ := describeGroup(r) // letters outlive their group, and their list reports an unknown one
		if g.Kafka != nil {
			return lettersView{IsKafka: true}, nil
		}
	}
	if text := r.Get("error"); text != "" {
		v.Error = deadletter.ErrorGroup(text)
	}
	q := letterQuery(r)
	q.Error = v.Error
	q.Location = r.Get("location")
	q.After = r.Get("after")
	page, err := listLetters(r, q)
	if err != nil {
		return nil, err
	}
	reader := newJobReader(r)
	for _, l := range page.Letters {
		row := reader.letterRow(page.Topic, &l)
		if q.IsGroup || q.Topic != "" { // no job's page would show this letter
			row.letterURL = recordURL(page.Topic, l.Letter.Partition, l.Letter.Offset)
		}
		v.Rows = append(v.Rows, row)
	}
	if page.Next != "" {
		v.Next = r.With("after", page.Next)
	}
	v.Selectable = r.canResolveIn(page.Topic)
	v.Counts, err = countLetters(r, letterQuery(r))
	if err != nil {
		return nil, err
	}
	return v, nil
}

var (
	errStillCounting  = errors.New("they are still being counted")
	errTooManyLetters = errors.New("there are too many dead-letter topics")
)

// countLetters reports the open letters of a group or queue on the overview. It fails if it cannot tell
// whether there are any.
func (c *checkup) countLetters(g topology.GroupSummary, topic string) error {
	query := core.DeadLetterQuery{Queue: g.Name, Topic: topic, IsGroup: g.Queue == nil}
	counts, err := c.r.Broker.DeadLetters.CountDeadLetters(c.r.ctx, c.r.Caller, query)
	if err == nil && counts.Next != "" {
		err = errStillCounting
	}
	if counts.Total == 0 {
		return err
	}
	count := formatCount(counts.Total)
	if err != nil {
		count = "at least " + count
	}
	cause := count + " not redelivered; the most frequent error is: " + counts.Errors[0].Error
	page := link("/ui/queue/dead-letters", "queue", g.Name)
	if query.IsGroup {
		page = link("/ui/group/dead-letters", "group", g.Name)
	}
	c.report(badge{"Dead letters", "warn"}, kindOf(g), g.Name, cause, page)
	return nil
}
