package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

const (
	// queueTimeout bounds the topic lookups, memory waits and decompression of one AppendBatches.
	queueTimeout = 15 * time.Second
	// producerStateWait is how long a request waits for a log's producer state to load. A rejection
	// would cost the client a backoff and a metadata refresh on its first write to every new leader.
	producerStateWait = time.Second
	// slowExpansion is how much a request must have decompressed for a timeout to be its own fault,
	// which a retry would repeat.
	slowExpansion = 1 << 30
	// A request lists freeRecordErrors invalid records, and one more for each recordErrorBytes of its
	// batches. Thousands of records compress into a few bytes, and the list is charged to no budget.
	freeRecordErrors = 256
	recordErrorBytes = 256
	maxRecordErrors  = 10_000 // that the size of one batch allows
)

// batchesCall is the state of one AppendBatches call. The broker never forwards or retries its
// batches, since that could reorder them with those of the client's next request.
type batchesCall struct {
	p        *Producer
	caller   core.Caller
	req      *core.BatchesRequest
	deadline time.Time
	lookup   core.PartitionLookup

	queued  []*batch // batch.index is the position in req.Batches
	bytes   int64    // encoded size of queued
	results inbound

	transactional []*batch         // of queued
	producer      core.TxnProducer // of those

	mirrored  bool // some batch is for a topic that a link mirrors, or that has producer scopes
	forwarded []forwardedBatch

	expanded     int64 // bytes decompressed so far
	recordErrors int   // listed so far, less those that the size of the batches allows
}

// AppendBatches implements core.Appender.
func (p *Producer) AppendBatches(ctx context.Context, caller core.Caller, req *core.BatchesRequest) (core.PendingBatches, error) {
	if p.closing.Load() {
		return nil, topology.ErrShuttingDown
	}
	c := &batchesCall{p: p, caller: caller, req: req, deadline: time.Now().Add(queueTimeout), queued: make([]*batch, 0, len(req.Batches))}
	if err := c.validate(ctx); err != nil {
		releaseSealed(c.queued)
		return nil, err
	}
	if c.mirrored {
		c.forwardMirrored()
	}
	c.awaitProducerState(ctx)
	c.joinTransaction(ctx)
	c.results = inbound{here: make(chan struct{}), isInBudget: true, results: make([]batchResult, len(req.Batches)), left: len(c.queued)}
	req.Reserved -= c.bytes
	// Adjacent batches of a range join one group commit.
	slices.SortStableFunc(c.queued, func(a, b *batch) int { return cmp.Compare(a.dest.start, b.dest.start) })
	p.cfg.Coalescer.putSealed(c.queued)
	return c, nil
}

// validate adds each batch to c.queued or sets its error. A lack of memory fails the whole request.
func (c *batchesCall) validate(ctx context.Context) error {
	co := c.p.cfg.Coalescer
	d := inspectors.Get().(*recordbatch.Decoder)
	defer freeInspector(d)
	scratch := recordList{workspace: &co.workspace}
	defer scratch.release()
	reserve := func(n int) error { return c.reserve(ctx, &scratch, int64(n)) }
	var name string
	var topic topology.Topic
	var topicErr error
	for i := range c.req.Batches {
		b := &c.req.Batches[i]
		if b.Err != nil {
			continue
		}
		if b.Topic != name || name == "" {
			name = b.Topic
			topic, topicErr = c.findTopic(ctx, name)
			c.mirrored = c.mirrored || topic.Import.Closed() || topic.Import.ProducerScopes != ""
		}
		b.Err = topicErr
		if b.Err == nil && int(b.Partition) >= topic.Partitions {
			b.Err = c.findPartition(ctx, &topic, b.Partition)
		}
		if b.Err == nil {
			b.Err = c.add(i, &topic, d, reserve)
		}
		if errors.Is(b.Err, topology.ErrBusy) {
			return b.Err
		}
		if more := c.bytes - c.req.Reserved; more > 0 { // transcoding can enlarge a batch
			if err := co.budget.Wait(ctx, more, workspaceWait); err != nil {
				return err
			}
			c.req.Reserved += more
		}
	}
	return nil
}

