package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	reasonUnknownQueue = "unknown-queue"
	maxPriorities      = 8
	maxPostponement    = 7 * 24 * time.Hour
)

var (
	jsonContent = http.Header{"Content-Type": {"application/json"}}

	errMalformedQueueResponse = errors.New("client: malformed response from a queue")
)

// Delay returns a record header that makes queues deliver the record d after it is stored. Consumer
// groups ignore it. Unless a queue reads the topic, the delay must end within the topic's retention.
func Delay(d time.Duration) Header { return Header{"skein-delay", []byte(max(d, 0).String())} }

// DeliverAt is like [Delay], for a time on the brokers' clocks.
func DeliverAt(t time.Time) Header {
	return Header{"skein-deliver-at", strconv.AppendInt(nil, t.Add(time.Millisecond-1).UnixMilli(), 10)}
}

// A ReceiveRequest asks a work queue for records. Queue and Topic are required. Topic can
// list several topics, as in [WorkConfig].
type ReceiveRequest struct {
	Queue, Topic string
	MaxRecords   int           // up to 1,000; the default is 1
	Wait         time.Duration // for the first record; brokers limit it to 30 seconds by default
	Lease        time.Duration // 1 second to 12 hours; the default is the queue's
	Decode       bool          // as in ConsumerConfig
}

// A Job is a record that a queue has leased. No other worker gets it until the lease ends. Its Generation
// is not set.
//
// Its methods are safe for concurrent use. They retry transient failures until ctx is done or
// [Config.RequestTimeout] has passed. They fail with [ErrLeaseLost] if another delivery has replaced
// this one or the job was canceled, but settling a record that is already settled succeeds.
type Job struct {
	Record
	Receipt string // identifies the lease in the HTTP API

	c       *Client
	queue   string
	verdict atomic.Pointer[settlement] // set when a method starts to settle it, and again when it returns
	slots   *jobSlots                  // of the worker that runs it; nil outside Work
	trial   chan JobResult             // replaces the broker in TryHandler
}

// A settlement is a call of one of the methods that settle a Job.
type settlement struct {
	result JobResult
	err    error
}

// Receive leases records from a queue, which it creates if necessary. It returns none if none is ready
// within r.Wait, and does not retry. Most programs use [Client.Work] instead.
func (c *Client) Receive(ctx context.Context, r ReceiveRequest) ([]*Job, error) {
	if err := errors.Join(checkName("Queue", r.Queue, 255), checkTopics(r.Topic)); err != nil {
		return nil, err
	}
	d, err := c.receive(ctx, r, workerOptions{})
	return d.jobs, err
}

// checkTopics validates topics that are separated by commas. A slice would make the structs that hold
// them incomparable.
func checkTopics(list string) error {
	topics := strings.Split(list, ",")
	if len(topics) > maxPriorities {
		return invalid("topic: %q lists %d topics; the limit is %d", list, len(topics), maxPriorities)
	}
	for _, name := range topics {
		if err := checkTopic(name); err != nil {
			return err
		}
	}
	return nil
}

// A delivery is the response to a receive.
type delivery struct {
	jobs       []*Job
	lease      time.Duration
	suspect    bool          // the only job may have crashed a worker
	turn       time.Duration // the suspect's; 0 if the broker names none
	atMostOnce bool          // the queue repeats no job that has started
	created    bool
	lostAcks   []*Job
	ackErr     error // the acks must be repeated
}

// workerOptions are what Work adds to a receive.
type workerOptions struct {
	onStall   func() // see call; nil waits for the time limit
	mustExist bool
	acks      []*Job
}

var errAcksPending = errors.New("client: the acks are not confirmed yet")

