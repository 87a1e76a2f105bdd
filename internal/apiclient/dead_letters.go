package apiclient

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetter is a dead letter of a queue or a group. Record is that of its job.
type DeadLetter struct {
	ID         string              `json:"id"`
	Error      string              `json:"error"`
	ErrorGroup string              `json:"errorGroup"`
	Failure    *topology.Failure   `json:"failure,omitempty"`
	DiedAt     time.Time           `json:"diedAt"`
	Deliveries int                 `json:"deliveries"`
	Verified   bool                `json:"verified"`
	Closed     core.LetterOutcome  `json:"closed,omitempty"`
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

func lettersPath(q core.DeadLetterQuery) string {
	if q.IsGroup {
		return groupPath(q.Queue) + "/dead-letters"
	}
	return QueuePath(q.Queue) + "/dead-letters"
}

func letterOptions(q core.DeadLetterQuery) url.Values {
	options := params{"deadLetterTopic": q.Topic, "error": q.Error, "location": q.Location, "after": q.After}.values()
	if q.ByLocation {
		options.Set("byLocation", "true")
	}
	if q.WithClosed {
		options.Set("closed", "true")
	}
	for _, at := range q.Letters {
		options.Add("letter", at.String())
	}
	for _, id := range q.IDs {
		options.Add("id", id.String())
	}
	return options
}

// idsPerRequest keeps the URL of a list short.
const idsPerRequest = 100

// DeadLetters returns up to limit letters, or all if it is 0, in as many requests as that takes. Next is
// set if there may be more. With raw, JSON values are text too, which keeps their exact bytes.
func (c *Client) DeadLetters(ctx context.Context, q core.DeadLetterQuery, limit int, raw bool) (DeadLetterPage, error) {
	list := DeadLetterPage{Letters: []DeadLetter{}}
	ids := q.IDs
	for {
		q.IDs = ids[:min(len(ids), idsPerRequest)]
		size := core.MaxDeadLetterPage
		if limit > 0 {
			size = min(size, limit-len(list.Letters))
		}
		options := letterOptions(q)
		options.Set("limit", strconv.Itoa(size))
		options.Set("raw", strconv.FormatBool(raw))
		page, err := get[DeadLetterPage](ctx, c, lettersPath(q)+"?"+options.Encode())
		if err != nil {
			return list, err
		}
		list.Topic = page.Topic
		list.Letters = append(list.Letters, page.Letters...)
		list.Next = page.Next
		q.After = page.Next
		if q.After == "" {
			ids = ids[len(q.IDs):]
		}
		isComplete := q.After == "" && len(ids) == 0
		isFull := limit > 0 && len(list.Letters) >= limit
		if isComplete || isFull {
			return list, nil
		}
	}
}

// RereadLetter replaces the key and the value of l with those in its topic. A list cannot decode them, and
// omits large ones.
func (c *Client) RereadLetter(ctx context.Context, topic string, l *DeadLetter, decode bool) error {
	offset := int64(l.Letter.Offset)
	page, err := c.Records(ctx, RecordsRequest{
		Topic: topic, Partition: int(l.Letter.Partition), From: &offset, MaxRecords: 1, Wait: time.Second, Decode: decode,
	})
	if err != nil {
		return err
	}
	if len(page.Records) == 0 || page.Records[0].Offset != offset {
		return fmt.Errorf("dead letter %s cannot be read now; try again", l.Letter)
	}
	stored := page.Records[0]
	l.Key = stored.Key
	l.Value = stored.Value
	l.Text = stored.Text
	return nil
}

// CountDeadLetters counts all selected letters by error group, in as many requests as that takes.
func (c *Client) CountDeadLetters(ctx context.Context, q core.DeadLetterQuery) (core.DeadLetterCounts, error) {
	sum := core.DeadLetterCounts{Errors: []core.ErrorGroup{}}
	for {
		part, err := get[core.DeadLetterCounts](ctx, c, lettersPath(q)+"/errors?"+letterOptions(q).Encode())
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
	path := lettersPath(a.DeadLetterQuery) + "/retry"
	if a.Discard {
		path = lettersPath(a.DeadLetterQuery) + "/discard"
	}
	header := http.Header{"Content-Type": {"application/x-www-form-urlencoded"}}
	_, err := c.do(ctx, request{method: http.MethodPost, path: path, header: header, body: []byte(options.Encode()), out: &result})
	return result, err
}