// reserve waits for the workspace of an n-byte buffer until the request's deadline.
func (c *batchesCall) reserve(ctx context.Context, scratch *recordList, n int64) error {
	if n > maxPooledInspector { // the buffer will be garbage, and the collector lets the heap double
		n = min(2*n, maxReservation(scratch.workspace))
	}
	for time.Until(c.deadline) > 0 {
		if err := scratch.reserve(ctx, n); err == nil || ctx.Err() != nil {
			return err
		}
	}
	if c.expanded >= slowExpansion {
		return fmt.Errorf("the request's batches take more than %s to decompress; send smaller requests: %w", queueTimeout, topology.ErrTooLarge)
	}
	return fmt.Errorf("%w: the request was not validated within %s", topology.ErrBusy, queueTimeout)
}

// findTopic returns an existing topic, and asks the other brokers if it is unknown here.
func (c *batchesCall) findTopic(ctx context.Context, name string) (topology.Topic, error) {
	t, err := lookupTopic(c.p.cfg.Topics, name)
	if err == nil && t.ID == uuid.Nil {
		ctx, cancel := context.WithDeadline(ctx, c.deadline)
		defer cancel()
		err = ensureTopic(ctx, c.p.cfg.Topics, &t, true)
	}
	return t, err
}

// findPartition updates t if it has gained partition p without this broker's knowledge.
func (c *batchesCall) findPartition(ctx context.Context, t *topology.Topic, p topology.Partition) error {
	ctx, cancel := context.WithDeadline(ctx, c.deadline)
	defer cancel()
	return c.lookup.Resolve(ctx, c.p.cfg.Topics, t, p)
}

// ledHere returns a partition that this broker leads, and the version of its generation.
func (p *Producer) ledHere(t *topology.Topic, partition topology.Partition) (destination, topology.Version, error) {
	if partition < 0 || int(partition) >= t.Partitions {
		return destination{}, 0, fmt.Errorf("%w: %s has no partition %d", topology.ErrUnknownTopic, t.Name, partition)
	}
	dest := destinationIn(t, partition)
	// A retriable condition that can come and go within a generation does not belong here:
	// dedup.Sequences must see such a rejection to give the next batches the same error.
	generation, err := p.cfg.Coalescer.ledGeneration(&dest)
	return dest, generation, err
}

// ActiveProducers implements core.Appender.
func (p *Producer) ActiveProducers(ctx context.Context, _ core.Caller, topic string, partition topology.Partition) ([]core.ActiveProducer, error) {
	t, _ := p.cfg.Topics.Lookup(topic)
	t.Name = topic // an unknown topic has no partitions
	dest, generation, err := p.ledHere(&t, partition)
	if err := cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	producers, err := p.cfg.Coalescer.sequences.Clients(ctx, dest.log, generation)
	if err != nil {
		return nil, err
	}
	return p.withTransactions(ctx, dest.log, producers)
}

// add validates batch i of the request and appends it to c.queued.
func (c *batchesCall) add(i int, t *topology.Topic, d *recordbatch.Decoder, reserve func(int) error) error {
	b := &c.req.Batches[i]
	dest, generation, err := c.p.ledHere(t, b.Partition)
	if err != nil {
		return err
	}
	spare := memory.NewBuffer()
	defer spare.Release()
	limits := c.p.kafkaLimits(t)
	c.recordErrors -= min(len(b.Bytes)/recordErrorBytes, maxRecordErrors)
	limits.Reserve, limits.RecordErrors = reserve, freeRecordErrors-c.recordErrors
	limits.Transactional = c.p.cfg.Transactions != nil
	received := c.deadline.Add(-queueTimeout)
	sample := c.p.checker.sample(t, b.Partition, received)
	if sample != nil {
		limits.CheckKey = sample.add
	}
	in, err := d.Import(spare.Bytes, b.Bytes, limits, codecOf(t))
	if err != nil {
		c.expanded += int64(d.Held())
		if invalid, ok := errors.AsType[recordbatch.RecordErrors](err); ok {
			c.recordErrors += len(invalid)
			b.LogStart = c.p.logStart(dest.log)
		}
		return err
	}
	c.p.checker.report(sample, c.caller.Principal, received)
	c.expanded += in.RecordBytes
	h := &in.Header
	if h.Transactional() && t.Import.Closed() { // before the log joins the transaction (M3)
		return t.CheckOpen()
	}
	// Some clients without idempotence send producer ID 0.
	sequenced := h.ProducerID > 0
	if h.ProducerID >= 0 && h.BaseSequence < 0 || sequenced && (h.ProducerID > core.MaxProducerID || h.ProducerEpoch < 0) {
		return fmt.Errorf("%w: producer id %d, epoch %d or sequence %d is out of range", recordbatch.ErrNotAllowed, h.ProducerID, h.ProducerEpoch, h.BaseSequence)
	}
	rb := &batch{
		dest: &dest, records: int(h.Records), bytes: in.RecordBytes, sequenced: sequenced, inDoubt: sequenced,
		pipelined: true, principal: c.caller.Principal, from: &c.results, index: i, sentFor: generation,
		quorumOnly: c.req.QuorumOnly,
	}
	if h.Transactional() {
		if err := c.addTransactional(rb, h); err != nil {
			return err
		}
	}
	if in.Transcoded == nil {
		rb.sealed = c.req.Buffer.View(b.Bytes)
	} else {
		spare.Retain()
		rb.sealed, spare.Bytes = spare, in.Transcoded
	}
	if sequenced && c.caller.Principal != "" && !h.Transactional() {
		recordbatch.SetProducer(rb.sealed.Bytes, dedup.ScopeProducerID(c.caller.Principal, h.ProducerID), h.ProducerEpoch, h.BaseSequence)
	}
	c.queued = append(c.queued, rb)
	c.bytes += int64(len(rb.sealed.Bytes))
	return nil
}