func (c *Client) receive(ctx context.Context, r ReceiveRequest, o workerOptions) (d delivery, _ error) {
	acks := o.acks
	set, err := c.brokers(ctx)
	if err != nil {
		return d, err
	}
	for _, ordinal := range set.ordinals {
		c.route(ctx, ordinal) // a probed broker can stand in for a server that fails
	}
	topics := strings.Split(r.Topic, ",")
	query := url.Values{"topic": topics, "raw": {"true"}, "wait": {r.Wait.String()}}
	if r.Decode {
		query.Del("raw")
		query.Set("decode", "true")
	}
	if r.MaxRecords != 0 {
		query.Set("maxRecords", strconv.Itoa(r.MaxRecords))
	}
	if r.Lease != 0 {
		query.Set("lease", r.Lease.String())
	}
	if o.mustExist {
		query.Set("create", "false")
	}
	request := &call{
		method: http.MethodPost, path: queuePath(r.Queue) + "/receive", query: query, header: c.receiveHeader, wait: r.Wait,
		outlastsSlowLink: true, // the jobs are leased, so giving up would cost each a delivery
		retried:          o.onStall != nil,
		onStall:          o.onStall,
	}
	if len(acks) > 0 {
		request.body, _ = json.Marshal(map[string][]string{"acks": receiptsOf(acks)}) // strings always encode
		request.header = request.header.Clone()
		request.header.Set("Prefer", "respond-async") // a slow ack must not hold back the next jobs
	}
	res, err := c.send(ctx, anySeed, request)
	if err != nil {
		return d, err
	}

	d.lease = millisecondsIn(res.header, "Skein-Lease-Ms")
	d.turn = millisecondsIn(res.header, "Skein-Suspect-Ms")
	d.atMostOnce = res.header.Get("Skein-At-Most-Once") == "true"
	d.created = res.header.Get("Skein-Created") != ""
	if res.header.Get("Preference-Applied") == "respond-async" {
		d.ackErr = errAcksPending
	}
	for index := range strings.SplitSeq(res.header.Get("Skein-Lost-Acks"), ",") {
		if i, err := strconv.Atoi(index); err == nil && 0 <= i && i < len(acks) {
			d.lostAcks = append(d.lostAcks, acks[i])
		}
	}
	if res.status != http.StatusNoContent {
		d.jobs, err = c.decodeJobs(r, res)
	}
	d.suspect = len(d.jobs) == 1 && res.header.Get("Skein-Suspect") == "true"
	return d, err
}

// millisecondsIn returns the duration in a header, or 0 if it has none.
func millisecondsIn(header http.Header, name string) time.Duration {
	ms, _ := strconv.Atoi(header.Get(name))
	return time.Duration(ms) * time.Millisecond
}

func decodeQueueResponse(res *response, v any) error {
	if err := json.Unmarshal(res.body, v); err != nil {
		return fmt.Errorf("%w: %w", errMalformedQueueResponse, err)
	}
	return nil
}

// isFromProxy reports whether err is a response that no broker would send.
func isFromProxy(err error) bool {
	return rejectionIn(err).fromProxy || errors.Is(err, errMalformedQueueResponse)
}

func (c *Client) decodeJobs(r ReceiveRequest, res *response) ([]*Job, error) {
	var records []struct {
		decodedJSON
		Receipt string
	}
	if err := decodeQueueResponse(res, &records); err != nil {
		return nil, err
	}
	jobs := make([]*Job, len(records))
	for i, in := range records {
		in.Text = in.Text || !r.Decode // with raw=true, no value is embedded
		record, err := in.record()
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errMalformedQueueResponse, err)
		}
		jobs[i] = &Job{c: c, queue: r.Queue, Receipt: in.Receipt, Record: record}
	}
	return jobs, nil
}

func queuePath(queue string) string { return "/v1/queues/" + url.PathEscape(queue) }

// Ack reports that the job is done. If there are outputs, it writes them in the same transaction, so
// that they exist exactly once however often the job is delivered. They follow the rules of
// [Client.Transact].
func (j *Job) Ack(ctx context.Context, outputs ...Record) error {
	_, err := j.Transact(ctx, outputs...)
	return err
}

// Transact is [Job.Ack] for a caller that needs the result, such as the job ids of the outputs.
func (j *Job) Transact(ctx context.Context, outputs ...Record) (TransactionResult, error) {
	r := JobResult{Verdict: JobAcked, Outputs: outputs}
	if len(outputs) == 0 || j.trial != nil {
		return TransactionResult{JobIDs: make([]string, len(outputs))}, j.settle(ctx, r)
	}
	j.verdict.Store(&settlement{result: r})
	result, err := j.c.transact(ctx, url.Values{"queue": {j.queue}, "receipt": {j.Receipt}}, Schemas{}, outputs)
	j.verdict.Store(&settlement{result: r, err: err})
	return result, err
}

// Nack reports that the job has failed. It is delivered again after o.Delay or the queue's backoff,
// or dead-lettered if its deliveries are used up. A reason is truncated to 1 KiB.
func (j *Job) Nack(ctx context.Context, o NackOptions) error {
	return j.settle(ctx, JobResult{Verdict: JobNacked, Delay: o.Delay, Reason: o.Reason})
}

// Postpone has the job delivered again after o.Delay, which may be 0 to 7 days. This delivery does not
// count toward the queue's limit.
func (j *Job) Postpone(ctx context.Context, o NackOptions) error {
	return j.settle(ctx, JobResult{Verdict: JobPostponed, Delay: o.Delay, Reason: o.Reason})
}

