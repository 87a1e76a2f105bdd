package apiclient

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetter is an open dead letter of a queue. Record is that of its job.
type DeadLetter struct {
	ID         string              `json:"id"`
	Error      string              `json:"error"`
	ErrorGroup string              `json:"errorGroup"`
	Failure    *topology.Failure   `json:"failure,omitempty"`
	DiedAt     time.Time           `json:"diedAt"`
	Deliveries int                 `json:"deliveries"`
	Verified   bool                `json:"verified"`
	Letter     core.LetterLocation `json:"letter"`
	Topic      string              `json:"topic"`
	Partition  int                 `json:"partition"`
	Record
	OmittedBytes int `json:"omittedBytes,omitempty"`
}

// DeadLetterPage is a part of a list. More may follow if Next is set, even if it has no letters.
type DeadLetterPage struct {
	Topic   string       `json:"deadLetterTopic"`
	Letters []DeadLetter `json:"letters"`
	Next    string       `json:"next,omitempty"`
}

func letterOptions(q core.DeadLetterQuery) url.Values {
	options := url.Values{}
	for name, value := range map[string]string{"deadLetterTopic": q.Topic, "error": q.Error, "location": q.Location, "after": q.After} {
		if value != "" {
			options.Set(name, value)
		}
	}
	if q.ByLocation {
		options.Set("byLocation", "true")
	}
	for _, id := range q.IDs {
		options.Add("id", id.String())
	}
	return options
}

// DeadLetters returns a page of up to limit open letters.
func (c *Client) DeadLetters(ctx context.Context, q core.DeadLetterQuery, limit int) (DeadLetterPage, error) {
	options := letterOptions(q)
	options.Set("limit", strconv.Itoa(limit))
	return get[DeadLetterPage](ctx, c, QueuePath(q.Queue)+"/dead-letters?"+options.Encode())
}

// CountDeadLetters counts all selected letters by error group, in as many requests as that takes.
func (c *Client) CountDeadLetters(ctx context.Context, q core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	sum := core.DeadLetterCounts{Errors: []core.ErrorGroup{}}
	for {
		part, err := get[core.DeadLetterCounts](ctx, c, QueuePath(q.Queue)+"/dead-letters/errors?"+letterOptions(q).Encode())
		if err != nil {
			return sum, err
		}
		sum.Add(part)
		if part.Next == "" {
			return sum, nil
		}
		q.After = part.Next
	}
}

// DeadLetterResult is the sum of the responses to an action.
type DeadLetterResult struct {
	core.DeadLetterResult
	// Undercounted means that a response was lost, so the counts may omit letters that were resolved.
	Undercounted bool `json:"undercounted,omitempty"`
}

// resolvePatience is how long an action is repeated while all of its requests fail.
const resolvePatience = 30 * time.Second

// ResolveDeadLetters retries or discards all selected letters, in as many requests as that takes. It
// calls progress, unless that is nil, after each. The result is valid after an error too.
func (c *Client) ResolveDeadLetters(ctx context.Context, a core.DeadLetterAction, progress func(*DeadLetterResult)) (DeadLetterResult, error) {
	var sum DeadLetterResult
	sum.SkippedLetters = []core.SkippedLetter{}
	lastSuccess := time.Now()
	for {
		part, err := c.resolveSome(ctx, a)
		if err == nil {
			sum.Add(part)
			if progress != nil {
				progress(&sum)
			}
			if part.Next == "" {
				return sum, nil
			}
			a.After = part.Next
			lastSuccess = time.Now()
			continue
		}
		outcome := OutcomeOf(err)
		if outcome == Unknown && !a.DryRun {
			sum.Undercounted = true
		}
		// Without a cursor, a second attempt would also select the jobs that have died again.
		mayRepeat := outcome != Rejected && a.After != ""
		if !mayRepeat || time.Since(lastSuccess) > resolvePatience || !wait.Sleep(ctx, 500*time.Millisecond) {
			return sum, err
		}
		c.Rotate()
	}
}

func (c *Client) resolveSome(ctx context.Context, a core.DeadLetterAction) (result core.DeadLetterResult, _ error) {
	options := letterOptions(a.DeadLetterQuery)
	for name, isSet := range map[string]bool{"all": a.All, "produce": a.Produce, "onlyThisQueue": a.OnlyThisQueue, "dryRun": a.DryRun} {
		if isSet {
			options.Set(name, "true")
		}
	}
	path := QueuePath(a.Queue) + "/dead-letters/retry"
	if a.Discard {
		path = QueuePath(a.Queue) + "/dead-letters/discard"
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	_, err := c.do(ctx, request{method: http.MethodPost, path: path, header: header, body: []byte(options.Encode()), out: &result})
	return result, err
}
