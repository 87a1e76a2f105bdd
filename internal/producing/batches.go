package producing

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/recordjson"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// Stored batches: a client that knows the partition makes the chunks itself, and they are stored as they came. Each is
// checked once, where it comes in; from there it goes into a round of the leader like a chunk that another broker
// forwarded, and the table of producers tells whether it was there before.

// noProducer is the producer ID of a batch that is not deduplicated.
const noProducer = -1

// batch is one of a request, and what became of it.
type batch struct {
	head      recordbatch.Header
	partition topology.Partition
	from, to  int   // where it lies in the body
	bytes     int64 // keys, values and headers of its records

	code    resultCode
	stored  bool // base and version are set
	doubt   bool // an attempt to write it may have succeeded
	base    topology.Offset
	version topology.Version
}

// inspectors unpack and check batches.
var inspectors = sync.Pool{New: func() any { return new(recordbatch.Decoder) }}

// parseBatches checks the body of req, batch by batch. limit is the largest record.
func (p *Producer) parseBatches(ctx context.Context, req *request, limit int) error {
	if !req.in.HasPartition {
		return core.Invalid("request: record batches require a partition")
	}
	d := inspectors.Get().(*recordbatch.Decoder)
	defer func() {
		if d.Held() <= 2*keepBytes {
			inspectors.Put(d)
		}
	}()
	limits := recordbatch.Limits{Unpacked: int(min(p.cfg.MaxRequestBytes, recordbatch.MaxUncompressed)), Record: limit,
		Headers: recordjson.MaxHeaders, HeaderName: core.MaxHeaderNameBytes,
		Reserve: func(n int) error { return req.reserve(ctx, int64(n)) }}
	defer req.release()
	for at := 0; at < len(req.in.Batches); {
		n := len(req.batches)
		if n == dedup.MaxInFlight {
			return core.Invalid("body: more than %d batches", dedup.MaxInFlight)
		}
		h, size, err := d.Inspect(req.in.Batches[at:], limits)
		if err == nil {
			err = checkProducer(h, req)
		}
		if err == nil {
			err = checkTimes(h)
		}
		switch {
		case errors.Is(err, topology.ErrTooLarge), errors.Is(err, topology.ErrBusy):
			return fmt.Errorf("batch %d of the body: %w", n, err)
		case errors.Is(err, recordbatch.ErrShort):
			return core.Invalid("batch %d of the body: truncated at byte %d of %d", n, len(req.in.Batches)-at, len(req.in.Batches))
		case err != nil:
			return core.Invalid("batch %d of the body: %w", n, err)
		}
		req.batches = append(req.batches, batch{head: h, partition: req.in.Partition, from: at, to: at + h.Size(), bytes: size})
		at += h.Size()
	}
	return nil
}

// checkProducer refuses a batch whose producer is no client's, or another one than that of the first batch.
func checkProducer(h recordbatch.Header, req *request) error {
	switch {
	case h.ProducerID == noProducer:
	case h.ProducerID < 1 || h.ProducerID > dedup.MaxClientID:
		return fmt.Errorf("producer id %d: must be -1 (none) or 1 to %d", h.ProducerID, int64(dedup.MaxClientID))
	case req.in.IdempotencyKey != "":
		return fmt.Errorf("producer id %d: must be -1 with an Idempotency-Key", h.ProducerID)
	case h.ProducerEpoch < 0 || h.BaseSequence < 0:
		return fmt.Errorf("producer epoch %d and base sequence %d: must not be negative with a producer id", h.ProducerEpoch, h.BaseSequence)
	}
	if len(req.batches) == 0 {
		return nil
	}
	if first := &req.batches[0].head; h.ProducerID != first.ProducerID || h.ProducerEpoch != first.ProducerEpoch {
		return fmt.Errorf("producer %d, epoch %d; the first batch has %d, epoch %d, and all batches of a request must match", h.ProducerID, h.ProducerEpoch, first.ProducerID, first.ProducerEpoch)
	}
	return nil
}

// checkTimes refuses a batch with times that no other form of request could have. They are data, by whatever clock: retention
// and reads by time go by when the leader appends the batch.
func checkTimes(h recordbatch.Header) error {
	if h.BaseTimestamp >= 0 && max(h.BaseTimestamp, h.MaxTimestamp) <= recordjson.MaxTimestamp {
		return nil
	}
	return fmt.Errorf("base timestamp %d and highest timestamp %d: must be 0 to %d", h.BaseTimestamp, h.MaxTimestamp, int64(recordjson.MaxTimestamp))
}

