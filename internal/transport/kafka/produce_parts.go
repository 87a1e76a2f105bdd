package kafka

import (
	"cmp"
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/ingest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// freeEntries of a request that is read in parts are not charged.
const freeEntries = 256

// partBytes is the size above which a Produce request is read in parts, and the size of a part.
func (cfg *Config) partBytes() int {
	return int(min(4<<20, cfg.Budget.Limit/16, int64(cfg.MaxRequestBytes)))
}

// maxBatchBytes is the size of the largest batch that is read. Its topic usually permits less.
func (cfg *Config) maxBatchBytes() int {
	return max(cfg.MaxRequestBytes, int(cfg.Pools.ProduceBodies.Limit()/4*3))
}

// partReader reads a Produce request that may be larger than the memory budget:
//
//  1. It reserves memory for one part, and reads batches into it until the next one does not fit.
//  2. It starts and queues the part like a pipelined request of its own. The writer waits for the
//     outcome, adds it to the response and frees the memory, without any further input.
//  3. The request's own exchange comes last, and sends the response.
//
// The reader holds no part while it waits for memory, so large requests cannot deadlock. Kafka does
// not write the batches of a request atomically either, so a client that disconnects halfway must
// already expect some of them to be stored.
type partReader struct {
	frame
	x    *exchange
	api  api
	head kmsg.ProduceRequest // the fields before the topics

	part    *exchange // nil between parts
	batches kmsg.ProduceRequest
	parts   int // started so far
	entries int

	rejected, written produceResults // only the writer uses written
	failure           error          // of the first part that had to disconnect; only the writer uses it
}

func (c *conn) readProduceInParts(ctx context.Context, x *exchange, api api, size int) error {
	r := &partReader{frame: frame{c: c, left: size}, x: x, api: api}
	defer func() {
		if r.part != nil {
			c.release(r.part)
		}
	}()
	var tooLarge error
	if limit := c.s.cfg.MaxFrameBytes; size+headerBytes > limit {
		tooLarge = requestTooLarge(size+headerBytes, limit)
	}

	x.clientID, r.head.Version = r.string(), x.version
	r.flexible = r.head.IsFlexible()
	r.skipTags()
	if x.version >= 3 {
		r.head.TransactionID = nullIfEmpty(r.string())
	}
	r.head.Acks, r.head.TimeoutMillis = r.int16(), r.int32()
	for topics := r.length(4); topics > 0 && r.err == nil; topics-- {
		topic, partitions := r.string(), r.length(4)
		r.chargeEntries(ctx, 1+len(topic)/entryBytes+partitions)
		for ; partitions > 0 && r.err == nil; partitions-- {
			partition, n := r.int32(), r.length(4)
			switch limit := c.s.cfg.maxBatchBytes(); {
			case tooLarge != nil:
				r.rejectBatch(topic, partition, n, tooLarge)
			case n > limit:
				r.rejectBatch(topic, partition, n, fmt.Errorf("%w: the batch has %d bytes; at most %d fit into memory-budget", topology.ErrTooLarge, n, limit))
			default:
				r.readBatch(ctx, topic, partition, n)
			}
			r.skipTags()
		}
		r.skipTags()
	}
	if r.skip(r.left); r.err != nil {
		return r.err
	}
	r.startPart(ctx) // a complete request gets its response even if reading has stopped
	x.finish, x.pipelined = r.finish, true
	return nil
}

// chargeEntries reserves the memory of n more entries of the response.
func (r *partReader) chargeEntries(ctx context.Context, n int) {
	if r.entries += n; r.entries > maxEntries {
		r.err = cmp.Or(r.err, errTooManyEntries)
	}
	pool, lease := r.c.s.cfg.Pools.Pending, &r.x.parked
	if lease.Held() == 0 {
		*lease = pool.Lease(r.x.caller.Principal)
	}
	size := min(int64(r.entries-freeEntries)*entryBytes, pool.Limit()/2)
	if r.err != nil || lease.Grow(size) == nil {
		return
	}
	timeout := memoryWait
	if lease.Held() > 0 { // the other holders may be waiting too
		timeout = overShareTimeout
	}
	if r.startPart(ctx); r.err == nil {
		r.err = lease.Admit(r.c.reading, size, timeout)
		r.resume(nil)
	}
}

func (r *partReader) rejectBatch(topic string, partition int32, n int, err error) {
	r.skip(n)
	p := kmsg.NewProduceResponseTopicPartition()
	p.Partition, p.BaseOffset = partition, -1
	p.ErrorCode, p.ErrorMessage = produceErrors.describe(err)
	r.rejected.add(topic, p)
}

func (r *partReader) readBatch(ctx context.Context, topic string, partition int32, n int) {
	if r.part != nil && int64(len(r.part.body.Bytes)+n) > r.part.reserved {
		r.startPart(ctx)
	}
	if r.err != nil {
		return
	}
	if r.part == nil {
		r.part = &exchange{call: call{session: r.x.session, cfg: r.x.cfg, clientID: r.x.clientID, continued: r.parts > 0}, header: r.x.header}
		r.batches = r.head
		if r.err = r.c.allocateBody(r.part, max(n, min(r.left, r.c.s.cfg.partBytes()))); r.err != nil {
			return
		}
		r.resume(&r.part.encoded)
	}
	body := r.part.body
	start := len(body.Bytes)
	body.Bytes = body.Bytes[:start+n]
	r.read(body.Bytes[start:])

	if topics := r.batches.Topics; len(topics) == 0 || topics[len(topics)-1].Topic != topic {
		r.batches.Topics = append(topics, kmsg.ProduceRequestTopic{Topic: topic})
	}
	t := &r.batches.Topics[len(r.batches.Topics)-1]
	t.Partitions = append(t.Partitions, kmsg.ProduceRequestTopicPartition{Partition: partition, Records: body.Bytes[start : start+n : start+n]})
}

// startPart hands the current part, if any, to the writer.
func (r *partReader) startPart(ctx context.Context) {
	if r.part == nil || r.err != nil {
		return
	}
	part := r.part
	finish := r.api.start(ctx, &part.call, new(r.batches))
	part.pipelined, part.finish = true, func() (kmsg.Response, error) {
		resp, err := finish()
		if resp != nil {
			r.written.merge(resp.(*kmsg.ProduceResponse))
		}
		r.failure = cmp.Or(r.failure, err) // with acks=0, the other parts are still written
		return nil, nil
	}
	r.part, r.batches = nil, kmsg.ProduceRequest{}
	r.parts++
	r.c.queue <- part
	r.err = context.Cause(r.c.reading) // no batch may overtake a part that failed to start
	r.resume(nil)
}

func (r *partReader) finish() (kmsg.Response, error) {
	rejected := len(r.rejected.Topics) > 0
	if rejected {
		r.c.s.cfg.Metrics.produced[ingest.OutcomeOf(topology.ErrTooLarge)].Inc()
	}
	switch {
	case r.failure != nil:
		return nil, r.failure
	case r.head.Acks != 0:
		r.written.merge(&r.rejected.ProduceResponse)
		mergeResults(&r.written.ProduceResponse)
		return &r.written.ProduceResponse, nil
	case rejected:
		return nil, fmt.Errorf("produce with acks=0: %w", topology.ErrTooLarge)
	}
	return nil, nil
}

// produceResults collects the results of a request's batches, and limits their error messages.
type produceResults struct {
	kmsg.ProduceResponse
	messages int
}

func (r *produceResults) add(topic string, p kmsg.ProduceResponseTopicPartition) {
	if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != topic {
		r.Topics = append(r.Topics, kmsg.ProduceResponseTopic{Topic: topic})
	}
	if r.messages >= maxProduceMessages {
		p.ErrorMessage, p.ErrorRecords = nil, nil
	} else if p.ErrorCode != 0 {
		r.messages += 1 + len(p.ErrorRecords)
	}
	t := &r.Topics[len(r.Topics)-1]
	t.Partitions = append(t.Partitions, p)
}

func (r *produceResults) merge(resp *kmsg.ProduceResponse) {
	r.ThrottleMillis = max(r.ThrottleMillis, resp.ThrottleMillis)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			r.add(t.Topic, p)
		}
	}
}
