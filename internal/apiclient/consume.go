package apiclient

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const pollIDHeader = "Skein-Poll-Id"

// Consumer names a member of a group.
type Consumer struct {
	ID     string
	Group  string
	Topics []string
	Latest bool // start at the end of partitions that have no committed offset
}

// Register adds m to its group. It is idempotent.
func (c *Client) Register(ctx context.Context, m Consumer) error {
	from := "earliest"
	if m.Latest {
		from = "latest"
	}
	_, err := c.do(ctx, request{
		method: http.MethodPut, path: "/v1/consumer/register", idempotent: true,
		query: url.Values{"consumerId": {m.ID}, "group": {m.Group}, "topic": m.Topics, "from": {from}},
	})
	return err
}

// PollRequest is one poll. Ack is the id of the last processed response, or "none" to commit
// nothing and redeliver unacknowledged records.
type PollRequest struct {
	ID       string
	Ack      string
	Wait     time.Duration // long-poll timeout
	MaxBytes int           // 0 means the broker's default
}

// PollResponse is the result of a poll. Batches is empty if there are no new records.
type PollResponse struct {
	ID      string // for Ack
	Batches []Batch
}

// Batch holds consecutive records of one partition.
type Batch struct {
	Topic      string   `json:"topic"`
	Partition  int      `json:"partition"`
	Token      string   `json:"token"`
	Generation int64    `json:"generation"`
	Start      int64    `json:"startOffset"`
	Records    []Record `json:"records"`
}

// Poll fetches records. Status 409 means that the consumer is not registered.
func (c *Client) Poll(ctx context.Context, p PollRequest) (PollResponse, error) {
	var batches []Batch
	resp, err := c.poll(ctx, p, TypeRecords, &batches)
	if err != nil {
		return PollResponse{}, err
	}
	return PollResponse{ID: resp.header.Get(pollIDHeader), Batches: batches}, nil
}

// PollBinary is like Poll, but returns the undecoded body in the PolarStreams binary encoding.
func (c *Client) PollBinary(ctx context.Context, p PollRequest) (PollResponse, []byte, error) {
	resp, err := c.poll(ctx, p, "application/vnd.polar.consumermessage", nil)
	if err != nil {
		return PollResponse{}, nil, err
	}
	return PollResponse{ID: resp.header.Get(pollIDHeader)}, resp.body, nil
}

func (c *Client) poll(ctx context.Context, p PollRequest, accept string, out any) (*response, error) {
	q := url.Values{"consumerId": {p.ID}, "ack": {p.Ack}}
	if p.Wait > 0 {
		q.Set("wait", strconv.FormatInt(p.Wait.Milliseconds(), 10)+"ms")
	}
	if accept != TypeRecords {
		q.Set("chunks", "all") // implied by the records encoding
	}
	if p.MaxBytes > 0 {
		q.Set("maxBytes", strconv.Itoa(p.MaxBytes))
	}
	return c.do(ctx, request{method: http.MethodPost, path: "/v1/consumer/poll", query: q, accept: accept, out: out, wait: p.Wait})
}

// Commit commits the poll response with the id ack.
func (c *Client) Commit(ctx context.Context, id, ack string) error {
	q := url.Values{"consumerId": {id}, "ack": {ack}}
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/v1/consumer/commit", query: q, idempotent: true})
	return err
}

// Leave removes a consumer from its group without committing.
func (c *Client) Leave(ctx context.Context, id string) error {
	q := url.Values{"consumerId": {id}, "commit": {"false"}}
	_, err := c.do(ctx, request{method: http.MethodPost, path: "/v1/consumer/goodbye", query: q, idempotent: true})
	return err
}

// RecordsRequest reads a partition without a group.
type RecordsRequest struct {
	Topic      string
	Partition  int
	From       *int64 // offset; nil: the start of the log
	MaxRecords int
	Wait       time.Duration
	Decode     bool // the keys and values that name a schema
}

// RecordsResponse is a page of records. Next is the offset of the following page.
type RecordsResponse struct {
	Start         topology.Offset `json:"start"`
	HighWatermark topology.Offset `json:"highWatermark"`
	Withheld      int64           `json:"withheld"` // by an open transaction
	Next          int64           `json:"next"`
	Records       []Record        `json:"records"`
}

// Records reads a page. Status 416 means that the offset is out of range; *Error has the bounds.
func (c *Client) Records(ctx context.Context, r RecordsRequest) (RecordsResponse, error) {
	q := url.Values{}
	if r.From != nil {
		q.Set("offset", strconv.FormatInt(*r.From, 10))
	}
	if r.MaxRecords > 0 {
		q.Set("maxRecords", strconv.Itoa(r.MaxRecords))
	}
	if r.Wait > 0 {
		q.Set("wait", strconv.FormatInt(r.Wait.Milliseconds(), 10)+"ms")
	}
	if r.Decode {
		q.Set("decode", "true")
	}
	path := "/v1/topic/" + url.PathEscape(r.Topic) + "/partitions/" + strconv.Itoa(r.Partition) + "/records"
	var page RecordsResponse
	_, err := c.do(ctx, request{
		method: http.MethodGet, path: path, query: q, accept: "application/json", out: &page, wait: r.Wait, idempotent: true,
	})
	return page, err
}
