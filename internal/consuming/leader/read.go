package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// readProgress tracks the read of one claim.
type readProgress struct {
	deliveries.Read
	bytes   int
	size    core.Mark          // end of the body before this read
	removed data.OffsetRange   // unread records that retention has deleted; may be empty
	damaged []data.OffsetRange // records that no replica can read
	failed  bool               // there may be more, but it cannot be read
	more    bool               // more retries are due

	many bool // more than one record batch is allowed
	turn turn
}

func (t *readProgress) isTurnOver() bool { return t.turn.isOver(t.Records, t.bytes) }

// read fills the body from one partition.
func (c *collector) read(ctx context.Context, cl *claim) {
	log := cl.topic.Log(cl.partition)
	waiting := c.dp.cfg.Reads.Reader.End(ctx, log, cl.From) - cl.From
	t := &c.progress
	*t = readProgress{size: c.body.Mark(), many: allowsManyBatches(c.batching, waiting), turn: unlimitedTurn}
	t.Next = cl.From
	t.Excluded = cl.excluded
	c.fillRetries(ctx, cl, t)
	if t.many && c.probe == nil {
		t.turn = c.nextTurn(cl, waiting)
	}
	var err error
	if !c.full {
		err = c.fill(ctx, cl, log, t)
	}
	if err != nil {
		c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, t.Next, err))
		t.failed = true
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0 || c.isExhausted()
	c.recordDelivery(cl, t, c.dp.cfg.Reads.Reader.End(ctx, log, t.Next))
}

// MaxSkips bounds the reads of one claim that find nothing to deliver, so that a poll ends.
const MaxSkips = 64

// maxCompactedSkips is that bound for compacted and imported topics, where long runs of empty batches
// are normal.
const maxCompactedSkips = 4096

func (c *collector) fill(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) error {
	for n := range maxCompactedSkips {
		if n >= MaxSkips && (t.Records > 0 || !cl.topic.MaySkipOffsets()) {
			return nil
		}
		if t.Next == c.dp.cfg.Logs.Info(log).HighWatermark {
			return nil
		}
		if len(cl.topic.Boundaries()) > 0 { // this only saves a read; readLog enforces the limit
			_, err := c.keyOrderLimit(ctx, log, t)
			if err != nil || t.Waits {
				return err
			}
		}
		if more, err := c.readOnce(ctx, cl, log, t); !more || err != nil {
			return err
		}
	}
	return nil
}

