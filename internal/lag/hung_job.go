package lag

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// A job is hung once it has run hungFactor times as long as the longest job that has succeeded, and for at
// least Limits.StopAfterMost. A mean or a percentile would take the rare long jobs of a mixed queue for hung.
const (
	hungFactor = 4
	// assumedRun stands in for the longest job until one has succeeded.
	assumedRun = time.Hour
)

func duration(seconds float64) time.Duration { return time.Duration(seconds * float64(time.Second)) }

// runLimit returns how long a job of the topic may run.
func (t *queueTopic) runLimit(limits Limits) time.Duration {
	return max(limits.StopAfterMost, hungFactor*cmp.Or(t.longestRun, assumedRun))
}

// judgeOldestLease reports a hung job in one of the topic's partitions. It is a stall if other jobs cannot run.
func (t *queueTopic) judgeOldestLease(q *queueState, limits Limits) (Status, string) {
	lease := q.OldestLease
	limit := t.runLimit(limits)
	if lease == nil || duration(lease.Seconds) <= limit {
		return OK, ""
	}

	id := topology.JobID{Topic: q.Topic, Partition: q.Partition, Offset: lease.Offset}
	cause := fmt.Sprintf("job %s has been running for %s", id, duration(lease.Seconds).Round(time.Second))
	if lease.Worker != "" {
		cause += " at worker " + lease.Worker
	}
	if t.longestRun > 0 {
		cause += fmt.Sprintf(", but others took at most %s", t.longestRun)
	}

	waiting := t.Backlog - t.Leased
	othersSucceed := q.At.Sub(t.acked) <= limit
	switch {
	case q.Paused: // the others would wait anyway
	case lease.BlocksKey:
		return Stall, cause + "; later jobs of its key wait for it"
	case waiting > 0 && !othersSucceed:
		return Stall, fmt.Sprintf("%s; no other job succeeds, while %d wait", cause, waiting)
	}
	return Warn, cause
}
