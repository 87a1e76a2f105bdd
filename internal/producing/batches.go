package producing

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Stored batches: a client that knows the partition makes the chunks itself, and they are stored as they came. Each is
// checked once, where it comes in; from there it goes into a round of the leader like a chunk that another broker
// forwarded, and the table of producers tells whether it was there before.

const (
	maxBatches = maxLogChunks // of a request: all of them are known again should its answer be lost
	noProducer = -1           // the producer id of a batch that is not known again
)

// ErrStaleSequence means that a batch of a producer comes before one that is stored, and is not known to be stored
// itself. HTTP 409.
var ErrStaleSequence = fmt.Errorf("%w: the sequence number is older than the producer's deduplication window", topology.ErrConflict)

// ErrSequenceGap means that batches of the producer are missing before the first of a request. HTTP 503.
var ErrSequenceGap = fmt.Errorf("%w: earlier batches are missing", topology.ErrUnavailable)

// Reasons of refusals, of the header Skein-Reason.
const (
	reasonStale = "stale-sequence"
	reasonGap   = "sequence-gap"
)

// batch is one of a request, and what became of it.
type batch struct {
	head     recordbatch.Header
	from, to int   // where it lies in the body
	bytes    int64 // keys, values and headers of its records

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
	switch {
	case req.partition == anyPartition:
		return invalid("query: %s requires the partition parameter", typeBatches)
	case req.key != nil || req.timestamp != untimed || len(req.headers) > 0:
		return invalid("request: %s carries the key, timestamp and headers in each record; partitionKey, timestamp and Skein-Header are not allowed", typeBatches)
	}
	d := inspectors.Get().(*recordbatch.Decoder)
	defer func() {
		if d.Held() <= 2*keepBytes {
			inspectors.Put(d)
		}
	}()
	limits := recordbatch.Limits{Unpacked: int(min(p.cfg.MaxRequestBytes, recordbatch.MaxUncompressed)), Record: limit,
		Headers: maxRecordHeaders, HeaderName: maxHeaderNameBytes,
		Reserve: func(n int) error { return req.reserve(ctx, int64(n)) }}
	defer req.release()
	for at := 0; at < len(req.body); {
		n := len(req.batches)
		if n == maxBatches {
			return invalid("body: more than %d batches", maxBatches)
		}
		h, size, err := d.Inspect(req.body[at:], limits)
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
			return invalid("batch %d of the body: truncated at byte %d of %d", n, len(req.body)-at, len(req.body))
		case err != nil:
			return invalid("batch %d of the body: %w", n, err)
		}
		req.batches = append(req.batches, batch{head: h, from: at, to: at + h.Size(), bytes: size})
		at += h.Size()
	}
	return nil
}

