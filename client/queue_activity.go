package client

import (
	"context"
	"net/http"
	"time"
)

// QueueActivity is the last hour of a queue, from the brokers' memory.
type QueueActivity struct {
	Minutes       []ActivityMinute // oldest first; the last one is in progress
	CompleteSince time.Time        // earlier counts may be too low, as after a broker's restart
}

// An ActivityMinute summarizes the deliveries that started or ended in one minute.
type ActivityMinute struct {
	At      time.Time
	Started int64
	Acked   int64
	Failed  int64 // includes the last failures of dead jobs
	Dead    int64

	MeanWaitSeconds, MaxWaitSeconds float64 // from when a job was due to its start
	MeanRunSeconds, MaxRunSeconds   float64
}

// GetQueueActivity returns a queue's throughput and timings for the last hour.
func (c *Client) GetQueueActivity(ctx context.Context, queue string) (activity QueueActivity, _ error) {
	return c.manageQueue[QueueActivity](ctx, queue, &call{method: http.MethodGet, path: "/activity"})
}
