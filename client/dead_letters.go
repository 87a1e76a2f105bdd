package client

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"
)

// deadLetterWait is how much longer than others a request for dead letters may take. It reads their topic.
const deadLetterWait = 30 * time.Second

// A DeadJob is a job that its queue gave up on, and that has been neither retried nor discarded since.
type DeadJob struct {
	Record // Generation is not set

	ID           string
	Error        string // the reason of its last failure
	ErrorGroup   string // Error without its traceback, and with * for ids and numbers
	DiedAt       time.Time
	OmittedBytes int // if not 0, the key, headers and value are left out, and have this size
	Failure      JobFailure
}

// A DeadLetterFilter selects the dead letters that match all of its fields.
type DeadLetterFilter struct {
	IDs      []string // unless nil, 1 to 1,000 job ids
	Error    string   // an error group, or any error in it
	Location string   // of a group or a failure
}

// ListDeadLetters yields the dead jobs of a queue. It ends after an error.
func (c *Client) ListDeadLetters(ctx context.Context, queue string, f DeadLetterFilter) iter.Seq2[DeadJob, error] {
	query := queryOf(map[string]string{"error": f.Error, "location": f.Location, "raw": "true"})
	query["id"] = f.IDs
	request := call{method: http.MethodGet, path: queuePath(queue) + "/dead-letters", query: query, wait: deadLetterWait}
	return c.list(ctx, request, cmp.Or(checkQueue(queue), checkIDs(f.IDs)), (*letterJSON).job)
}

// letterJSON takes the record's fields from recordJSON, where they are nested less deeply than in DeadJob.
type letterJSON struct {
	recordJSON
	DeadJob
}

func (l *letterJSON) job() DeadJob {
	l.Record = l.record()
	return l.DeadJob
}

// checkIDs rejects an empty list, which would otherwise select more than no job.
func checkIDs(ids []string) error {
	if ids != nil && len(ids) == 0 {
		return &notSentError{invalid("IDs: must be nil or have at least one id")}
	}
	return nil
}

// An ErrorGroup counts the dead jobs whose errors differ only in tracebacks, ids and numbers.
type ErrorGroup struct {
	Error           string
	Count           int64
	FirstAt, LastAt time.Time // when its jobs died
	Location        string    // set by GroupDeadLettersByLocation
}

// GroupDeadLetters counts the dead jobs of a queue by error, largest group first. Beyond 1,000 groups,
// the smallest are left out, and the counts are lower bounds.
func (c *Client) GroupDeadLetters(ctx context.Context, queue string) ([]ErrorGroup, error) {
	return c.groupDeadLetters(ctx, queue, false)
}

// GroupDeadLettersByLocation is like [Client.GroupDeadLetters], but also separates the lines of code at
// which the jobs failed. To select such a group, give its Error and its Location.
func (c *Client) GroupDeadLettersByLocation(ctx context.Context, queue string) ([]ErrorGroup, error) {
	return c.groupDeadLetters(ctx, queue, true)
}

func (c *Client) groupDeadLetters(ctx context.Context, queue string, byLocation bool) ([]ErrorGroup, error) {
	query := url.Values{"byLocation": {strconv.FormatBool(byLocation)}}
	request := call{method: http.MethodGet, path: queuePath(queue) + "/dead-letters/errors", query: query, wait: deadLetterWait}
	parts := c.list(ctx, request, checkQueue(queue), func(part *ErrorGroup) ErrorGroup { return *part })

	var groups []ErrorGroup
	indexes := map[[2]string]int{}
	for part, err := range parts {
		if err != nil {
			return nil, err
		}
		key := [2]string{part.Error, part.Location}
		if i, found := indexes[key]; found {
			groups[i].add(part)
			continue
		}
		indexes[key] = len(groups)
		groups = append(groups, part)
	}
	slices.SortStableFunc(groups, func(a, b ErrorGroup) int { return cmp.Compare(b.Count, a.Count) })
	return groups, nil
}

func (g *ErrorGroup) add(part ErrorGroup) {
	g.Count += part.Count
	if part.FirstAt.Before(g.FirstAt) {
		g.FirstAt = part.FirstAt
	}
	if part.LastAt.After(g.LastAt) {
		g.LastAt = part.LastAt
	}
}

// A DeadLetterAction selects the dead letters to retry or discard. It needs IDs, Error, Location or All.
type DeadLetterAction struct {
	IDs    []string `json:"ids,omitempty"`   // unless nil, 1 to 1,000 job ids
	Error  string   `json:"error,omitempty"` // an error group, or any error in it
	All    bool     `json:"all,omitempty"`
	DryRun bool     `json:"dryRun,omitempty"` // only count
	// Produce makes a retry append a copy of each job whose record retention has deleted. Every queue and
	// group on the job's topic receives the copy.
	Produce bool `json:"produce,omitempty"`
	// Location is that of a group or a failure.
	Location string `json:"location,omitempty"`
}

// A DeadLetterResult counts what an action has done, or in a dry run would do.
type DeadLetterResult struct {
	Matched   int64 // the sum of the others
	Retried   int64
	Produced  int64 // appended as copies
	Finished  int64 // acknowledged or canceled since they died, so they do not run again
	Discarded int64
	Skipped   int64 // cannot be retried, usually because their records are gone; they stay dead
}

func (r *DeadLetterResult) add(part DeadLetterResult) {
	r.Matched += part.Matched
	r.Retried += part.Retried
	r.Produced += part.Produced
	r.Finished += part.Finished
	r.Discarded += part.Discarded
	r.Skipped += part.Skipped
}

// RetryDeadLetters runs dead jobs again, with their ids and with no deliveries. It covers the letters
// that exist when it starts, in as many requests as that takes.
//
// It does not repeat a request whose outcome is unknown. After [ErrOutcomeUnknown], the action may be
// partly done, and the result counts what is certain. Calling it again loses no job.
func (c *Client) RetryDeadLetters(ctx context.Context, queue string, a DeadLetterAction) (DeadLetterResult, error) {
	return c.resolveDeadLetters(ctx, queue, "retry", a)
}

// DiscardDeadLetters is like [Client.RetryDeadLetters], but closes the letters without running their jobs.
func (c *Client) DiscardDeadLetters(ctx context.Context, queue string, a DeadLetterAction) (DeadLetterResult, error) {
	return c.resolveDeadLetters(ctx, queue, "discard", a)
}

func (c *Client) resolveDeadLetters(ctx context.Context, queue, verb string, a DeadLetterAction) (sum DeadLetterResult, _ error) {
	if err := cmp.Or(checkQueue(queue), checkIDs(a.IDs)); err != nil {
		return sum, err
	}
	request := jsonCall(http.MethodPost, queuePath(queue)+"/dead-letters/"+verb, a)
	request.wait = deadLetterWait
	request.once = !a.DryRun
	for {
		var part struct {
			DeadLetterResult
			Next string
		}
		err := c.manage(ctx, request, &part)
		hadEffect := sum.Matched > 0 && !a.DryRun
		if err != nil && hadEffect {
			err = fmt.Errorf("stopped after %d dead letters: %w", sum.Matched, err)
			return sum, &sendError{partition: -1, outcome: ErrOutcomeUnknown, err: err}
		}
		if err != nil {
			return sum, err
		}
		sum.add(part.DeadLetterResult)
		if part.Next == "" {
			return sum, nil
		}
		request.query = queryOf(map[string]string{"after": part.Next})
	}
}