// awaitProducerState loads the producer state of the request's logs concurrently. The pipeline
// rejects the batches of a log that takes longer.
func (c *batchesCall) awaitProducerState(ctx context.Context) {
	var loads []<-chan struct{}
	for _, rb := range c.queued {
		if !rb.sequenced {
			continue
		}
		if done := c.p.cfg.Coalescer.sequences.Load(rb.dest.log, rb.sentFor); done != nil {
			loads = append(loads, done)
		}
	}
	if len(loads) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, producerStateWait)
	defer cancel()
	for _, done := range loads {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// Wait implements core.PendingBatches.
func (c *batchesCall) Wait(ctx context.Context) {
	c.awaitForwarded(ctx)
	if len(c.queued) == 0 {
		return
	}
	unfinished := c.p.waitDone(ctx, nil, c.results.here)
	for _, rb := range c.queued {
		b := &c.req.Batches[rb.index]
		switch {
		case unfinished != nil:
			b.Err = unfinished
		case rb.err == nil:
			b.Offset, b.Version, b.Duplicate = rb.base, rb.version, rb.duplicate
			b.LogStart = c.p.logStart(rb.dest.log)
			b.AppendTime = cmp.Or(rb.appendTime, core.NoTimestamp)
		case errors.Is(rb.err, dedup.ErrOldEpoch):
			b.Err = core.ErrStaleEpoch
		case errors.Is(rb.err, dedup.ErrStale):
			b.Err = core.ErrStaleSequence
		case errors.Is(rb.err, dedup.ErrGap):
			b.Err = c.confirmGap(ctx, rb.dest.start, rb.sentFor)
		case errors.Is(rb.err, dedup.ErrPending):
			b.Err = errRetryFailed(rb.err)
		default:
			b.Err = rb.err
		}
	}
}

// confirmGap returns the error for a batch that skips sequences. That error is fatal to librdkafka,
// and a deposed leader lacks the batches that its successor stored, so only a confirmed leader
// reports it (P12).
func (c *batchesCall) confirmGap(ctx context.Context, start token.Token, generation topology.Version) error {
	if confirm := c.p.cfg.Confirm; confirm != nil {
		if err := confirm(ctx, start, time.Now()); err != nil {
			return err
		}
	}
	if route, _ := c.p.cfg.Coalescer.cfg.Router.Route(start); route.Generation.Version != generation {
		return errNotHere // another broker may have led in between
	}
	return core.ErrSequenceGap
}

// logStart returns the start of a log as consumers see it (A3).
func (p *Producer) logStart(log topology.LogID) topology.Offset {
	local := p.cfg.Coalescer.cfg.Logs.Info(log).Start
	if p.cfg.LogicalStart == nil {
		return local
	}
	return p.cfg.LogicalStart(log, local)
}
