package apiclient

import (
	"context"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
)

// TransactRequest is an HTTP transaction. With a poll or a key it is safe to repeat.
type TransactRequest struct {
	Body               []byte // JSON records with topics
	ConsumerID, PollID string
	IdempotencyKey     string
}

// TransactResult describes a committed transaction.
type TransactResult struct {
	Status    string               `json:"status"` // "committed" or "pending"
	Duplicate bool                 `json:"duplicate"`
	Writes    []core.OutboxReceipt `json:"writes"`
}

// Transact commits a transaction. Use OutcomeOf to classify its error.
func (c *Client) Transact(ctx context.Context, r TransactRequest) (result TransactResult, _ error) {
	req := request{
		method: http.MethodPost, path: "/v1/transactions", body: r.Body, out: &result,
		header: http.Header{"Content-Type": {TypeRecords}}, idempotent: r.IdempotencyKey != "" || r.PollID != "",
	}
	if r.PollID != "" {
		req.query = url.Values{"consumerId": {r.ConsumerID}, "ack": {r.PollID}}
	}
	if r.IdempotencyKey != "" {
		req.header.Set("Idempotency-Key", r.IdempotencyKey)
	}
	resp, err := c.do(ctx, req)
	if err != nil {
		return result, err
	}
	result.Duplicate = resp.header.Get("Skein-Duplicate") == "true"
	return result, nil
}
