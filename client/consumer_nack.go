package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"
)

// NackOptions controls the redelivery of a nacked record.
type NackOptions struct {
	Delay  time.Duration // time until redelivery; 0 uses the retry settings of the group or queue
	Reason string        // human-readable cause, stored with the retry and its dead letter
}

// Nack reports that r could not be processed. After a delay, the record is redelivered individually
// to the partition's owner with Deliveries incremented. Once it reaches the group's delivery limit,
// it goes to the dead-letter topic. The nack is durable when Nack returns nil. Transient failures
// are retried for about 10 seconds.
//
// The committed offset can move past a nacked record, so later records are not delayed, even those
// with the same key. Call Nack before asking for more records or committing r: once the response
// that held r is committed, Nack fails with [ErrNotWritten].
func (k *Consumer) Nack(ctx context.Context, r *Record, o NackOptions) error {
	if r == nil || o.Delay < 0 {
		return invalid("Nack: the record is nil, or the delay %v is negative", o.Delay)
	}
	return k.nack(ctx, r, nackBody{Delay: delayText(o.Delay), Reason: o.Reason}, jsonContent)
}

type nackBody struct {
	Ack     string       `json:"ack"`
	Records []wireOffset `json:"records"`
	Delay   string       `json:"delay,omitempty"`
	Reason  string       `json:"reason,omitempty"`
	Dead    bool         `json:"dead,omitempty"`
}

// nack completes fields with r and its response, and sends them.
func (k *Consumer) nack(ctx context.Context, r *Record, fields nackBody, header http.Header) error {
	k.mu.Lock()
	resp, _ := k.responseWith(r)
	k.mu.Unlock()
	if resp == nil {
		return fmt.Errorf("client: nack of %s: the record was already committed or will be redelivered: %w", r.id(), ErrNotWritten)
	}
	fields.Ack = resp.id
	fields.Records = []wireOffset{{r.Topic, r.Partition, r.Offset}}
	body, _ := json.Marshal(fields) // it always encodes
	_, err := k.sendFor(ctx, resp.origin, time.Now().Add(commitRetryTimeout), &call{
		method: http.MethodPost, path: "/v1/consumer/nack", query: url.Values{"consumerId": {k.cfg.ID}},
		header: header, body: body,
	})
	if err != nil {
		return k.explainClosed("nack", fmt.Errorf("client: nack of %s: %w", r.id(), err))
	}
	return nil
}

func delayText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return fmt.Sprintf("%dms", max(1, d.Milliseconds()))
}

// responseWith returns the newest pending response that delivered r, and r's span in it. The caller
// holds mu.
func (k *Consumer) responseWith(r *Record) (*pendingResponse, *span) {
	for _, s := range k.sources {
		for _, o := range s.origins {
			for _, resp := range slices.Backward(o.pending) {
				i := slices.IndexFunc(resp.spans, func(s span) bool {
					return s.partition.Partition == r.Partition && s.first <= r.Offset && r.Offset < s.next &&
						s.retry == (r.Deliveries > 1) && s.partition.Topic == r.Topic
				})
				if i >= 0 {
					return resp, &resp.spans[i]
				}
			}
		}
	}
	return nil, nil
}
