package core

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetters serves the open dead letters of queues, from any broker. A letter is open until it is
// retried or discarded.
//
// A call works for a few seconds at most. If more remains, its result has a cursor in Next, even if it
// is otherwise empty. The caller then repeats the call with that cursor in After.
type DeadLetters interface {
	// ListDeadLetters returns up to limit letters, and at most MaxDeadLetterPage.
	ListDeadLetters(ctx context.Context, c Caller, q DeadLetterQuery, limit int) (DeadLetterPage, error)
	// CountDeadLetters counts letters by error group.
	CountDeadLetters(ctx context.Context, c Caller, q DeadLetterQuery) (DeadLetterCounts, error)
	// ResolveDeadLetters retries or discards the letters that existed at the first call, the one without
	// a cursor. It is safe to repeat after any error.
	ResolveDeadLetters(ctx context.Context, c Caller, a DeadLetterAction) (DeadLetterResult, error)
}

// Limits of DeadLetters.
const (
	MaxDeadLetterPage   = 1000 // letters of a page, and ids of a query
	MaxDeadLetterGroups = 1000 // of DeadLetterCounts.Errors
)

// DeadLetterQuery selects the open letters of a queue that match IDs, Error and Location.
type DeadLetterQuery struct {
	Queue string
	// IsGroup means that Queue names a consumer group, whose letters can be listed and counted. It needs Topic.
	IsGroup bool
	// Topic holds the letters. Empty means the queue's dead-letter topic.
	Topic string
	IDs   []topology.JobID // none matches all
	Error string           // an error group, or any error in it; empty matches all
	After string           // a cursor

	// Location is a result of topology.Failure.Where. Empty matches all.
	Location string
	// ByLocation divides the groups of a count by location.
	ByLocation bool
}

// IsNarrowed reports whether q may select fewer than all letters.
func (q *DeadLetterQuery) IsNarrowed() bool {
	return len(q.IDs) > 0 || q.Error != "" || q.Location != ""
}

// LetterLocation is where a letter is stored in the dead-letter topic.
type LetterLocation struct {
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
}

// DeadLetter is a job that a queue has given up on.
type DeadLetter struct {
	Job        topology.JobID    `json:"job"`
	Letter     LetterLocation    `json:"letter"`
	DiedAt     time.Time         `json:"diedAt"` // when the letter was written
	Deliveries int               `json:"deliveries"`
	Error      string            `json:"error"`
	ErrorGroup string            `json:"errorGroup"`
	Failure    *topology.Failure `json:"failure,omitempty"`
	// Verified means that a broker of this cluster wrote the letter. No other letter is retried.
	Verified bool `json:"verified"`
	// TopicID is the ID of the job's topic, if the letter names it.
	TopicID string `json:"topicId,omitempty"`

	// Record has the job's key, headers and value. They are empty if OmittedBytes is set: the letter has
	// no copy of them, or is too large for a page.
	Record       recordbatch.Record `json:"record"`
	OmittedBytes int                `json:"omittedBytes,omitempty"`
}

// DeadLetterPage is a part of a list. Pages follow the dead-letter topic's partitions, and each is
// sorted by DiedAt.
type DeadLetterPage struct {
	Topic   string // empty if the queue has no dead-letter topic
	Letters []DeadLetter
	Next    string
}

// ErrorGroup counts the letters whose errors differ only in ids, numbers or tracebacks.
type ErrorGroup struct {
	Error    string    `json:"error"`
	Count    int64     `json:"count"`
	FirstAt  time.Time `json:"firstAt"`
	LastAt   time.Time `json:"lastAt"`
	Location string    `json:"location,omitempty"` // set with DeadLetterQuery.ByLocation
}

// HasLocation reports whether a worker has named the line of code at which the group's jobs failed.
func (g ErrorGroup) HasLocation() bool {
	return g.Location != "" && g.Location != topology.UnknownLocation
}

// Compare orders groups by descending size.
func (g ErrorGroup) Compare(other ErrorGroup) int {
	return cmp.Or(cmp.Compare(other.Count, g.Count), cmp.Compare(g.Error, other.Error), cmp.Compare(g.Location, other.Location))
}

// DeadLetterCounts counts open letters.
type DeadLetterCounts struct {
	Topic string `json:"deadLetterTopic"`
	Total int64  `json:"total"`
	// Errors are the largest groups, in descending order. With more than MaxDeadLetterGroups groups,
	// their counts are lower bounds.
	Errors []ErrorGroup `json:"errors"`
	Next   string       `json:"next,omitempty"`
}

