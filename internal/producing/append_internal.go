package producing

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxWriteBytes is the largest record that Write accepts. It leaves room for the encoding of a batch
// and of a frame between brokers.
const maxWriteBytes = recordbatch.MaxSize - 1<<20

// maxClientRecordBytes is the largest record of a client, whatever its topic allows. It has few
// headers, so most of its margin is for a codec that enlarges it.
const maxClientRecordBytes = recordbatch.MaxSize - 64<<10

// Write stores a record that the broker itself generates, and returns once it is on a quorum. The
// topic's record size limit does not apply. The first record written under an idempotency key wins,
// even if a repetition differs from it. The record must not be modified while the outcome is unknown.
// Errors are those of produce requests.
func (p *Producer) Write(ctx context.Context, topic, key string, record recordbatch.Record) error {
	if err := topology.CheckTopicName(topic, false); err != nil {
		return err
	}
	if err := topology.CheckName("idempotency key", key); err != nil {
		return err
	}
	if size := record.Bytes(); size > maxWriteBytes {
		return core.RecordTooLarge(size, maxWriteBytes)
	}
	req := requests.Get().(*request)
	defer req.free()
	record.Timestamp = core.NoTimestamp
	req.in = &core.AppendRequest{Topic: topic, IdempotencyKey: key, Records: core.Records{record}, SameKey: true}
	req.slack = maxWriteBytes
	if err := p.run(ctx, req); err != nil && !errors.Is(err, core.ErrKeyReused) {
		return fmt.Errorf("write to topic %q: %w", topic, err)
	}
	return nil
}

// AppendMarkers is Append for the markers that close dead letters. The topic's record size limit does
// not apply to them.
func (p *Producer) AppendMarkers(ctx context.Context, c core.Caller, in *core.AppendRequest) error {
	req := requests.Get().(*request)
	defer req.free()
	req.in = in
	req.principal = c.Principal
	req.slack = maxWriteBytes
	return p.run(ctx, req)
}

// Append writes records to an internal log in order, and returns the first offset once they are
// committed. This broker must lead the range of start: the write is never forwarded, held or
// retried in another generation. Internal logs are exempt from the memory budget and may use the
// disk reserve. Records with timestamp 0 get the append time.
//
// Nothing was written after topology.ErrNotLeader, ErrUnavailable (no open generation), ErrDiskFull
// or ErrShuttingDown. If ctx ends first, the error is topology.ErrOutcomeUnknown.
func (c *Coalescer) Append(ctx context.Context, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	return c.AppendIn(ctx, 0, log, start, records)
}

// AppendIn is like Append, but writes only in the given generation, unless that is 0.
func (c *Coalescer) AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	return c.appendInternal(ctx, generation, log, start, records, false)
}

// A BackgroundAppender appends records that no client waits for. An idle pipeline commits the first
// of several concurrent writes alone, and the others in a second group commit. Background writes
// linger instead, and so share one. Any other write ends their wait.
type BackgroundAppender struct{ c *Coalescer }

// Background returns the BackgroundAppender of c.
func (c *Coalescer) Background() BackgroundAppender { return BackgroundAppender{c} }

// AppendIn is like Coalescer.AppendIn.
func (a BackgroundAppender) AppendIn(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record) (topology.Offset, error) {
	return a.c.appendInternal(ctx, generation, log, start, records, true)
}

func (c *Coalescer) appendInternal(ctx context.Context, generation topology.Version, log topology.LogID, start token.Token, records []recordbatch.Record, background bool) (topology.Offset, error) {
	if len(records) == 0 {
		return 0, fmt.Errorf("%w append to internal log %s/%d: no records", topology.ErrInvalid, log.Topic, log.Partition)
	}
	if route, ok := c.cfg.Router.Route(start); ok && route.Sealed {
		return 0, errBetweenGenerations(&destination{start: start})
	} else if !ok || !route.Here {
		return 0, topology.ErrNotLeader
	}
	w := &write{destination: destination{log: log, start: start, internal: true, pinned: generation}, records: slices.Clone(records), requests: 1, now: c.now(), background: background}
	for i := range w.records {
		r := &w.records[i]
		w.bytes += int64(encodedBound(r))
		r.Timestamp = cmp.Or(r.Timestamp, w.now)
	}
	if err := c.put(w); err != nil {
		return 0, err
	}
	select {
	case <-w.span.done():
	case <-ctx.Done():
		return 0, fmt.Errorf("%w: append to internal log %s/%d: %w", topology.ErrOutcomeUnknown, log.Topic, log.Partition, ctx.Err())
	}
	if err := w.span.err(); err != nil {
		return 0, err
	}
	return w.span.offset(), nil
}
