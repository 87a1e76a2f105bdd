package producing

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// A client that knows the partition may encode record batches itself. The receiving broker
// validates each batch once. It then joins the leader's group commit like a forwarded batch, is
// deduplicated by producer sequence, and is stored without re-encoding.

// noProducer is the producer ID of a batch that is not deduplicated.
const noProducer = -1

// clientBatch is one encoded batch of a request, and its outcome.
type clientBatch struct {
	head      recordbatch.Header
	partition topology.Partition
	from, to  int          // byte range in the body
	bytes     int64        // keys, values and headers of its records
	dest      *destination // shared by the batches of a partition

	leader topology.Ordinal // set by storePartitions
	err    error            // set by storePartitions

	sentFor topology.Version // the generation that the current attempt addresses
	code    resultCode
	stored  bool // base and version are set
	inDoubt bool // a write attempt may have succeeded
	base    topology.Offset
	version topology.Version
}

// inspectors decompress and validate batches.
var inspectors = sync.Pool{New: func() any { return new(recordbatch.Decoder) }}

// maxPooledInspector is well above the 1 MB batches that Kafka clients send.
const maxPooledInspector = 2 << 20

// freeInspector pools d, unless its buffer is large.
func freeInspector(d *recordbatch.Decoder) {
	if d.Held() <= maxPooledInspector {
		inspectors.Put(d)
	}
}

// maxUnpacked returns the limit on a batch's decompressed records.
func (p *Producer) maxUnpacked() int {
	return int(min(p.cfg.MaxRequestBytes, recordbatch.MaxUncompressed))
}

// parseBatches validates each batch of req. limit is the largest record.
func (p *Producer) parseBatches(ctx context.Context, req *request, limit int) error {
	if len(req.encoded.Batches) == 0 {
		return core.Invalid("body: no records")
	}
	partitions := req.encoded.BatchPartitions
	if len(partitions) > 0 {
		if err := req.checkBatchPartitions(); err != nil {
			return err
		}
	} else if !req.in.HasPartition {
		return core.Invalid("request: record batches require a partition")
	}
	d := inspectors.Get().(*recordbatch.Decoder)
	defer freeInspector(d)
	limits := recordbatch.Limits{Unpacked: p.maxUnpacked(), Record: limit, Keyed: req.topic.Config.Compacts(),
		UnpackedSource: "max-request-bytes, and at most 64 MiB", RecordSource: "maxRecordBytes",
		Headers: recordjson.MaxHeaders, HeaderName: core.MaxHeaderNameBytes,
		Reserve: func(n int) error { return req.reserve(ctx, int64(n)) }}
	limits.MinTimestamp, limits.Timestamp = p.nativeTimestamps(&req.topic)
	limits.CheckHeader = func(name, value []byte) error { return p.checkEncodedHeader(ctx, req, name, value) }
	partition, first := req.in.Partition, 0 // first is the index of the partition's first batch
	defer req.release()
	for at := 0; at < len(req.encoded.Batches); {
		n := len(req.batches)
		if n < len(partitions) && partitions[n] != partition {
			partition, first = partitions[n], n
		}
		if n-first == dedup.MaxInFlight {
			return core.Invalid("body: more than %d batches for one partition", dedup.MaxInFlight)
		}
		h, size, err := d.Inspect(req.encoded.Batches[at:], limits)
		if err == nil {
			err = checkProducer(h, req.encoded, req.batches[first:])
		}
		if err == nil {
			err = checkTimes(h)
		}
		switch {
		case errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrBusy):
			return fmt.Errorf("batch %d of the body: %w", n, err)
		case errors.Is(err, recordbatch.ErrShort):
			return core.Invalid("batch %d of the body: truncated at byte %d of %d", n, len(req.encoded.Batches)-at, len(req.encoded.Batches))
		case err != nil:
			return core.Invalid("batch %d of the body: %w", n, err)
		}
		req.batches = append(req.batches, clientBatch{head: h, partition: partition, from: at, to: at + h.Size(), bytes: size})
		at += h.Size()
	}
	if len(partitions) > 0 && len(partitions) != len(req.batches) {
		return core.Invalid("batchPartitions: %d entries for %d batches", len(partitions), len(req.batches))
	}
	return nil
}