// storeBatches has the batches of req stored by the leader of their partition, whoever that is in the end: until the time
// of req is over.
func (p *Producer) storeBatches(ctx context.Context, req *request) error {
	co := p.cfg.Coalescer
	at := placeIn(&req.topic, req.in.Partition)
	body := req.in.Buffer
	if body == nil {
		body = memory.NewBody(int64(len(req.in.Batches)))
		body.Bytes = append(body.Bytes[:0], req.in.Batches...)
	} else {
		body.Retain()
	}
	defer body.Release()
	if req.in.IdempotencyKey != "" {
		signByKey(req, body.Bytes)
	}
	first := true
	for delay := firstPause; ; {
		changed := co.cfg.Router.Changed()
		route, err := co.settled(ctx, at.start, req.deadline)
		if errors.Is(err, topology.ErrNotLeader) {
			err = errNoLeader(err, int64(at.start))
		}
		again := err == nil
		if err == nil {
			err = p.tryBatches(ctx, req, body, &at, route, first)
			first = false
			if again = !isUnknown(err); err == nil {
				again, err = req.batchesLeft(route.Generation.Leader)
			}
			if err == nil {
				req.duplicate = true
				for i := range req.batches {
					req.duplicate = req.duplicate && req.batches[i].code == codeDuplicate
				}
				return nil
			}
		}
		left := time.Until(req.deadline)
		if !again || left <= 0 || ctx.Err() != nil {
			return req.batchesFailed(err)
		}
		co.metrics.retried.Inc()
		wait.For(changed, min(delay, left))
		limit := maxPause
		if !route.Here && (errors.Is(err, core.ErrSequenceGap) || errors.Is(err, topology.ErrBusy)) {
			limit = farPause
		}
		delay = min(2*delay, limit)
	}
}

// farPause is the longest one before batches, which may be many bytes, are sent to a leader again that could have taken them.
const farPause = time.Second

// signByKey has the batches of a request with an Idempotency-Key known again by it.
func signByKey(req *request, body []byte) {
	id := dedup.KeyID(req.in.IdempotencyKey)
	seq := int32(0)
	for i := range req.batches {
		b := &req.batches[i]
		recordbatch.SetProducer(body[b.from:b.to], id, 0, seq)
		b.head.ProducerID, b.head.ProducerEpoch, b.head.BaseSequence = id, 0, seq
		seq += b.head.Records
	}
}

// tryBatches has the leader store what is left, and sets what became of it. An error means that nobody was asked, or, when
// it is topology.ErrOutcomeUnknown, that the answer did not come in time.
func (p *Producer) tryBatches(ctx context.Context, req *request, body *memory.Buffer, at *place, route topology.Route, first bool) error {
	left := make([]*batch, 0, len(req.batches))
	chunks := make([]*chunk, 0, len(req.batches))
	size := int64(0)
	for i := range req.batches {
		b := &req.batches[i]
		if b.stored {
			continue
		}
		signed := b.head.ProducerID != noProducer
		var sealed *memory.Buffer
		if first || !route.Here {
			sealed = body.Slice(b.from, b.to)
		} else { // an earlier attempt may still be reading, and the log writes the offset into what it is given
			sealed = memory.NewBuffer()
			sealed.Bytes = append(sealed.Bytes[:0], body.Bytes[b.from:b.to]...)
		}
		chunks = append(chunks, &chunk{
			place: at, sealed: sealed, records: int(b.head.Records), bytes: b.bytes,
			signed: signed, doubt: signed, // the client may have sent it before, to anybody
			index: len(left), asked: route.Generation.Version,
		})
		left = append(left, b)
		size += int64(b.to - b.from)
	}
	var results []chunkResult
	var err error
	if route.Here {
		results, err = p.enterBatches(ctx, req, chunks, size)
	} else {
		results, err = p.cfg.Coalescer.sendBatches(req, chunks, route)
	}
	if err != nil {
		for _, b := range left {
			b.code = codeUnavailable
			b.doubt = b.doubt || isUnknown(err)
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
			b.doubt = true
		}
	}
	return nil
}