// BackOff is [Job.Postpone] for a service that limits its callers, as with status 429. The call of
// [Client.Work] that runs the job also takes no other jobs until o.Delay has passed. Its running jobs
// continue, and so do other workers.
func (j *Job) BackOff(ctx context.Context, o NackOptions) error {
	if j.slots != nil && o.Delay <= maxPostponement { // the broker rejects a longer delay
		j.slots.backOff(o.Delay)
	}
	return j.settle(ctx, JobResult{Verdict: JobBackedOff, Delay: o.Delay, Reason: o.Reason})
}

// DeadLetter gives the job up without further deliveries.
func (j *Job) DeadLetter(ctx context.Context, reason string) error {
	return j.settle(ctx, JobResult{Verdict: JobDead, Reason: reason})
}

// Extend makes the lease end this long from now.
func (j *Job) Extend(ctx context.Context, lease time.Duration) error {
	if j.trial != nil {
		return nil
	}
	return j.send(ctx, "extend", extension(lease))
}

func truncateReason(reason string) string {
	return strings.ToValidUTF8(reason[:min(len(reason), 1024)], "")
}

func (j *Job) settle(ctx context.Context, r JobResult) error {
	if j.trial != nil {
		trySend(j.trial, r)
		return nil
	}
	j.verdict.Store(&settlement{result: r})
	err := j.sendResult(ctx, r)
	j.verdict.Store(&settlement{result: r, err: err})
	return err
}

func (j *Job) sendResult(ctx context.Context, r JobResult) error {
	if r.Verdict == JobAcked {
		return j.send(ctx, "ack", settleOptions{})
	}
	return j.send(ctx, "nack", nackOptions(r))
}

// nackOptions requires a result other than JobAcked.
func nackOptions(r JobResult) settleOptions {
	o := settleOptions{Reason: truncateReason(r.Reason), Delay: optionalDuration(r.Delay), Dead: r.Verdict == JobDead}
	if r.Verdict == JobPostponed || r.Verdict == JobBackedOff {
		o.Count = new(false)
	}
	return o
}

func (j *Job) send(ctx context.Context, verb string, o settleOptions) error {
	res, err := j.c.sendRepeatable(ctx, settleCall(verb, []*Job{j}, o))
	if err != nil {
		return err
	}
	if _, err := decodeLost(res); err != nil {
		return &sendError{partition: -1, outcome: ErrOutcomeUnknown, err: err}
	}
	return nil
}

// decodeLost returns the receipts that the response to an ack, a nack or an extension reports as lost.
// It fails for a proxy's page with status 200, which does not show that the request had an effect.
func decodeLost(res *response) ([]string, error) {
	if res.status == http.StatusNoContent {
		return nil, nil
	}
	var body struct{ Lost []string }
	if err := decodeQueueResponse(res, &body); err != nil {
		return nil, err
	}
	if body.Lost == nil {
		return nil, errMalformedQueueResponse
	}
	return body.Lost, nil
}

func (j *Job) logger() *slog.Logger {
	return j.c.importantLog().With("queue", j.queue, "job", j.ID(), "topic", j.Topic, "partition", j.Partition, "offset", j.Offset)
}

// settleOptions is the body of an ack, a nack or an extension.
type settleOptions struct {
	Receipts []string `json:"receipts"`
	Reason   string   `json:"reason,omitempty"`
	Location string   `json:"location,omitempty"`
	Trace    string   `json:"trace,omitempty"`
	Delay    string   `json:"delay,omitempty"`
	Dead     bool     `json:"dead,omitempty"`
	Count    *bool    `json:"count,omitempty"`
	Lease    string   `json:"lease,omitempty"`
	Started  *bool    `json:"started,omitempty"`

	timeout time.Duration // of an attempt; the default is attemptTimeout
}

func extension(lease time.Duration) settleOptions {
	// A broker that hangs must not use up the lease.
	return settleOptions{Lease: lease.String(), timeout: min(max(lease/4, time.Second), attemptTimeout)}
}

// settleCall requires one or more jobs of one queue.
func settleCall(verb string, jobs []*Job, o settleOptions) *call {
	o.Receipts = receiptsOf(jobs)
	body, _ := json.Marshal(o) // it always encodes
	return &call{
		method: http.MethodPost, path: queuePath(jobs[0].queue) + "/" + verb, header: jsonContent, body: body,
		timeout: cmp.Or(o.timeout, attemptTimeout), outlastsProxy: true, retried: true,
	}
}

func receiptsOf(jobs []*Job) []string {
	receipts := make([]string, len(jobs))
	for i, job := range jobs {
		receipts[i] = job.Receipt
	}
	return receipts
}

func optionalDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}