// checkProducer rejects a producer ID that is outside the client range or differs from that of the
// partition's earlier batches.
func checkProducer(h recordbatch.Header, in *core.EncodedRequest, earlier []clientBatch) error {
	switch {
	case h.ProducerID == noProducer && len(in.BatchPartitions) > 0:
		return errors.New("batchPartitions requires a producer id")
	case h.ProducerID == noProducer:
	case h.ProducerID < 1 || h.ProducerID > dedup.MaxClientID:
		return fmt.Errorf("producer id %d: must be -1 (none) or 1 to %d", h.ProducerID, int64(dedup.MaxClientID))
	case in.IdempotencyKey != "":
		return fmt.Errorf("producer id %d: must be -1 with an Idempotency-Key", h.ProducerID)
	case h.ProducerEpoch < 0 || h.BaseSequence < 0:
		return fmt.Errorf("producer epoch %d and base sequence %d: must not be negative with a producer id", h.ProducerEpoch, h.BaseSequence)
	}
	if len(earlier) == 0 {
		return nil
	}
	if first := &earlier[0].head; h.ProducerID != first.ProducerID || h.ProducerEpoch != first.ProducerEpoch {
		return fmt.Errorf("producer %d, epoch %d; the first batch has %d, epoch %d, and all batches of a partition must match", h.ProducerID, h.ProducerEpoch, first.ProducerID, first.ProducerEpoch)
	}
	return nil
}

// checkTimes applies the timestamp range of the other encodings. Timestamps are only data:
// retention and time lookups use the leader's append time.
func checkTimes(h recordbatch.Header) error {
	if h.BaseTimestamp >= 0 && max(h.BaseTimestamp, h.MaxTimestamp) <= recordjson.MaxTimestamp {
		return nil
	}
	return fmt.Errorf("base timestamp %d and highest timestamp %d: must be 0 to %d", h.BaseTimestamp, h.MaxTimestamp, int64(recordjson.MaxTimestamp))
}

// writeBatches writes a request that has encoded batches.
func (p *Producer) writeBatches(ctx context.Context, req *request) error {
	// Without the setting the count does not matter, so the write must not depend on the name's leader.
	if req.topic.Config.KeepsKeyOrder() && req.encoded.PlacedWith > req.topic.Partitions {
		current, err := p.cfg.Topics.FindPartition(ctx, req.topic, topology.Partition(req.encoded.PlacedWith-1))
		if errors.Is(err, topology.ErrInvalid) {
			return core.Invalid("batches: placed with %d partitions, but topic %s has %d", req.encoded.PlacedWith, current.Name, current.Partitions)
		}
		if err != nil {
			return err
		}
		req.topic = current
	}
	return p.storeBatches(ctx, req)
}

// storeBatches writes the batches of req through the partition's leader, and retries until the
// request's deadline.
func (p *Producer) storeBatches(ctx context.Context, req *request) error {
	co := p.cfg.Coalescer
	var at *destination
	for i := range req.batches {
		b := &req.batches[i]
		if at == nil || at.log.Partition != b.partition {
			at = new(destinationIn(&req.topic, b.partition))
		}
		b.dest = at
	}
	body := req.encoded.Buffer
	if codec := codecOf(&req.topic); codec != recordbatch.AnyCodec {
		var err error
		if body, err = p.recodeBatches(ctx, req, codec); err != nil {
			return err
		}
	} else if body == nil {
		body = memory.NewBody(int64(len(req.encoded.Batches)))
		body.Grow(len(req.encoded.Batches))
		body.Bytes = append(body.Bytes[:0], req.encoded.Batches...)
	} else {
		body.Retain()
	}
	defer body.Release()
	if req.in.IdempotencyKey != "" {
		sequenceByKey(req, body.Bytes)
	} else if req.principal != "" && req.batches[0].head.ProducerID != noProducer {
		scopeProducer(req, body.Bytes)
	}
	if len(req.encoded.BatchPartitions) > 0 {
		p.storePartitions(ctx, req, body)
		req.duplicate = req.allDuplicates()
		return nil
	}
	first := true
	deadline := req.deadline
	for delay := minRetryDelay; ; {
		changed := co.cfg.Router.Changed()
		route, err := co.awaitLeader(ctx, at.start, deadline.at)
		if errors.Is(err, topology.ErrNotLeader) {
			err = errNoLeader(err, int64(at.start))
		}
		again := err == nil
		if err == nil {
			left := make([]*clientBatch, 0, dedup.MaxInFlight)
			for i := range req.batches {
				if b := &req.batches[i]; !b.stored {
					b.sentFor = route.Generation.Version
					left = append(left, b)
				}
			}
			err = p.tryBatches(ctx, req, body, left, route, first, &deadline)
			first = false
			if again = !isUnknown(err); err == nil {
				again, err = req.batchesLeft(route.Generation.Leader)
			}
			if err == nil {
				req.duplicate = req.allDuplicates()
				return nil
			}
		}
		left := time.Until(deadline.at)
		if !again || left <= 0 || ctx.Err() != nil {
			return req.batchesFailed(err)
		}
		co.metrics.retried.Inc()
		wait.For(changed, min(delay, left))
		limit := maxRetryDelay
		if !route.Here && errors.Is(err, core.ErrSequenceGap) {
			limit = maxResendDelay
		}
		delay = min(2*delay, limit)
	}
}