// enterBatches puts chunks, of size bytes, into the round that fills here, and waits for their fate.
func (p *Producer) enterBatches(ctx context.Context, req *request, chunks []*chunk, size int64) ([]chunkResult, error) {
	co := p.cfg.Coalescer
	in := &inbound{here: make(chan struct{}), results: make([]chunkResult, len(chunks)), left: len(chunks)}
	for _, ch := range chunks {
		ch.from = in
	}
	// What req holds of the budget goes over to the round; for a further attempt it is taken anew.
	if req.in.Reserved < size {
		if err := co.budget.Reserve(size - req.in.Reserved); err != nil {
			for _, ch := range chunks {
				ch.sealed.Release()
			}
			return nil, err
		}
		req.in.Reserved = size
	}
	req.in.Reserved -= size
	co.enter(chunks)
	if err := p.waitDone(ctx, req.draining, in.here); err != nil {
		return nil, err
	}
	return in.results, nil
}

// sendBatches sends chunks to the leader in one frame, and waits for its answer.
func (c *Coalescer) sendBatches(req *request, chunks []*chunk, route topology.Route) ([]chunkResult, error) {
	to := route.Generation.Leader
	release := func() {
		for _, ch := range chunks {
			ch.sealed.Release()
		}
	}
	ctx, cancel := context.WithDeadline(context.Background(), later(req.deadline, time.Now().Add(grace)))
	defer cancel()
	watched := make(chan struct{})
	watcher := time.AfterFunc(watchAfter, func() {
		defer close(watched)
		if chunks[0].signed { // the others cannot be sent again
			c.lane(chunks[0].place.start).watch(ctx, cancel, to, chunks[0].place)
		}
	})
	c.metrics.forwarded.Add(float64(len(chunks)))
	began := time.Now()
	answer, err := c.cfg.Forwarder.Forward(ctx, to, encodeForward(chunks, route.Generation.Version), release)
	cancel()
	if !watcher.Stop() {
		<-watched
	}
	c.metrics.forwarding.Observe(time.Since(began).Seconds())
	var results []chunkResult
	if err == nil {
		if results, err = decodeAnswer(answer); err == nil && len(results) != len(chunks) {
			err = fmt.Errorf("%w: %d results for %d batches", errFrame, len(results), len(chunks))
		}
	}
	if err == nil {
		return results, nil
	}
	code := codeUnknown
	if errors.Is(err, ErrNotSent) {
		code = codeNotHere
	}
	results = make([]chunkResult, len(chunks))
	for i := range results {
		results[i].code = code
	}
	return results, nil
}

// batchesLeft is without an error when all batches are stored. Else it is why the first of the others is not, and whether
// to try again.
func (r *request) batchesLeft(leader topology.Ordinal) (again bool, err error) {
	var first *batch
	for i := range r.batches {
		b := &r.batches[i]
		switch {
		case !b.stored && first == nil:
			first = b
		case b.stored && first != nil && first.head.ProducerID == noProducer:
			// What is not stored would come behind what is.
			return false, r.batchError(first, leader)
		}
	}
	if first == nil {
		return false, nil
	}
	again = first.code.retry() || first.head.ProducerID != noProducer && (first.code == codeGap || first.code == codeUnknown)
	return again, r.batchError(first, leader)
}

// batchError is why b is not stored.
func (r *request) batchError(b *batch, leader topology.Ordinal) error {
	h := &b.head
	switch {
	case b.code == codeStale && dedup.IsKeyID(h.ProducerID):
		return core.ErrKeyReused // of what the key stands for, another part is known
	case b.code == codeStale:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", core.ErrStaleSequence, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case b.code == codeGap:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", core.ErrSequenceGap, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
	errs := answerErrors{to: leader}
	return errs.of(b.code)
}

// batchesFailed is the outcome of a request of which err is the last that was heard.
func (r *request) batchesFailed(err error) error {
	if isUnknown(err) || errors.Is(err, core.ErrStaleSequence) || errors.Is(err, core.ErrKeyReused) {
		return err
	}
	written := false
	for i := range r.batches {
		b := &r.batches[i]
		if b.doubt && !b.stored {
			return fmt.Errorf("%w: a write attempt got no response, and the retry failed: %w", topology.ErrOutcomeUnknown, err)
		}
		written = written || b.stored
	}
	if written {
		return partly(err)
	}
	return err
}

// leaderOf is who leads the partition that a request names, as far as it is known here.
func (p *Producer) leaderOf(req *request) (topology.Ordinal, bool) {
	if !req.in.HasPartition || req.in.Partition < 0 || int(req.in.Partition) >= req.topic.Partitions {
		return 0, false
	}
	route, ok := p.cfg.Coalescer.cfg.Router.Route(req.topic.PartitionToken(req.in.Partition))
	return route.Generation.Leader, ok && !route.Sealed
}
