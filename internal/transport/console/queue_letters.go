package console

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
)

// listLetters returns a page of a queue's open dead letters. It can be short, or empty, and have a cursor.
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
func countLetters(r *request, byLocation bool) (all core.DeadLetterCounts, _ error) {
	for began := time.Now(); ; {
		counts, err := r.Broker.DeadLetters.CountDeadLetters(r.ctx, r.Caller, core.DeadLetterQuery{Queue: r.Queue.Name, After: all.Next, ByLocation: byLocation})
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
func (r *request) CanResolveLetters() bool {
	return r.Can(core.OpRead, core.ResourceGroup) && r.permits(core.OpWrite, core.ResourceTopic, r.Queue.DeadLetterTopic)
}

type lettersView struct {
	jobList
	Counts core.DeadLetterCounts
	Error  string // the selected error group
}

// Groups returns the choices of the filter, which include the selected one.
func (v lettersView) Groups() []core.ErrorGroup {
	isSelected := func(g core.ErrorGroup) bool { return g.Error == v.Error }
	if v.Error == "" || slices.ContainsFunc(v.Counts.Errors, isSelected) {
		return v.Counts.Errors
	}
	return append(slices.Clone(v.Counts.Errors), core.ErrorGroup{Error: v.Error})
}

func showQueueLetters(r *request) (any, error) {
	var v lettersView
	if text := r.Get("error"); text != "" {
		v.Error = deadletter.ErrorGroup(text)
	}
	page, err := listLetters(r, core.DeadLetterQuery{Queue: r.Queue.Name, Error: v.Error, Location: r.Get("location"), After: r.Get("after")})
	if err != nil {
		return nil, err
	}
	reader := newJobReader(r)
	for i := range page.Letters {
		v.Rows = append(v.Rows, reader.letterRow(page.Topic, &page.Letters[i]))
	}
	if page.Next != "" {
		v.Next = r.With("after", page.Next)
	}
	v.Selectable = r.CanResolveLetters()
	v.Counts, err = countLetters(r, false)
	return v, err
}
