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

// SeekTarget is the destination of [Consumer.Seek]. Create one with [ToEarliest], [ToLatest],
// [ToOffset] or [ToTime].
type SeekTarget struct {
	to     string
	offset int64
	time   time.Time
}

// ToEarliest seeks to the oldest retained record.
func ToEarliest() SeekTarget { return SeekTarget{to: "earliest"} }

// ToLatest seeks to the end of each partition.
func ToLatest() SeekTarget { return SeekTarget{to: "latest"} }

// ToOffset seeks to the same offset in each partition.
func ToOffset(offset int64) SeekTarget { return SeekTarget{to: "offset", offset: offset} }

// ToTime seeks to the first records stored at or after t.
func ToTime(t time.Time) SeekTarget { return SeekTarget{to: "time", time: t} }

// Seek resets the group's committed offsets on the given partitions of topic, or on all of them if
// none are given. This includes partitions assigned to other members. The offsets are stored when
// Seek returns nil. This member discards its prefetched records, and records that any member
// received before the seek can no longer be committed.
func (k *Consumer) Seek(ctx context.Context, topic string, to SeekTarget, partitions ...int32) error {
	if _, ok := k.topicName([]byte(topic)); !ok {
		return invalid("Seek: the consumer is not subscribed to topic %q", topic)
	}
	if to.to == "" || to.offset < 0 {
		return invalid("Seek: the target must be ToEarliest, ToLatest, ToTime or a non-negative ToOffset")
	}
	body := map[string]any{"topic": topic, "to": to.to, "force": true}
	switch to.to {
	case "offset":
		body["offset"] = to.offset
	case "time":
		body["time"] = to.time.UTC().Format(time.RFC3339Nano)
	}
	if len(partitions) == 0 {
		return k.seek(ctx, topic, -1, body)
	}
	for _, p := range partitions {
		body["partition"] = p
		if err := k.seek(ctx, topic, p, body); err != nil {
			return err
		}
	}
	return nil
}

// seek moves one partition, or all where it is -1.
func (k *Consumer) seek(ctx context.Context, topic string, partition int32, body map[string]any) error {
	b, _ := json.Marshal(body) // strings and numbers only
	_, err := k.c.send(ctx, anySeed, &call{
		method: http.MethodPost, path: "/v1/groups/" + url.PathEscape(k.cfg.Group) + "/seek",
		header: http.Header{"Content-Type": {"application/json"}}, body: b,
	})
	if err != nil {
		return fmt.Errorf("client: seek %s: %w", topic, err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.tick++
	for tp, p := range k.places {
		if tp.Topic == topic && (partition < 0 || tp.Partition == partition) {
			p.void, p.handed, p.followed, p.committed, p.asked = k.tick, -1, -1, -1, nil
			p.durability = durability{}
		}
	}
	for _, s := range k.sources {
		s.signal()
	}
	return nil
}