func (r *request) allDuplicates() bool {
	return !slices.ContainsFunc(r.batches, func(b clientBatch) bool { return b.code != codeDuplicate })
}

// maxResendDelay caps the backoff before large batches are resent to a leader that saw a gap.
const maxResendDelay = time.Second

// sequenceByKey derives a producer ID and sequences for the batches from the idempotency key.
func sequenceByKey(req *request, body []byte) {
	id := dedup.KeyID(dedup.ScopeKey(req.principal, req.in.IdempotencyKey))
	seq := int32(0)
	for i := range req.batches {
		b := &req.batches[i]
		recordbatch.SetProducer(body[b.from:b.to], id, 0, seq)
		b.head.ProducerID, b.head.ProducerEpoch, b.head.BaseSequence = id, 0, seq
		seq += b.head.Records
	}
}

// scopeProducer gives the batches a producer ID that is specific to the principal. The parsed
// headers keep the client's ID for error messages.
func scopeProducer(req *request, body []byte) {
	for i := range req.batches {
		b := &req.batches[i]
		id := dedup.ScopeProducerID(req.principal, b.head.ProducerID)
		recordbatch.SetProducer(body[b.from:b.to], id, b.head.ProducerEpoch, b.head.BaseSequence)
	}
}

// tryBatches makes one attempt to write the batches in left and records their results. An error
// means that no attempt was made or, if it is topology.ErrOutcomeUnknown, that the attempt timed
// out.
func (p *Producer) tryBatches(ctx context.Context, req *request, body *memory.Buffer, left []*clientBatch, route topology.Route, first bool, deadline *writeDeadline) error {
	size := int64(0)
	for _, b := range left {
		size += int64(b.to - b.from)
	}
	var results []batchResult
	var err error
	if route.Here {
		// An earlier attempt may still read the bytes, and the log writes the offset into them.
		mustCopy := !first
		results, err = p.commitBatches(ctx, req, req.sealedBatches(body, left, mustCopy), size)
	} else {
		co := p.cfg.Coalescer
		send := func(until time.Time) resultCode {
			results = co.forwardBatches(req.sealedBatches(body, left, false), route, until)
			return results[0].code
		}
		frame := queuedFrame{start: left[0].dest.start, to: route.Generation.Leader, bytes: size, sender: req.in.Sender, send: send}
		err = co.forwardInTurn(ctx, frame, deadline)
	}
	if err != nil {
		for _, b := range left {
			b.code = codeUnavailable
			b.inDoubt = b.inDoubt || isUnknown(err)
		}
		return err
	}
	for i, b := range left {
		r := &results[i]
		b.code = r.code
		switch {
		case r.code <= codeDuplicate:
			b.stored, b.base, b.version = true, r.base, r.version
		case r.code == codeUnknown || r.code == codePending || r.code >= resultCodes:
			b.inDoubt = true
		}
	}
	return nil
}