// readOnce performs one read and reports whether to continue with this partition.
func (c *collector) readOnce(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) (more bool, _ error) {
	// The pooled buffers stay pinned during the wait for a slot.
	if c.work.CatchUp && !c.work.Reserve(0, max(fetch.ReadBytes, c.bytes)) {
		return false, fetch.ErrNoMemory
	}
	if err := c.slot.Acquire(ctx, c.work.CatchUp || c.body.Mark().Bytes >= fetch.CatchUpBytes); err != nil {
		return false, err
	}
	defer c.slot.Release()
	r, err := c.readLog(ctx, cl, log, t)
	if out, ok := errors.AsType[*topology.OutOfRange](err); ok {
		c.reset(ctx, cl, t, out)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	if r.Remote || r.Archived {
		t.turn = unlimitedTurn // the rest would be expensive to read again
	}
	for i := range r.Batches {
		c.scanned += r.Batches[i].Header.Size()
	}
	before := t.Next
	t.damaged = append(t.damaged, r.Damaged...)
	whole := c.appendBatches(r.Batches)
	if whole {
		t.Next = max(t.Next, r.Next)
	} else if r.Remote {
		c.dp.cfg.Reads.Reader.KeepRemote(log, t.Next, r.Batches)
	}
	if n := len(r.Batches); n > 0 {
		last := &r.Batches[n-1].Header
		c.average = last.Size() / max(1, int(last.Records))
		if len(c.body.Files) > 0 && c.bytes < last.Size() && !t.isTurnOver() {
			c.full = true // the next batch is probably as large, and would be read in vain
		}
		if c.oversize && len(c.body.Bytes) >= c.dp.cfg.Reads.Limits.MaxBytes {
			c.full = true // copied batches keep the usual limit, so that the buffer can be pooled
		}
	}
	wantsMore := t.Records == 0 || t.many
	hasSpace := !c.full && !t.isTurnOver()
	return whole && wantsMore && hasSpace && t.Next != before, nil
}

// readLog returns the next batches of a claim, up to the limit of key order. It checks that after the
// read, because the topic can grow at any time.
func (c *collector) readLog(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) (fetch.Result, error) {
	if c.work.CatchUp && t.many {
		if r, ok := c.dp.cfg.Reads.Reader.Locate(c.body, log, t.Next, c.records, c.turnBytes(t)); ok {
			limit, err := c.keyOrderLimit(ctx, log, t)
			if err != nil || r.Next <= limit {
				return r, err
			}
		}
	}
	r, err := c.dp.cfg.Reads.Reader.Read(ctx, c.work, &cl.topic, cl.partition, t.Next, c.readBytes(t), &c.slot)
	if err != nil {
		return r, err
	}
	limit, err := c.keyOrderLimit(ctx, log, t)
	cutAt(&r, t.Next, limit)
	return r, err
}

// keyOrderLimit returns the first offset of a claim that the group must not get yet. It covers the
// records that were read before the call.
func (c *collector) keyOrderLimit(ctx context.Context, log topology.LogID, t *readProgress) (topology.Offset, error) {
	limit, err := c.dp.cfg.KeyOrder.Limit(ctx, keyorder.Reader{Name: c.ses.Group.Name}, log, t.Next)
	t.Waits = err == nil && limit <= t.Next
	return limit, err
}

// cutAt drops the part of a read from limit on. No batch with records spans a boundary.
func cutAt(r *fetch.Result, from, limit topology.Offset) {
	if r.Next <= limit {
		return
	}
	r.Next = max(from, limit)
	isBeyond := func(b data.Batch) bool { return limit <= from || b.Header.BaseOffset >= limit }
	if i := slices.IndexFunc(r.Batches, isBeyond); i >= 0 {
		r.Batches = r.Batches[:i]
	}
	var damaged []data.OffsetRange
	for _, d := range r.Damaged {
		if d.From < r.Next {
			damaged = append(damaged, data.OffsetRange{From: d.From, To: min(d.To, r.Next)})
		}
	}
	r.Damaged = damaged
}

// readBytes estimates the read size that fills the rest of the turn.
func (c *collector) readBytes(t *readProgress) int {
	if !t.many {
		return 1 // exactly one batch
	}
	limit := min(max(c.turnBytes(t), 1), fetch.ReadBytes)
	records := min(c.records, max(t.turn.records, t.turn.minRecords)-t.Records)
	if guess := max(c.average, defaultRecordSize); records < limit/guess {
		limit = records * guess
	}
	return limit
}

// turnBytes estimates how many more bytes a partition may add to the response.
func (c *collector) turnBytes(t *readProgress) int {
	owedRecords := min(c.records, t.turn.minRecords-t.Records)
	return min(c.bytes, max(t.turn.bytes-t.bytes, owedRecords*c.average, 1))
}

// defaultRecordSize is the minimum record size that readBytes assumes.
const defaultRecordSize = 1 << 10

// reset handles an out-of-range offset (P9). After retention, reading resumes at the log start
// regardless of the policy, so that no retained record is skipped.
func (c *collector) reset(ctx context.Context, cl *claim, t *readProgress, out *topology.OutOfRange) {
	to := out.Start
	if cl.HasStored && t.Next > out.Start {
		to = resetOffset(c.ses.Policy, out.Start, c.dp.cfg.Reads.Reader.End(ctx, cl.topic.Log(cl.partition), out.Start))
	}
	c.dp.cfg.Logger.Warn().Str("group", c.ses.Group.Name).Str("topic", cl.topic.Name).Int32("partition", int32(cl.partition)).
		Int64("position", int64(t.Next)).Int64("offset", int64(to)).Int64("start", int64(out.Start)).Int64("end", int64(out.End)).
		Msg("committed offset is out of range; resetting it")
	c.dp.metrics.resets.Inc()
	if t.Next < out.Start { // an omitted offset stands for 0
		t.removed = data.OffsetRange{From: t.Next, To: out.Start}
	}
	t.Next = to
	if t.Records == 0 {
		t.Base = to
		t.WasReset = true
	}
}

// BacklogThreshold is the lag in records above which a poll returns several batches per partition.
// Published clients expect one batch at low volume, but at that rate would never catch up on a log
// of small batches.
const BacklogThreshold = 256

func allowsManyBatches(c core.Batching, waiting topology.Offset) bool {
	if c == core.BatchesAuto {
		return waiting > BacklogThreshold
	}
	return c == core.BatchesAll
}

// resetOffset returns where to resume from an offset past the end of the log (P9): at the end if
// the policy is explicitly latest, otherwise at the start.
func resetOffset(p core.ResetPolicy, start, end topology.Offset) topology.Offset {
	if p == core.ResetLatest {
		return end
	}
	return start
}
