package history

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Kind is what has happened to a job. Brokers exchange these numbers.
type Kind uint8

// Kinds of events.
const (
	Started  Kind = iota
	Acked         // by a worker or its transaction
	Failed        // by a nack, or the end of its lease
	Dead          // follows Failed, unless retention has killed the job
	Canceled      // while it was running
)

// Event is the start or the end of a delivery. Times are Unix ms.
type Event struct {
	Kind       Kind            `json:"kind"`
	Deliveries int32           `json:"deliveries"`
	Offset     topology.Offset `json:"offset"`
	At         int64           `json:"at"`
	// Since is when the job fell due for Started, and otherwise when it started. It is 0 if that is unknown.
	Since  int64  `json:"since,omitempty"`
	Worker string `json:"worker,omitempty"`

	// Dead has these, and so has Failed if the job can be replaced. They are too large to send. Other
	// brokers find those of a dead job in its letter.
	Reason  string            `json:"-"`
	Failure *topology.Failure `json:"-"`
}

// elapsed returns the wait or the run time in ms. Since can be from another broker's clock.
func (e *Event) elapsed() int64 { return max(0, e.At-e.Since) }

// isTimedRun reports whether the event ends a delivery whose run time counts.
func (e *Event) isTimedRun() bool {
	hasResult := e.Kind == Acked || e.Kind == Failed
	return hasResult && e.Since != 0
}

// explains reports whether a job is still in the state that the event has left it in.
func (e *Event) explains(job *topology.QueueEntry) bool {
	switch job.State {
	case topology.StateAcked:
		return e.Kind == Acked
	case topology.StateDead:
		return e.Kind == Dead
	case topology.StateCanceled:
		return e.Kind == Canceled
	case topology.StateReplaced:
		return e.Kind == Failed
	case topology.StateReady, topology.StateWaiting:
		return e.Kind == Failed && job.Deliveries == int(e.Deliveries)
	}
	return false
}

// Complete adds the details of a job's last event to it, unless the job has moved on.
func (e *Event) Complete(job *topology.QueueEntry) {
	if !e.explains(job) {
		return
	}
	job.Deliveries = int(e.Deliveries)
	job.EndedAt = time.UnixMilli(e.At).UTC()
	if e.Since != 0 {
		job.StartedAt = time.UnixMilli(e.Since).UTC()
	}
	if job.State.IsFinished() {
		job.Worker = e.Worker
		job.Reason = cmp.Or(job.Reason, e.Reason)
		job.Failure = cmp.Or(job.Failure, e.Failure)
	}
}

// Ending is an event other than Started, with the position of its job.
type Ending struct {
	Event
	Topic     int32              `json:"topic"` // an index in Query.Topics
	Partition topology.Partition `json:"partition"`
}

// Compare orders the endings of different jobs, newest first.
func Compare(a, b Ending) int {
	return cmp.Or(cmp.Compare(b.At, a.At), cmp.Compare(b.Topic, a.Topic), cmp.Compare(b.Partition, a.Partition), cmp.Compare(b.Offset, a.Offset))
}

// Newest sorts endings, and keeps the last one of up to limit jobs. If a job has several in one
// millisecond, the later ones must come first.
func Newest(endings []Ending, limit int) []Ending {
	slices.SortStableFunc(endings, Compare)
	seen := map[[3]int64]bool{}
	kept := endings[:0]
	for _, e := range endings {
		job := [3]int64{int64(e.Topic), int64(e.Partition), int64(e.Offset)}
		if !seen[job] && len(kept) < limit {
			seen[job] = true
			kept = append(kept, e)
		}
	}
	return kept
}