// sealedBatches returns the batches in list for one attempt. They share body unless mustCopy is set.
func (r *request) sealedBatches(body *memory.Buffer, list []*clientBatch, mustCopy bool) []*batch {
	batches := make([]*batch, 0, len(list))
	for _, b := range list {
		sequenced := b.head.ProducerID != noProducer
		var sealed *memory.Buffer
		if mustCopy {
			sealed = copyOf(body.Bytes[b.from:b.to])
		} else {
			sealed = body.View(body.Bytes[b.from:b.to])
		}
		batches = append(batches, &batch{
			dest: b.dest, sealed: sealed, records: int(b.head.Records), bytes: b.bytes,
			sequenced: sequenced, inDoubt: sequenced, // the client may have sent it to any broker before
			sentFor: b.sentFor, principal: r.principal,
			placedWith: r.encoded.PlacedWith,
		})
	}
	return batches
}

// commitBatches adds batches of size bytes in total to the local group commit and waits for the
// results.
func (p *Producer) commitBatches(ctx context.Context, req *request, batches []*batch, size int64) ([]batchResult, error) {
	co := p.cfg.Coalescer
	// The request's reservation moves to the group commit. A retry reserves again.
	if req.encoded.Reserved < size {
		if err := co.budget.Reserve(size - req.encoded.Reserved); err != nil {
			releaseSealed(batches)
			return nil, err
		}
		req.encoded.Reserved = size
	}
	req.encoded.Reserved -= size
	in := co.submit(batches, &inbound{isInBudget: true})
	if err := p.waitDone(ctx, req.draining, in.here); err != nil {
		return nil, err
	}
	return in.results, nil
}

// forwardBatches sends batches to the leader in one frame and waits for the results.
func (c *Coalescer) forwardBatches(batches []*batch, route topology.Route, until time.Time) []batchResult {
	to := route.Generation.Leader
	release := func() { releaseSealed(batches) }
	results, _, err := c.roundTrip(to, route.Generation.Version, batches, until, release)
	if err == nil {
		return results
	}
	code := codeUnknown
	if errors.Is(err, ErrNotSent) {
		code = codeNotHere
	}
	return slices.Repeat([]batchResult{{code: code}}, len(batches))
}

// batchesLeft returns the error of the first batch that is not stored, if any, and whether to
// retry.
func (r *request) batchesLeft(leader topology.Ordinal) (again bool, err error) {
	var first *clientBatch
	for i := range r.batches {
		b := &r.batches[i]
		switch {
		case !b.stored && first == nil:
			first = b
		case b.stored && first != nil && first.head.ProducerID == noProducer:
			// A retry would store the batches out of order.
			return false, r.batchError(first, leader)
		}
	}
	if first == nil {
		return false, nil
	}
	deduplicates := first.head.ProducerID != noProducer
	needsSequence := first.code == codeGap || first.code == codeUnknown
	again = first.code.retry() || first.code == codePaused || (deduplicates && needsSequence)
	return again, r.batchError(first, leader)
}

// batchError returns the reason why b is not stored.
func (r *request) batchError(b *clientBatch, leader topology.Ordinal) error {
	h := &b.head
	switch {
	case b.code == codeStale && dedup.IsKeyID(h.ProducerID):
		return core.ErrKeyReused // the key already covers other batches
	case b.code == codeStale:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", core.ErrStaleSequence, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case b.code == codeGrown && r.encoded.PlacedWith > 0:
		return core.ErrPartitionsAdded
	case b.code == codeGap:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", core.ErrSequenceGap, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
	return b.code.err(leader)
}

// batchesFailed returns the outcome of a request whose last attempt failed with err.
func (r *request) batchesFailed(err error) error {
	if isUnknown(err) || errors.Is(err, core.ErrStaleSequence) || errors.Is(err, core.ErrKeyReused) || errors.Is(err, core.ErrPartitionsAdded) {
		return err
	}
	written := false
	for i := range r.batches {
		b := &r.batches[i]
		if b.inDoubt && !b.stored {
			return errRetryFailed(err)
		}
		written = written || b.stored
	}
	if written {
		return errPartial(err)
	}
	return err
}

// leaderOf returns the leader of the requested partition, if known.
func (p *Producer) leaderOf(req *request) (topology.Ordinal, bool) {
	if !req.in.HasPartition || req.in.Partition < 0 || int(req.in.Partition) >= req.topic.Partitions {
		return 0, false
	}
	route, ok := p.cfg.Coalescer.cfg.Router.Route(req.topic.PartitionToken(req.in.Partition))
	return route.Generation.Leader, ok && !route.Sealed
}
