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
	Delay  time.Duration // time until redelivery; 0 uses the group's retry settings
	Reason string        // human-readable cause, stored with the retry and its dead letter
}

// Nack reports that r could not be processed. After a delay, the record is redelivered individually
// to the partition's owner with Deliveries incremented. Once it reaches the group's delivery limit,
// it goes to the dead-letter topic. The nack is durable when Nack returns nil.
//
// The committed offset can move past a nacked record, so later records are not delayed, even those
// with the same key. A record cannot be nacked after the response containing it was committed.
func (k *Consumer) Nack(ctx context.Context, r *Record, o NackOptions) error {
	if r == nil || o.Delay < 0 {
		return invalid("Nack: the record is nil, or the delay %v is negative", o.Delay)
	}
	k.mu.Lock()
	h, _ := k.answerWith(r)
	k.mu.Unlock()
	if h == nil {
		return fmt.Errorf("client: nack of %s/%d@%d: the record was already committed or will be redelivered: %w", r.Topic, r.Partition, r.Offset, ErrNotWritten)
	}
	type wireRecord struct {
		Topic     string `json:"topic"`
		Partition int32  `json:"partition"`
		Offset    int64  `json:"offset"`
	}
	body, _ := json.Marshal(struct { // strings and numbers only
		Ack     string       `json:"ack"`
		Records []wireRecord `json:"records"`
		Delay   string       `json:"delay,omitempty"`
		Reason  string       `json:"reason,omitempty"`
	}{h.id, []wireRecord{{r.Topic, r.Partition, r.Offset}}, delayText(o.Delay), o.Reason})
	_, err := k.sendFor(ctx, h.giver, time.Now().Add(commitTries), &call{
		method: http.MethodPost, path: "/v1/consumer/nack", query: url.Values{"consumerId": {k.cfg.ID}},
		header: http.Header{"Content-Type": {"application/json"}}, body: body,
	})
	if err != nil {
		return k.sinceClosed("nack", fmt.Errorf("client: nack of %s/%d@%d: %w", r.Topic, r.Partition, r.Offset, err))
	}
	return nil
}

func delayText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return fmt.Sprintf("%dms", max(1, d.Milliseconds()))
}

// answerWith is the newest answer in hand that delivered r. The caller holds mu.
func (k *Consumer) answerWith(r *Record) (*held, *span) {
	for _, s := range k.sources {
		for _, g := range s.givers {
			for _, h := range slices.Backward(g.held) {
				i := slices.IndexFunc(h.spans, func(s span) bool {
					return s.place.Partition == r.Partition && s.first <= r.Offset && r.Offset < s.next && s.retry == (r.Deliveries > 1) && s.place.Topic == r.Topic
				})
				if i >= 0 {
					return h, &h.spans[i]
				}
			}
		}
	}
	return nil, nil
}
