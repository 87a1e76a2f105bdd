package core

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetters serves the dead letters of queues and consumer groups, from any broker. A letter is open
// until it is retried or discarded. A group's retry is a redelivery.
//
// A call works for a few seconds at most. If more remains, its result has a cursor in Next, even if it
// is otherwise empty. The caller then repeats the call with that cursor in After.
type DeadLetters interface {
	// ListDeadLetters returns up to limit letters, and at most MaxDeadLetterPage.
	ListDeadLetters(ctx context.Context, c Caller, q DeadLetterQuery, limit int) (DeadLetterPage, error)
	// CountDeadLetters counts letters by error group.
	CountDeadLetters(ctx context.Context, c Caller, q DeadLetterQuery) (DeadLetterCounts, error)
	// ResolveDeadLetters retries or discards the letters that existed at the first call, the one without
	// a cursor. It is safe to repeat after any error. Of concurrent actions, only one resolves a letter.
	ResolveDeadLetters(ctx context.Context, c Caller, a DeadLetterAction) (DeadLetterResult, error)
}

// Limits of DeadLetters.
const (
	MaxDeadLetterPage   = 1000 // letters of a page, and ids or letters of a query
	MaxDeadLetterGroups = 1000 // of DeadLetterCounts.Errors
)

// DeadLetterQuery selects the open letters of a queue that match IDs, Letters, Error and Location.
type DeadLetterQuery struct {
	Queue string
	// IsGroup means that Queue names any group: a consumer group, a queue, or one that was deleted.
	IsGroup bool
	// Topic holds the letters. Empty means the queue's dead-letter topic.
	Topic string
	IDs   []topology.JobID // none matches all
	Error string           // an error group, or any error in it; empty matches all
	After string           // a cursor

	// Letters selects letters by their place in Topic. None matches all. It needs IsGroup.
	Letters []LetterLocation
	// WithClosed adds the retried and discarded letters to a list or a count. If After is the cursor of an
	// action, it adds only those that were closed since the action's first call.
	WithClosed bool

	// Location is a result of topology.Failure.Where. Empty matches all.
	Location string
	// ByLocation divides the groups of a count by location.
	ByLocation bool
}

// IsNarrowed reports whether q may select fewer than all letters.
func (q *DeadLetterQuery) IsNarrowed() bool {
	return len(q.IDs) > 0 || len(q.Letters) > 0 || q.Error != "" || q.Location != ""
}

// LetterLocation is where a letter is stored in the dead-letter topic.
type LetterLocation struct {
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
}

// String returns PARTITION:OFFSET.
func (l LetterLocation) String() string { return fmt.Sprintf("%d:%d", l.Partition, l.Offset) }

// Compare orders letters by partition and offset.
func (l LetterLocation) Compare(other LetterLocation) int {
	return cmp.Or(cmp.Compare(l.Partition, other.Partition), cmp.Compare(l.Offset, other.Offset))
}

// ParseLetterLocation is the inverse of LetterLocation.String.
func ParseLetterLocation(text string) (LetterLocation, error) {
	first, second, _ := strings.Cut(text, ":")
	partition, badPartition := strconv.ParseUint(first, 10, 31)
	offset, badOffset := strconv.ParseUint(second, 10, 63)
	if badPartition != nil || badOffset != nil {
		return LetterLocation{}, Invalid("letter %.40q: must be PARTITION:OFFSET in the dead-letter topic", text)
	}
	return LetterLocation{Partition: topology.Partition(partition), Offset: topology.Offset(offset)}, nil
}

// LetterOutcome says how a letter was closed.
type LetterOutcome string

// Values of LetterOutcome, which are named after the counts of DeadLetterResult. Brokers and clients
// exchange these strings.
const (
	LetterRetried   LetterOutcome = "retried"
	LetterProduced  LetterOutcome = "produced"
	LetterFinished  LetterOutcome = "finished"
	LetterDiscarded LetterOutcome = "discarded"
)

// DeadLetter is a job that a queue has given up on, or such a record of a group.
type DeadLetter struct {
	Job        topology.JobID    `json:"job"`
	Letter     LetterLocation    `json:"letter"`
	DiedAt     time.Time         `json:"diedAt"` // when the letter was written
	Deliveries int               `json:"deliveries"`
	Error      string            `json:"error"`
	ErrorGroup string            `json:"errorGroup"`
	Failure    *topology.Failure `json:"failure,omitempty"`
	// Verified means that a broker of this cluster wrote the letter. A queue retries no other letter,
	// unless DeadLetterQuery.Letters names it.
	Verified bool `json:"verified"`
	// TopicID is the ID of the job's topic, if the letter names it.
	TopicID string `json:"topicId,omitempty"`
	// Closed is empty for an open letter, and otherwise LetterRetried or LetterDiscarded.
	Closed LetterOutcome `json:"closed,omitempty"`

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

	// With DeadLetterQuery.WithClosed, these count the closed letters. Total and Errors omit them.
	Retried   int64 `json:"retried,omitempty"`
	Discarded int64 `json:"discarded,omitempty"`
}