// Add adds the counts of the next call, and takes its cursor.
func (c *DeadLetterCounts) Add(next DeadLetterCounts) {
	c.Topic = cmp.Or(next.Topic, c.Topic)
	c.Total += next.Total
	c.Next = next.Next
	type key struct{ group, location string }
	indexes := make(map[key]int, len(c.Errors))
	for i, g := range c.Errors {
		indexes[key{g.Error, g.Location}] = i
	}
	for _, g := range next.Errors {
		i, known := indexes[key{g.Error, g.Location}]
		if !known {
			c.Errors = append(c.Errors, g)
			continue
		}
		sum := &c.Errors[i]
		sum.Count += g.Count
		if g.FirstAt.Before(sum.FirstAt) {
			sum.FirstAt = g.FirstAt
		}
		if g.LastAt.After(sum.LastAt) {
			sum.LastAt = g.LastAt
		}
	}
	slices.SortFunc(c.Errors, ErrorGroup.Compare)
	c.Errors = c.Errors[:min(len(c.Errors), MaxDeadLetterGroups)]
}

// DeadLetterAction retries or discards letters. It needs IDs, Error, Location or All.
type DeadLetterAction struct {
	DeadLetterQuery
	All     bool
	Discard bool
	// A retry appends a copy of a job whose record is gone to its topic. With Produce, the copy is a job
	// for every queue of that topic.
	Produce bool
	// OnlyThisQueue makes the other queues pass over the copy even with Produce.
	OnlyThisQueue bool
	// WithoutCopies skips such jobs instead, because the caller may not write to their topics.
	WithoutCopies bool
	DryRun        bool
	// Sources, unless it is nil, limits a retry to the topics for which the caller was authorized.
	Sources []string
}

// SkipReason says why a letter cannot be retried. The letter stays open.
type SkipReason string

// Values of SkipReason. Brokers and clients exchange these strings.
const (
	SkipGone         SkipReason = "gone"         // the job's record no longer exists, and the caller may not produce a copy
	SkipNoCopy       SkipReason = "no-copy"      // likewise, but no copy can be produced
	SkipUnsubscribed SkipReason = "unsubscribed" // the queue does not read the job's topic
	SkipUnverified   SkipReason = "unverified"   // see DeadLetter.Verified
	// SkipMaybeStale means that the queue cannot tell whether the job is still the latest of its key (Q17).
	SkipMaybeStale SkipReason = "maybe-stale"
)

// SkippedLetter is a letter that a retry has left open.
type SkippedLetter struct {
	ID     string         `json:"id"` // of the job
	Letter LetterLocation `json:"letter"`
	Reason SkipReason     `json:"reason"`
}

// DeadLetterResult is what an action did, or in a dry run would do.
type DeadLetterResult struct {
	Topic  string `json:"deadLetterTopic"`
	DryRun bool   `json:"dryRun"`

	Matched  int64 `json:"matched"` // the sum of the other counts
	Retried  int64 `json:"retried"`
	Produced int64 `json:"produced"`
	// Finished counts the jobs that were acknowledged or canceled after they died. Their letters are
	// closed, and they do not run again. A dry run counts them as Retried.
	Finished       int64           `json:"finished"`
	Discarded      int64           `json:"discarded"`
	Skipped        int64           `json:"skipped"`
	SkippedLetters []SkippedLetter `json:"skippedLetters"`

	// Start is set by the first call of a dry run. As After, it limits the action to the letters that
	// existed then.
	Start string `json:"start,omitempty"`
	Next  string `json:"next,omitempty"`
}

// Add adds the result of the next call, and takes its cursor.
func (r *DeadLetterResult) Add(next DeadLetterResult) {
	r.Topic = cmp.Or(next.Topic, r.Topic)
	r.DryRun = r.DryRun || next.DryRun
	r.Matched += next.Matched
	r.Retried += next.Retried
	r.Produced += next.Produced
	r.Finished += next.Finished
	r.Discarded += next.Discarded
	r.Skipped += next.Skipped
	r.SkippedLetters = append(r.SkippedLetters, next.SkippedLetters...)
	r.Start = cmp.Or(r.Start, next.Start)
	r.Next = next.Next
}
