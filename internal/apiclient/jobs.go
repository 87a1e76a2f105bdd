package apiclient

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// purgeWait is how much longer than other requests a purge may take. It reads the whole backlog.
const purgeWait = 10 * time.Minute

func jobPath(queue, id string) string { return QueuePath(queue) + "/jobs/" + url.PathEscape(id) }

// JobRecord decodes the record of a job. It returns nil if the job has none.
func JobRecord(job *topology.Job) (*Record, error) {
	if len(job.Record) == 0 {
		return nil, nil
	}
	record := new(Record)
	return record, json.Unmarshal(job.Record, record)
}

// Job returns a job with its record. query may have raw or decode.
func (c *Client) Job(ctx context.Context, queue, id string, query url.Values) (job topology.Job, err error) {
	_, err = c.do(ctx, request{method: http.MethodGet, path: jobPath(queue, id), query: query, out: &job, idempotent: true})
	return job, err
}

// AwaitJob is like Job, but the broker may wait for the job to finish.
func (c *Client) AwaitJob(ctx context.Context, queue, id string, wait time.Duration) (job topology.Job, err error) {
	query := url.Values{}
	if wait > 0 {
		query.Set("wait", wait.String())
	}
	_, err = c.do(ctx, request{method: http.MethodGet, path: jobPath(queue, id), query: query, out: &job, wait: wait, idempotent: true})
	return job, err
}

// Jobs returns a page of a queue's jobs. query has the parameters, such as state and after.
func (c *Client) Jobs(ctx context.Context, queue string, query url.Values) (page topology.JobPage, err error) {
	_, err = c.do(ctx, request{method: http.MethodGet, path: QueuePath(queue) + "/jobs", query: query, out: &page, idempotent: true})
	return page, err
}

// CancelJob cancels a job. With force, that includes a running one.
func (c *Client) CancelJob(ctx context.Context, queue, id string, force bool) (job topology.Job, err error) {
	query := url.Values{"force": {strconv.FormatBool(force)}}
	_, err = c.do(ctx, request{method: http.MethodPost, path: jobPath(queue, id) + "/cancel", query: query, out: &job, idempotent: true})
	return job, err
}

// RetryJob makes a job due now, unless query has delay or deliverAt. It never sends the request twice.
func (c *Client) RetryJob(ctx context.Context, queue, id string, query url.Values) (job topology.Job, err error) {
	_, err = c.do(ctx, request{method: http.MethodPost, path: jobPath(queue, id) + "/retry", query: query, out: &job})
	return job, err
}

// PurgeOptions select the jobs of a purge.
type PurgeOptions struct {
	Topic     string // empty means all
	Scheduled bool
	Retrying  bool
	DryRun    bool
	Snapshot  string // of a dry run; see core.PurgeRequest
}

// Purge cancels the jobs of a queue that are not running.
func (c *Client) Purge(ctx context.Context, queue string, o PurgeOptions) (counts topology.Purge, err error) {
	query := params{"topic": o.Topic, "scheduled": strconv.FormatBool(o.Scheduled), "dryRun": strconv.FormatBool(o.DryRun)}.values()
	if o.Retrying {
		query.Set("retrying", "true")
	}
	r := request{method: http.MethodPost, path: QueuePath(queue) + "/purge", query: query, out: &counts, wait: purgeWait, idempotent: o.DryRun}
	if o.Snapshot != "" { // it can be too long for a URL
		r.body, _ = json.Marshal(map[string]string{"snapshot": o.Snapshot}) // a string always encodes
	}
	_, err = c.do(ctx, r)
	return counts, err
}

// Workers lists the workers of a queue.
func (c *Client) Workers(ctx context.Context, queue string) ([]topology.Worker, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Workers []topology.Worker }](ctx, c, QueuePath(queue)+"/workers")
	return list.Workers, raw, err
}

// QueueActivity returns the counts and times of a queue's last hour.
func (c *Client) QueueActivity(ctx context.Context, queue string) (topology.QueueActivity, json.RawMessage, error) {
	return getRaw[topology.QueueActivity](ctx, c, QueuePath(queue)+"/activity")
}