// checkProducer refuses a batch whose producer is no client's, or another one than that of the first batch.
func checkProducer(h recordbatch.Header, req *request) error {
	switch {
	case h.ProducerID == noProducer:
	case h.ProducerID < 1 || h.ProducerID > maxProducerID:
		return fmt.Errorf("producer id %d: must be -1 (none) or 1 to %d", h.ProducerID, int64(maxProducerID))
	case req.idempotencyKey != "":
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
	if h.BaseTimestamp >= 0 && max(h.BaseTimestamp, h.MaxTimestamp) <= maxTimestamp {
		return nil
	}
	return fmt.Errorf("base timestamp %d and highest timestamp %d: must be 0 to %d", h.BaseTimestamp, h.MaxTimestamp, int64(maxTimestamp))
}

// storeBatches has the batches of req stored by the leader of their partition, whoever that is in the end: until the time
// of req is over.
func (p *Producer) storeBatches(ctx context.Context, req *request) error {
	co := p.cfg.Coalescer
	at := placeIn(&req.topic, topology.Partition(req.partition))
	body := req.owner
	if body == nil {
		body = newBody(int64(len(req.body)))
		body.b = append(body.b[:0], req.body...)
	} else {
		body.refs.Add(1)
	}
	defer body.drop()
	if req.idempotencyKey != "" {
		signByKey(req, body.b)
	}
	first := true
	for wait := firstPause; ; {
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
		pause(changed, min(wait, left))
		limit := maxPause
		if !route.Here && (errors.Is(err, ErrSequenceGap) || errors.Is(err, topology.ErrBusy)) {
			limit = farPause
		}
		wait = min(2*wait, limit)
	}
}

// farPause is the longest one before batches, which may be many bytes, are sent to a leader again that could have taken them.
const farPause = time.Second

// signByKey has the batches of a request with an Idempotency-Key known again by it.
func signByKey(req *request, body []byte) {
	key := digestKey(req.idempotencyKey)
	id := producerOfKey | int64(binary.BigEndian.Uint64(key[:]))&maxProducerID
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
func (p *Producer) tryBatches(ctx context.Context, req *request, body *buffer, at *place, route Route, first bool) error {
	left := make([]*batch, 0, len(req.batches))
	chunks := make([]*chunk, 0, len(req.batches))
	size := int64(0)
	for i := range req.batches {
		b := &req.batches[i]
		if b.stored {
			continue
		}
		signed := b.head.ProducerID != noProducer
		var sealed *buffer
		if first || !route.Here {
			sealed = body.piece(b.from, b.to)
		} else { // an earlier attempt may still be reading, and the log writes the offset into what it is given
			sealed = newBuffer()
			sealed.b = append(sealed.b[:0], body.b[b.from:b.to]...)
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
	if req.held < size {
		if err := co.budget.reserve(size - req.held); err != nil {
			for _, ch := range chunks {
				ch.sealed.drop()
			}
			return nil, err
		}
		req.held = size
	}
	req.held -= size
	co.enter(chunks)
	if err := p.idem.waits.await(ctx, in.here, p.cfg.AnswerTimeout); err != nil {
		return nil, err
	}
	return in.results, nil
}

// sendBatches sends chunks to the leader in one frame, and waits for its answer.
func (c *Coalescer) sendBatches(req *request, chunks []*chunk, route Route) ([]chunkResult, error) {
	to := route.Generation.Leader
	release := func() {
		for _, ch := range chunks {
			ch.sealed.drop()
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
	case b.code == codeStale && ofKey(h.ProducerID):
		return ErrKeyReused // of what the key stands for, another part is known
	case b.code == codeStale:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", ErrStaleSequence, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	case b.code == codeGap:
		return fmt.Errorf("%w: producer %d, epoch %d, sequence %d", ErrSequenceGap, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
	errs := answerErrors{to: leader}
	return errs.of(b.code)
}

// batchesFailed is the outcome of a request of which err is the last that was heard.
func (r *request) batchesFailed(err error) error {
	if isUnknown(err) || errors.Is(err, ErrStaleSequence) || errors.Is(err, ErrKeyReused) {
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

// appendBatchReceipts appends the receipts of all batches as JSON.
func (r *request) appendBatchReceipts(b []byte) []byte {
	b = append(b, '[')
	for i := range r.batches {
		at := &r.batches[i]
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, `{"topic":"`...)
		b = append(b, r.topic.Name...) // of letters that need no escape
		b = append(b, `","partition":`...)
		b = strconv.AppendInt(b, int64(r.partition), 10)
		b = append(b, `,"offset":`...)
		b = strconv.AppendInt(b, int64(at.base), 10)
		b = append(b, `,"records":`...)
		b = strconv.AppendInt(b, int64(at.head.Records), 10)
		b = append(b, `,"generation":`...)
		b = strconv.AppendUint(b, uint64(at.version), 10)
		b = append(b, `,"duplicate":`...)
		b = strconv.AppendBool(b, at.code == codeDuplicate)
		b = append(b, '}')
	}
	return append(b, ']', '\n')
}

// nameLeader says in an answer who leads the partition that req names.
func (p *Producer) nameLeader(h http.Header, req *request) {
	if leader, ok := p.leaderOf(req); ok {
		h[headerLeader] = []string{strconv.Itoa(int(leader))}
	}
}

// leaderOf is who leads the partition that a request names, as far as it is known here.
func (p *Producer) leaderOf(req *request) (topology.Ordinal, bool) {
	if req.partition == anyPartition || int(req.partition) >= req.topic.Partitions {
		return 0, false
	}
	route, ok := p.cfg.Coalescer.cfg.Router.Route(req.topic.PartitionToken(topology.Partition(req.partition)))
	return route.Generation.Leader, ok && !route.Sealed
}
