package producing

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// ProducerConfig configures a Producer. Coalescer and Topics are required.
type ProducerConfig struct {
	Coalescer       *Coalescer
	Topics          Topics
	MaxRequestBytes int64         // largest batch of a native client after decompression; default 16 MiB
	ResponseTimeout time.Duration // wait for a write before its outcome is reported as unknown; default 30s
	Idempotency     dedup.KeysConfig
	SharedKeyBytes  int64        // memory for shared keys; default 16 MiB
	Transactions    Transactions // nil: transactional batches are rejected

	// Confirm returns nil if this broker still led the range at since (P12). Every broker sets it,
	// with or without peers.
	Confirm func(ctx context.Context, start token.Token, since time.Time) error

	// ClockOffset returns how far this broker's clock is ahead of its peers'. It may be nil.
	ClockOffset func() time.Duration

	// LogicalStart returns the start of a log whose local copy begins at local (A3). It is nil if no
	// records are evicted.
	LogicalStart func(log topology.LogID, local topology.Offset) topology.Offset

	// AdmitJobs returns topology.ErrBacklogFull if a partition that this broker leads takes no more
	// records. It is required if a topic can have retainUnsettled, and called only for such a topic.
	AdmitJobs func(t topology.Topic, p topology.Partition, finishing bool) error

	// CheckSpace returns an error if a log that this broker leads takes no records because disk space is short.
	// JobRetention reports what the queues of a topic keep. Both may be nil.
	CheckSpace   func(topology.LogID) error
	JobRetention func(context.Context, *topology.Topic) (core.TopicRetention, error)

	// PurgedEnd returns the offset below which shared keys no longer match, in a log that this broker leads.
	// It is nil if there are no queues.
	PurgedEnd func(context.Context, topology.LogID) (topology.Offset, error)

	// Mirrors is required if a topic can follow a link. It is created later than the Producer.
	Mirrors func() Mirrors

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

// Producer implements core.Appender. It resolves topics, partitions records, deduplicates requests
// and passes the writes to the Coalescer.
type Producer struct {
	cfg        ProducerConfig
	keys       *dedup.Keys
	sharedKeys *dedup.Keys
	checker    *keyChecker
	timers     sync.Pool // of *time.Timer
	closing    atomic.Bool
	fence      fence
}

// NewProducer checks cfg and fills its defaults. It starts nothing. A Coalescer has one Producer.
func NewProducer(cfg ProducerConfig) (*Producer, error) {
	if cfg.Coalescer == nil || cfg.Topics == nil {
		return nil, errors.New("producing: Coalescer and Topics are required")
	}
	cfg.MaxRequestBytes = cmp.Or(cfg.MaxRequestBytes, 16<<20)
	cfg.SharedKeyBytes = cmp.Or(cfg.SharedKeyBytes, 16<<20)
	cfg.ResponseTimeout = cmp.Or(cfg.ResponseTimeout, 30*time.Second)
	co := cfg.Coalescer
	cfg.Idempotency.Logs, cfg.Idempotency.Now, cfg.Idempotency.Registerer = co.cfg.Logs, co.cfg.Now, cfg.Registerer
	cfg.Idempotency.Shared = co.cfg.Size > 1 || co.cfg.Grows
	p := &Producer{
		cfg:  cfg,
		keys: dedup.NewKeys(cfg.Idempotency),
		sharedKeys: dedup.NewSharedKeys(dedup.SharedKeysConfig{
			Logs:        co.cfg.Logs,
			MemoryBytes: cfg.SharedKeyBytes,
			Now:         co.cfg.Now,
			Registerer:  cfg.Registerer,
		}),
		checker: newKeyChecker(co.log, cfg.Registerer),
		fence:   fence{topics: cfg.Topics, tasks: co.tasks, byID: map[uuid.UUID]*fencedTopic{}},
	}
	co.producer.Store(p)
	return p, nil
}

// sweepEvery is the interval between evictions of idempotency keys.
const sweepEvery = 30 * time.Second

// Run evicts idempotency keys until ctx ends. Later requests fail with topology.ErrShuttingDown.
func (p *Producer) Run(ctx context.Context) error {
	for wait.Sleep(ctx, sweepEvery) {
		p.keys.Sweep()
		p.sharedKeys.Sweep()
		p.fence.sweep()
	}
	p.closing.Store(true)
	return nil
}

// Append implements core.Appender.
func (p *Producer) Append(ctx context.Context, c core.Caller, in *core.AppendRequest) (core.AppendResult, error) {
	req := requests.Get().(*request)
	req.in = in
	return p.respond(ctx, c, req)
}

// AppendEncoded implements core.Appender.
func (p *Producer) AppendEncoded(ctx context.Context, c core.Caller, in *core.EncodedRequest) (core.AppendResult, error) {
	req := requests.Get().(*request)
	req.encoded = in
	req.converted.AppendOptions = in.AppendOptions
	req.in = &req.converted
	return p.respond(ctx, c, req)
}

// respond runs req and returns its result. It frees req, unless that holds the receipts.
func (p *Producer) respond(ctx context.Context, c core.Caller, req *request) (core.AppendResult, error) {
	req.principal = c.Principal
	req.draining = c.Draining
	err := p.run(ctx, req)
	err = p.explain(ctx, req, err)
	res := core.AppendResult{Duplicate: req.duplicate}
	res.Leader, res.HasLeader = p.leaderOf(req)
	if err == nil && req.in.WantReceipts {
		res.Receipts = (*receipts)(req)
	} else {
		req.free()
	}
	return res, err
}

// explain adds the cause that a leader's result cannot carry: that the topic was recreated while the
// request ran.
func (p *Producer) explain(ctx context.Context, req *request, err error) error {
	if errors.Is(err, topology.ErrUnknownTopic) && !isUnknown(err) && req.topic.ID != uuid.Nil && req.in.TopicID == uuid.Nil {
		return checkRecreated(ctx, p.cfg.Topics, &req.topic, err)
	}
	return err
}

// prepare resolves the topic and decodes the records. It creates a missing topic last, so that a
// malformed request creates none.
func (p *Producer) prepare(ctx context.Context, req *request) (err error) {
	if p.closing.Load() {
		return topology.ErrShuttingDown
	}
	if req.topic, err = lookupTopic(p.cfg.Topics, req.in.Topic); err != nil {
		return err
	}
	if err := p.checkTopicID(ctx, req); err != nil {
		return err
	}
	if err := p.holdWhileGrowing(ctx, req); err != nil {
		return err
	}
	if err := p.checkDelay(ctx, req); err != nil {
		return err
	}
	req.workspace = &p.cfg.Coalescer.workspace
	known := req.topic.ID != uuid.Nil
	limit := min(p.cfg.Topics.EffectiveMaxRecordBytes(req.topic)+req.slack, maxClientRecordBytes)
	if req.encoded != nil {
		err = p.parseBatches(ctx, req, limit)
	} else {
		err = req.decode(ctx, limit)
	}
	if err != nil {
		return err
	}
	if err := req.checkSharedKey(); err != nil {
		return err
	}
	if req.topic.ID == uuid.Nil { // a new topic counts against the principal's limits
		ctx = core.WithCaller(ctx, core.Caller{Principal: req.principal})
	}
	var unfit error // why a new topic would reject the request
	if !known && !req.in.MustExist {
		unfit = req.checkNewTopic(p.cfg.Topics.DefaultPartitions())
	}
	if err := ensureTopic(ctx, p.cfg.Topics, &req.topic, req.in.MustExist || unfit != nil); err != nil {
		if unfit != nil && errors.Is(err, topology.ErrUnknownTopic) {
			return unfit
		}
		return err
	}
	if req.topic.Config.Compacts() {
		if i := slices.IndexFunc(req.records, func(r recordbatch.Record) bool { return r.Key == nil }); i >= 0 {
			return core.Invalid("record %d: %w", i, recordbatch.ErrNullKey)
		}
	}
	if !known && len(req.batches) > 0 && req.topic.Config != (topology.TopicConfig{}) { // they were validated under the default settings
		req.batches = req.batches[:0]
		if err := p.parseBatches(ctx, req, limit); err != nil {
			return err
		}
	}
	if err := p.checkTimestamps(req); err != nil {
		return err
	}
	if err := p.checkRecordDelays(ctx, req); err != nil {
		return err
	}
	if err := req.topic.CheckOpen(); err != nil {
		return err
	}
	req.now = p.cfg.Coalescer.now()
	if highest, given := req.highestPartition(); given && int(highest) >= req.topic.Partitions {
		current, err := p.cfg.Topics.FindPartition(ctx, req.topic, highest)
		if err != nil && !errors.Is(err, topology.ErrInvalid) {
			return err
		}
		req.topic = current
	}
	return req.checkPartition()
}

// run writes the records of req and waits for the outcome. The offsets are left in req.
func (p *Producer) run(ctx context.Context, req *request) error {
	if err := p.prepare(ctx, req); err != nil {
		return err
	}
	req.deadline = newWriteDeadline(time.Now().Add(p.cfg.Coalescer.cfg.ProduceTimeout))
	if req.in.ExpectedOffset != nil {
		return p.writeConditional(ctx, req)
	}
	if req.encoded != nil {
		return p.writeBatches(ctx, req)
	}
	if req.in.IdempotencyKey != "" {
		return p.writeIdempotent(ctx, req)
	}
	req.route()
	return p.writeRejected(ctx, req, p.write(ctx, req))
}

// write writes the groups of req and waits for the outcome.
func (p *Producer) write(ctx context.Context, req *request) error {
	for i := range req.groups { // before anything is written
		if err := p.cfg.Coalescer.checkLeader(&req.groups[i]); err != nil {
			return err
		}
	}
	if req.in.IdempotencyKey == "" {
		p.queuePlain(req)
		waiter := spanWaiter{p: p}
		waiter.awaitPlain(ctx, req)
	} else if err := p.writeIdempotentGroups(ctx, req); err != nil {
		return err
	}
	return req.outcome()
}

// queuePlain queues the groups of a request without an idempotency key. If one fails, so do the rest.
func (p *Producer) queuePlain(req *request) {
	var err error
	for i := range req.groups {
		g := &req.groups[i]
		if err == nil {
			req.stamp(g, req.now)
			req.lendMemory(g, i == 0)
			g.w.now = req.now
			g.w.placedWith = placedWith(&req.topic)
			if i == 0 {
				g.w.requests = 1
			}
			err = p.cfg.Coalescer.putGroup(g, &req.topic)
		}
		g.err = err
		g.queued = err == nil
	}
	if req.groups[0].queued {
		req.in.Reserved = 0 // the group commit releases it
	}
}

// spanWaiter waits for several queued writes in turn. Once a wait has failed, it waits no more.
type spanWaiter struct {
	p      *Producer
	gaveUp error
}

// await returns the outcome of a queued write.
func (sw *spanWaiter) await(ctx context.Context, draining <-chan struct{}, s span) error {
	if s.isDone() {
		return s.err()
	}
	if sw.gaveUp == nil {
		sw.gaveUp = sw.p.waitDone(ctx, draining, s.done())
	}
	if sw.gaveUp != nil {
		return sw.gaveUp
	}
	return s.err()
}

// awaitPlain sets the outcomes of the groups that queuePlain has queued.
func (sw *spanWaiter) awaitPlain(ctx context.Context, req *request) {
	for i := range req.groups {
		if g := &req.groups[i]; g.queued {
			g.err = sw.await(ctx, req.draining, g.w.span)
		}
	}
}

// waitDone waits for done, up to ResponseTimeout. An error means that the outcome is unknown.
//
// If the caller has a draining channel, the end of ctx counts only once its listener is shutting
// down. An HTTP server also cancels ctx when a client half-closes, and that client still expects a
// response.
func (p *Producer) waitDone(ctx context.Context, draining, done <-chan struct{}) error {
	limit := p.cfg.ResponseTimeout
	timer, ok := p.timers.Get().(*time.Timer)
	if ok {
		timer.Reset(limit)
	} else {
		timer = time.NewTimer(limit)
	}
	defer func() {
		timer.Stop()
		p.timers.Put(timer)
	}()
	select {
	case <-done:
		return nil
	case <-timer.C:
		return errTimedOut(limit)
	case <-ctx.Done():
	}
	if draining == nil {
		return errCanceled(ctx.Err())
	}
	select {
	case <-done:
		return nil
	case <-timer.C:
		return errTimedOut(limit)
	case <-draining:
	}
	timer.Reset(lastWait)
	select {
	case <-done:
		return nil
	case <-timer.C:
		return errCanceled(ctx.Err())
	}
}

// lastWait is how long a canceled request still waits during shutdown.
const lastWait = time.Second
