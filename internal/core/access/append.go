package access

import (
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type appender struct {
	g    *Guard
	next core.Appender
}

func (a appender) Append(ctx context.Context, c core.Caller, r *core.AppendRequest) (res core.AppendResult, err error) {
	cost := appendCost{bytes: chargedBytes(r.BodyBytes, r.Records)}
	cost.isExempt = r.Rejection != nil // it writes nothing, and may follow a call that has used up the quota
	err = a.guard(ctx, c, &r.AppendTarget, cost, func() error {
		res, err = a.next.Append(ctx, c, r)
		return err
	})
	return res, err
}

func (a appender) AppendEncoded(ctx context.Context, c core.Caller, r *core.EncodedRequest) (res core.AppendResult, err error) {
	cost := appendCost{bytes: max(int(r.BodyBytes), len(r.Batches))}
	err = a.guard(ctx, c, &r.AppendTarget, cost, func() error {
		res, err = a.next.AppendEncoded(ctx, c, r)
		return err
	})
	return res, err
}

func (a appender) AppendPipelined(ctx context.Context, c core.Caller, r *core.PipelinedRequest) error {
	cost := appendCost{bytes: chargedBytes(r.BodyBytes, r.Records)}
	if r.Stream != nil { // waiting slows its connection down
		cost.patience = r.Stream.MemoryWait
	}
	return a.guard(ctx, c, &r.AppendTarget, cost, func() error { return a.next.AppendPipelined(ctx, c, r) })
}

// appendCost is what an append takes from the produce quota.
type appendCost struct {
	bytes    int
	patience time.Duration // how long it waits for the quota
	isExempt bool          // it takes nothing, and creates no topic
}

// guard calls write if c may write to the target and is within its quota. The topic must exist during
// that call, unless c may create it.
func (a appender) guard(ctx context.Context, c core.Caller, target *core.AppendTarget, cost appendCost, write func() error) error {
	gr, err := a.g.grantsOf(c)
	if err != nil {
		return err
	}
	ops := gr.on(core.ResourceTopic, target.Topic)
	if !ops.has(core.OpWrite) {
		return a.g.deny(c, core.OpWrite, core.ResourceTopic, target.Topic)
	}
	if cost.isExempt {
		return write()
	}
	if err := a.admit(ctx, c, gr.quota.ProduceBytesPerSecond, cost.bytes, cost.patience); err != nil {
		return err
	}
	if ops.has(core.OpCreate) || !a.g.cfg.AutoCreate || target.MustExist || target.TopicID != uuid.Nil {
		return write()
	}
	target.MustExist = true
	err = write()
	target.MustExist = false // transports reuse requests
	if errors.Is(err, topology.ErrUnknownTopic) && !errors.Is(err, topology.ErrOutcomeUnknown) {
		return a.g.deny(c, core.OpCreate, core.ResourceTopic, target.Topic)
	}
	return err
}

func (a appender) AppendWrites(ctx context.Context, c core.Caller, r core.WritesRequest) []core.WriteResult {
	total := len(r.Writes)
	topic := r.Writes[0].Topic
	gr, err := a.g.grantsOf(c)
	if err != nil {
		return core.FailWrites(nil, total, err)
	}
	ops := gr.on(core.ResourceTopic, topic)
	if !ops.has(core.OpWrite) {
		return core.FailWrites(nil, total, a.g.deny(c, core.OpWrite, core.ResourceTopic, topic))
	}
	deniesCreation := a.g.cfg.AutoCreate && !ops.has(core.OpCreate)

	// The quota admits a prefix of the writes, so that none overtakes a throttled one.
	var throttled error
	for i, w := range r.Writes {
		if w.Topic != topic {
			return core.FailWrites(nil, total, core.Invalid("request: all writes must have the same topic"))
		}
		w.MustExist = w.MustExist || deniesCreation
		throttled = a.admit(ctx, c, gr.quota.ProduceBytesPerSecond, chargedBytes(w.BodyBytes, w.Records), 0)
		if throttled != nil {
			r.Writes = r.Writes[:i]
			break
		}
	}
	if len(r.Writes) == 0 {
		return core.FailWrites(nil, total, throttled)
	}
	results := a.next.AppendWrites(ctx, c, r)
	for i, result := range results {
		isMissing := errors.Is(result.Err, topology.ErrUnknownTopic) && !errors.Is(result.Err, topology.ErrOutcomeUnknown)
		if deniesCreation && isMissing {
			results[i].Err = a.g.deny(c, core.OpCreate, core.ResourceTopic, topic)
		}
	}
	return core.FailWrites(results, total, throttled)
}

// chargedBytes returns the size of a request's input. Decoded records are measured here, because they
// have no encoded size.
func chargedBytes(bodyBytes int64, source core.RecordSource) int {
	size := int(bodyBytes)
	if records, ok := source.(core.Records); ok && size == 0 {
		for i := range records {
			size += records[i].Bytes()
		}
	}
	return size
}

// admit charges size bytes to the produce quota, and waits up to patience for it.
func (a appender) admit(ctx context.Context, c core.Caller, perSecond int64, size int, patience time.Duration) error {
	for waited := time.Duration(0); ; {
		delay := a.g.produced.admit(c, perSecond, size)
		if delay == 0 {
			return nil
		}
		if waited += delay; waited > patience || !wait.Sleep(ctx, delay) {
			return a.g.produced.throttled(delay)
		}
	}
}

// maxQuotaWait bounds how long the produce quota delays AppendBatches.
const maxQuotaWait = 30 * time.Second

// AppendBatches throttles as Kafka does. The request that exceeds the quota succeeds and reports a
// delay, and the next request waits for it.
func (a appender) AppendBatches(ctx context.Context, c core.Caller, r *core.BatchesRequest) (core.PendingBatches, error) {
	gr, err := a.g.grantsOf(c)
	if err != nil {
		return nil, err
	}
	var denied, deniedID error
	if r.TransactionalID != "" {
		_, deniedID = a.g.requireID(c, core.OpWrite, r.TransactionalID)
	}
	size := 0
	for i := range r.Batches {
		b := &r.Batches[i]
		if i == 0 || b.Topic != r.Batches[i-1].Topic {
			denied = deniedID
			if denied == nil && !gr.on(core.ResourceTopic, b.Topic).has(core.OpWrite) {
				denied = a.g.deny(c, core.OpWrite, core.ResourceTopic, b.Topic)
			}
		}
		if denied != nil {
			b.Err = denied
		}
		size += len(b.Bytes)
	}
	if perSecond := gr.quota.ProduceBytesPerSecond; r.Continued && perSecond > 0 {
		a.g.produced.charge(c, perSecond, size)
	} else if err := a.admit(ctx, c, perSecond, size, maxQuotaWait); err != nil {
		return nil, err
	}
	r.Throttle = a.g.produced.admit(c, gr.quota.ProduceBytesPerSecond, 0)
	return a.next.AppendBatches(ctx, c, r)
}

// ActiveProducers needs the read permission, as in Kafka.
func (a appender) ActiveProducers(ctx context.Context, c core.Caller, topic string, p topology.Partition) ([]core.ActiveProducer, error) {
	if err := a.g.Authorize(c, core.OpRead, core.ResourceTopic, topic); err != nil {
		return nil, err
	}
	return a.next.ActiveProducers(ctx, c, topic, p)
}
