package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// Delay returns a record header that makes queues deliver the record d after it is stored. Consumer
// groups ignore it. The delay must end within the topic's retention, or the record is dead-lettered.
func Delay(d time.Duration) Header { return Header{"skein-delay", []byte(max(d, 0).String())} }

// DeliverAt is like [Delay], for a time on the brokers' clocks.
func DeliverAt(t time.Time) Header {
	return Header{"skein-deliver-at", strconv.AppendInt(nil, t.Add(time.Millisecond-1).UnixMilli(), 10)}
}

// A ReceiveRequest asks a work queue for records. Queue and Topic are required.
type ReceiveRequest struct {
	Queue, Topic string
	MaxRecords   int           // up to 1,000; the default is 1
	Wait         time.Duration // for the first record; brokers limit it to 30 seconds by default
	Lease        time.Duration // 1 second to 12 hours; the default is the queue's
}

// A Job is a record that a queue has leased. No other worker gets it until the lease ends. Its Generation
// is not set.
//
// Its methods are safe for concurrent use. They retry transient failures until ctx is done or
// [Config.RequestTimeout] has passed. They fail with [ErrLeaseLost] if another delivery has replaced
// this one, but settling a record that is already settled succeeds.
type Job struct {
	Record
	Receipt string // identifies the lease in the HTTP API

	c       *Client
	queue   string
	verdict atomic.Pointer[error] // set when Ack, Nack or DeadLetter starts; its result when it returns
}

// Receive leases records from a queue, which it creates if necessary. It returns none if none is ready
// within r.Wait, and does not retry. Most programs use [Client.Work] instead. The cluster must be at
// feature level 5 or higher.
func (c *Client) Receive(ctx context.Context, r ReceiveRequest) ([]*Job, error) {
	if err := errors.Join(checkName("Queue", r.Queue, 255), checkTopic(r.Topic)); err != nil {
		return nil, err
	}
	set, err := c.brokers(ctx)
	if err != nil {
		return nil, err
	}
	for _, ordinal := range set.ordinals {
		c.route(ctx, ordinal) // a probed broker can stand in for a server that fails
	}
	query := url.Values{"topic": {r.Topic}, "raw": {"true"}, "wait": {r.Wait.String()}}
	if r.MaxRecords != 0 {
		query.Set("maxRecords", strconv.Itoa(r.MaxRecords))
	}
	if r.Lease != 0 {
		query.Set("lease", r.Lease.String())
	}
	res, err := c.send(ctx, anySeed, &call{method: http.MethodPost, path: queuePath(r.Queue, "receive"), query: query, wait: r.Wait})
	if err != nil || res.status == http.StatusNoContent {
		return nil, err
	}
	var records []struct {
		Receipt, Topic    string
		Partition         int32
		Offset, Timestamp int64
		Deliveries        int
		Key, Value        jsonBytes
		Headers           [][2]jsonBytes
	}
	if err := json.Unmarshal(res.body, &records); err != nil {
		return nil, fmt.Errorf("client: malformed response to a receive: %w", err)
	}
	jobs := make([]*Job, len(records))
	for i, in := range records {
		jobs[i] = &Job{c: c, queue: r.Queue, Receipt: in.Receipt, Record: Record{
			Topic: in.Topic, Key: in.Key, Value: in.Value, Timestamp: time.UnixMilli(in.Timestamp),
			Partition: in.Partition, Offset: in.Offset, Deliveries: in.Deliveries,
		}}
		for _, h := range in.Headers {
			jobs[i].Headers = append(jobs[i].Headers, Header{string(h[0]), h[1]})
		}
	}
	return jobs, nil
}

func queuePath(queue, verb string) string { return "/v1/queues/" + url.PathEscape(queue) + "/" + verb }

// jsonBytes is null, a string or {"$base64":"…"}.
type jsonBytes []byte

func (b *jsonBytes) UnmarshalJSON(data []byte) (err error) {
	if data[0] == '"' {
		var text string
		err = json.Unmarshal(data, &text)
		*b = []byte(text)
		return err
	}
	var wrapped map[string][]byte
	err = json.Unmarshal(data, &wrapped)
	*b = wrapped["$base64"]
	return err
}

// Ack reports that the job is done. If there are outputs, it writes them in the same transaction, so
// that they exist exactly once however often the job is delivered. They follow the rules of
// [Client.Transact].
func (j *Job) Ack(ctx context.Context, outputs ...Record) error {
	return j.settle(func() error {
		if len(outputs) == 0 {
			return j.send(ctx, "ack", url.Values{}, attemptTimeout)
		}
		_, err := j.c.transact(ctx, url.Values{"queue": {j.queue}, "receipt": {j.Receipt}}, outputs)
		return err
	})
}

// Nack reports that the job has failed. It is delivered again after o.Delay or the queue's backoff,
// or dead-lettered if its deliveries are used up. A reason is truncated to 1 KiB.
func (j *Job) Nack(ctx context.Context, o NackOptions) error {
	query := url.Values{"reason": {truncateReason(o.Reason)}}
	if o.Delay != 0 {
		query.Set("delay", o.Delay.String())
	}
	return j.settle(func() error { return j.send(ctx, "nack", query, attemptTimeout) })
}

// DeadLetter gives the job up without further deliveries.
func (j *Job) DeadLetter(ctx context.Context, reason string) error {
	query := url.Values{"reason": {truncateReason(reason)}, "dead": {"true"}}
	return j.settle(func() error { return j.send(ctx, "nack", query, attemptTimeout) })
}

// Extend makes the lease end this long from now.
func (j *Job) Extend(ctx context.Context, lease time.Duration) error {
	// A broker that hangs must not use up the lease.
	return j.send(ctx, "extend", url.Values{"lease": {lease.String()}}, min(max(lease/3, time.Second), attemptTimeout))
}

func truncateReason(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), 1024)], "")
}

func (j *Job) settle(send func() error) error {
	j.verdict.Store(new(error))
	err := send()
	j.verdict.Store(&err)
	return err
}

func (j *Job) send(ctx context.Context, verb string, query url.Values, attempt time.Duration) error {
	query.Set("receipt", j.Receipt)
	_, err := j.c.sendRepeatable(ctx, &call{method: http.MethodPost, path: queuePath(j.queue, verb), query: query, timeout: attempt})
	return err
}
