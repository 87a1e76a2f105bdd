package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// QueuePath returns the route of a work queue.
func QueuePath(name string) string { return "/v1/queues/" + url.PathEscape(name) }

// Queues lists the work queues.
func (c *Client) Queues(ctx context.Context) ([]topology.QueueStatus, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Queues []topology.QueueStatus }](ctx, c, "/v1/queues")
	return list.Queues, raw, err
}

// Queue describes a work queue.
func (c *Client) Queue(ctx context.Context, name string) (topology.QueueStatus, json.RawMessage, error) {
	return getRaw[topology.QueueStatus](ctx, c, QueuePath(name))
}

// Receive leases records, and returns the JSON of each. query has the other parameters.
func (c *Client) Receive(ctx context.Context, queue string, query url.Values, wait time.Duration) (records []json.RawMessage, err error) {
	query.Set("wait", wait.String())
	_, err = c.do(ctx, request{method: http.MethodPost, path: QueuePath(queue) + "/receive", query: query, wait: wait, out: &records})
	return records, err
}
