package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"
)

// combinePause is how long queues send separately after a broker rejected their combined request.
const combinePause = 30 * time.Second

// part is one partition's share of a request, and its outcome so far.
type part struct {
	queue   *partitionQueue
	batches []*batch
	body    []byte // the encoded batches

	receipts []Receipt // of the first record of each batch; nil until all are written
	err      error     // of the first attempt, if it applies to this partition
	unknown  bool      // an attempt may have written some of the batches
}

func (pt *part) deadline() time.Time { return pt.batches[0].created.Add(pt.queue.p.cfg.Timeout) }

// encodeParts returns the request body for parts, reusing buf.
func encodeParts(buf []byte, parts []*part) []byte {
	size := 0
	for _, pt := range parts {
		for _, b := range pt.batches {
			size += len(b.bytes)
		}
	}
	buf = slices.Grow(buf[:0], size)
	for _, pt := range parts {
		if pt.queue.sequence > maxSequence {
			pt.queue.bumpEpoch()
		}
		start := len(buf)
		for _, b := range pt.batches {
			buf = b.encode(buf, pt.queue.compression)
		}
		pt.body = buf[start:]
		pt.assignSequences()
	}
	return buf
}

// assignSequences numbers the encoded batches, starting at the queue's next sequence number.
func (pt *part) assignSequences() {
	q, body := pt.queue, pt.body
	sequence := q.sequence
	for _, b := range pt.batches {
		size := batchSize(body)
		writeProducer(body[:size], q.producer, q.epoch, sequence)
		body = body[size:]
		sequence += int32(b.count)
	}
}

// acknowledge completes the records of a written part.
func (pt *part) acknowledge() {
	for i, b := range pt.batches {
		pt.queue.sequence += int32(b.count)
		pt.queue.complete(b, pt.receipts[i], nil)
	}
}

// retry completes a part whose first attempt failed, and releases its queue.
func (pt *part) retry() {
	q, p := pt.queue, pt.queue.p
	defer p.c.callbacks.enter(q.topic)()
	p.acquireSlot()
	q.deliver(pt)
	p.releaseSlot()
	p.mu.Lock()
	defer p.mu.Unlock()
	q.release(true)
}

// firstAttempt sends parts in one request and records the outcome in each.
func (p *Producer) firstAttempt(body []byte, parts []*part) {
	timeout := p.cfg.Timeout
	for _, pt := range parts {
		timeout = min(timeout, time.Until(pt.deadline()))
	}
	if len(parts) > 1 {
		timeout /= 2 // if one partition hangs, the others need time for a retry
	}
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	if ctx.Err() != nil {
		return
	}
	err := p.attempt(ctx, body, parts...)
	for _, pt := range parts {
		if len(parts) > 1 && isRejected(err) {
			// One of the partitions may be at fault, or a proxy may limit the size of a body.
			pt.queue.separateUntil = time.Now().Add(combinePause)
		} else {
			pt.err = err
		}
	}
}

// attempt sends one request to the leader of the first part, and sets the receipts of the parts
// that were written. It gives up early if that leader changes.
func (p *Producer) attempt(ctx context.Context, body []byte, parts ...*part) error {
	c, q := p.c, parts[0].queue
	ordinal, topic := c.leader(q.topic.name, q.partition)
	if topic == nil || q.partitionedBy.differs(topic) {
		topic = q.partitionedBy // the broker must reject records that were partitioned for another topic
	}
	to := c.route(ctx, ordinal)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if to != anySeed {
		watch := q.watch(ctx, int32(to), cancel)
		defer watch.Stop()
	}
	query := url.Values{"topicId": {topic.id}}
	if len(parts) == 1 {
		query.Set("partition", strconv.Itoa(int(q.partition)))
	} else {
		var list []byte
		for _, pt := range parts {
			for range pt.batches {
				list = strconv.AppendInt(append(list, ','), int64(pt.queue.partition), 10)
			}
		}
		query.Set("batchPartitions", string(list[1:]))
	}
	res, err := c.send(ctx, to, &call{
		method: http.MethodPost, path: "/v1/topic/" + url.PathEscape(q.topic.name) + "/messages", query: query,
		header: q.header(), body: body, timeout: attemptTimeout, produce: true, retried: true,
	})
	q.observeLeader(responseHeader(res, err))
	if err != nil {
		return err
	}
	if err := readReceipts(res.body, parts); err != nil {
		return &transportError{op: "malformed produce response", sent: true, err: err}
	}
	return nil
}

// readReceipts applies a produce response to the parts of its request.
func readReceipts(body []byte, parts []*part) error {
	var results []struct {
		Partition      int32  `json:"partition"`
		Offset         int64  `json:"offset"`
		Records        int    `json:"records"`
		Generation     uint32 `json:"generation"`
		Duplicate      bool   `json:"duplicate"`
		Leader         *int32 `json:"leader"`
		Error          string `json:"error"`
		OutcomeUnknown bool   `json:"outcomeUnknown"`
	}
	if err := json.Unmarshal(body, &results); err != nil {
		return err
	}
	batches := 0
	for _, pt := range parts {
		batches += len(pt.batches)
	}
	if len(results) != batches {
		return fmt.Errorf("%d receipts for %d batches", len(results), batches)
	}
	for _, pt := range parts {
		q := pt.queue
		receipts := make([]Receipt, 0, len(pt.batches))
		for i, b := range pt.batches {
			switch r := &results[i]; {
			case r.Error != "" && len(parts) == 1:
				return errors.New(r.Error)
			case r.Error != "":
				pt.unknown = pt.unknown || r.OutcomeUnknown
			case r.Records != b.count || r.Partition != q.partition:
				return fmt.Errorf("receipt for %d records in partition %d, expected %d in partition %d", r.Records, r.Partition, b.count, q.partition)
			default:
				pt.unknown = true // in case another batch of the part failed
				receipts = append(receipts, Receipt{Topic: q.topic.name, Partition: r.Partition, Offset: r.Offset, Generation: r.Generation, Duplicate: r.Duplicate})
			}
		}
		if leader := results[0].Leader; leader != nil {
			q.p.c.meta.setLeader(q.topic.name, q.partition, *leader)
		}
		if len(receipts) == len(pt.batches) {
			pt.receipts = receipts
		}
		results = results[len(pt.batches):]
	}
	return nil
}
