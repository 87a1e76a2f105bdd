package client

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// purgeWait is how much longer than other requests a purge may take. It reads the whole backlog.
const purgeWait = 10 * time.Minute

// A QueueStatus has the counts of a queue's jobs.
type QueueStatus struct {
	Topics []string
	Paused bool

	Backlog       int64   // due or running
	Leased        int64   // running
	Delayed       int64   // waiting for a delay or a retry
	Retrying      int64   // unfinished, and failed before
	OldestSeconds float64 // how long the oldest job of the backlog has been due
	Estimated     bool    // some records have not been read yet, and count as due

	// These are totals since the queue was created. Lost jobs were deleted before they were finished.
	// Replaced ones were skipped for a later job of their key.
	Acked, Canceled, Replaced, Dead, Lost int64
}

// DescribeQueue counts the jobs of a queue.
func (c *Client) DescribeQueue(ctx context.Context, queue string) (status QueueStatus, _ error) {
	return c.manageQueue[QueueStatus](ctx, queue, &call{method: http.MethodGet})
}

// PauseQueue stops a queue's deliveries. Running jobs continue, and producers are not affected.
func (c *Client) PauseQueue(ctx context.Context, queue string) error {
	return c.setPaused(ctx, queue, true)
}

// ResumeQueue undoes [Client.PauseQueue].
func (c *Client) ResumeQueue(ctx context.Context, queue string) error {
	return c.setPaused(ctx, queue, false)
}

func (c *Client) setPaused(ctx context.Context, queue string, paused bool) error {
	_, err := c.manageQueue[struct{}](ctx, queue, jsonCall(http.MethodPatch, "", QueueSettings{Paused: &paused}))
	return err
}

// PurgeOptions are the options of [Client.PurgeQueue].
type PurgeOptions struct {
	Topic     string // purge only this topic
	Scheduled bool   // also cancel the jobs whose delay has not ended
	Retrying  bool   // also cancel the jobs that were delivered before, or retried
	DryRun    bool   // only count
}

// A PurgeResult counts the jobs that a purge has found.
type PurgeResult struct {
	Purged    int64 // canceled, or in a dry run would be
	Scheduled int64 // kept, because their delay has not ended
	Retrying  int64 // kept, because they were delivered before, or retried
	Running   int64 // kept, because a worker has them
}

// PurgeQueue cancels the jobs that are due for their first delivery. It reads the whole backlog, and waits
// up to ten minutes for that.
//
// After [ErrOutcomeUnknown], some jobs may be canceled. The request is not repeated then, because it
// would also cancel the jobs that have arrived since.
func (c *Client) PurgeQueue(ctx context.Context, queue string, o PurgeOptions) (result PurgeResult, _ error) {
	query := queryOf(map[string]string{
		"topic": o.Topic, "scheduled": strconv.FormatBool(o.Scheduled), "dryRun": strconv.FormatBool(o.DryRun),
	})
	if o.Retrying {
		query.Set("retrying", "true")
	}
	request := &call{method: http.MethodPost, path: "/purge", query: query, wait: purgeWait, once: !o.DryRun}
	return c.manageQueue[PurgeResult](ctx, queue, request)
}

// A WorkerStatus describes a worker of a queue.
type WorkerStatus struct {
	Name        string    // see Config.WorkerName
	Leased      int64     // the jobs that it is running
	LastReceive time.Time // zero unless it has asked for jobs recently
}

// ListWorkers returns the workers that have jobs, or have asked for some in the last 30 seconds.
func (c *Client) ListWorkers(ctx context.Context, queue string) ([]WorkerStatus, error) {
	list, err := c.manageQueue[struct{ Workers []WorkerStatus }](ctx, queue, &call{method: http.MethodGet, path: "/workers"})
	return list.Workers, err
}