// Add adds the counts of the next call, and takes its cursor.
func (c *DeadLetterCounts) Add(next DeadLetterCounts) {
	c.Topic = cmp.Or(next.Topic, c.Topic)
	c.Total += next.Total
	c.Retried += next.Retried
	c.Discarded += next.Discarded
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

// DeadLetterAction retries or discards letters. It needs IDs, Letters, Error, Location or All.
type DeadLetterAction struct {
	DeadLetterQuery
	All     bool
	Discard bool
	// A retry appends a copy of a job whose record is gone to its topic. With Produce, the copy is a job
	// for every queue of that topic. A consumer group gets no copy without Produce.
	Produce bool
	// OnlyThisQueue makes the other queues pass over the copy even with Produce.
	OnlyThisQueue bool
	// WithoutCopies skips such jobs instead, because the caller may not write to their topics.
	WithoutCopies bool
	DryRun        bool
	// Sources, unless it is nil, limits a retry to the topics for which the caller was authorized.
	Sources []string
	// Permits, unless it is nil, reports whether the caller may read or write a topic. With IsGroup it
	// replaces Sources and WithoutCopies, because only the letters tell which topics a group has read.
	Permits func(op Operation, topic string) bool
}

// SkipReason says why a letter cannot be retried. The letter stays open.
type SkipReason string

// Values of SkipReason. Brokers and clients exchange these strings.
const (
	SkipGone         SkipReason = "gone"         // the job's record no longer exists, and the caller may not produce a copy
	SkipNoCopy       SkipReason = "no-copy"      // likewise, but no copy can be produced
	SkipUnsubscribed SkipReason = "unsubscribed" // the queue does not read the job's topic
	SkipUnverified   SkipReason = "unverified"   // see DeadLetter.Verified
	// SkipMaybeStale means that a later record of the key may exist, and only the latest counts: in a
	// compacted topic, or for a queue that runs only that one (Q17).
	SkipMaybeStale SkipReason = "maybe-stale"
	SkipForbidden  SkipReason = "forbidden" // see DeadLetterAction.Permits
)

// Explain returns the reason in words.
func (r SkipReason) Explain() string {
	switch r {
	case SkipGone:
		return "the job's record no longer exists, and appending a copy needs write on all topics of the queue"
	case SkipNoCopy:
		return "the record no longer exists, and no copy can be produced"
	case SkipUnsubscribed:
		return "the queue no longer reads the job's topic"
	case SkipUnverified:
		return "no broker of this cluster wrote the letter"
	case SkipMaybeStale:
		return "the record may not be the latest of its key; produce the key's current state, and discard the letter"
	case SkipForbidden:
		return "you may not read the record's topic"
	}
	return string(r)
}

// ClosedLetter is a letter that an action has closed.
type ClosedLetter struct {
	ID      string         `json:"id"` // of the job
	Letter  LetterLocation `json:"letter"`
	Outcome LetterOutcome  `json:"outcome"`
}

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

	Matched  int64 `json:"matched"` // the sum of the other counts, except Replaced
	Retried  int64 `json:"retried"`
	Produced int64 `json:"produced"`
	// Finished counts the jobs that were acknowledged, canceled or replaced after they died. Their letters
	// are closed, and they do not run again.
	Finished       int64           `json:"finished"`
	Replaced       int64           `json:"replaced,omitempty"` // the part of Finished whose keys have later jobs (Q17)
	Discarded      int64           `json:"discarded"`
	Skipped        int64           `json:"skipped"`
	SkippedLetters []SkippedLetter `json:"skippedLetters"`
	// ClosedLetters lists the other letters of an action with IsGroup.
	ClosedLetters []ClosedLetter `json:"closedLetters,omitempty"`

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
	r.Replaced += next.Replaced
	r.Discarded += next.Discarded
	r.Skipped += next.Skipped
	r.SkippedLetters = append(r.SkippedLetters, next.SkippedLetters...)
	r.ClosedLetters = append(r.ClosedLetters, next.ClosedLetters...)
	r.Start = cmp.Or(r.Start, next.Start)
	r.Next = next.Next
}
