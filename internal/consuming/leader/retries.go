package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// claimRetries selects the retries to deliver under cl and the offsets that normal reading skips.
// The caller holds the group's lock.
func (c *collector) claimRetries(cl *claim, now time.Time) {
	l := cl.offsets.Lookup(cl.partition)
	if l == nil {
		return
	}
	group := c.ses.Group.Name
	cl.due, cl.excluded = l.Due(group, now.UnixMilli())
	cl.due = slices.DeleteFunc(cl.due, func(r *offsets.Retry) bool {
		dead, undecided := c.dp.cfg.Settings.IsDead(offsets.GroupLog{Log: l, Group: group}, r)
		if dead || undecided || cl.IsUnsettledRetry(r.Offset) {
			return true
		}
		if c.withholds(r) {
			cl.sub.MarkReady(cl.partition)
			return true
		}
		return false
	})
}

// fillRetries appends the due retries, each as a separate delivery.
func (c *collector) fillRetries(ctx context.Context, cl *claim, t *readProgress) {
	for _, r := range cl.due {
		if c.full || ctx.Err() != nil {
			t.more = true
			return
		}
		fits, err := c.appendRetry(ctx, cl, t, r)
		switch {
		case err == nil && !fits:
			c.full = true
			t.more = true
		case errors.Is(err, fetch.ErrNoRecord):
			if l := cl.offsets.Lookup(cl.partition); l != nil && l.Retry(c.ses.Group.Name, r.Offset) == r {
				c.dp.cfg.Redelivery.DropRetry(l, c.ses.Group.Name, &cl.topic, r)
			}
		case err != nil:
			c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, r.Offset, err))
			t.failed = true
		}
	}
}

// appendRetry appends the record of r, and reports whether it fit.
func (c *collector) appendRetry(ctx context.Context, cl *claim, t *readProgress, r *offsets.Retry) (fits bool, _ error) {
	if c.records <= 0 || c.bytes <= 0 || c.isExhausted() {
		return false, nil
	}
	if e, ok := c.body.Encoder.(core.BatchEncoder); ok {
		batch, err := c.dp.cfg.Reads.Reader.BatchAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
		if err != nil || !c.reserveBatch(len(batch.Bytes)) {
			return false, err
		}
		version := batch.Header.Version
		run := core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: version, First: r.Offset, Next: r.Offset + 1, Deliveries: r.NextDelivery(), Batch: batch.Bytes,
		}
		if !e.AppendBatch(&run) {
			return false, nil
		}
		t.Retries = append(t.Retries, deliveries.ReadRetry{Retry: r, Version: version})
		c.charge(1, len(batch.Bytes))
		return true, nil
	}

	record, version, err := c.dp.cfg.Reads.Reader.RecordAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
	if err != nil {
		return false, err
	}
	one := []recordbatch.Record{*record}
	n, cost := c.fitting(cl.topic.Name, one, t)
	if n == 0 {
		return false, nil
	}
	before := c.body.Mark()
	c.body.Append(&core.RecordRun{Topic: &cl.topic, Partition: cl.partition, Version: version, Deliveries: r.NextDelivery(), Records: one})
	if c.body.Mark() == before {
		return false, fetch.ErrNoRecord // not representable in this encoding; it would retry forever
	}
	t.Retries = append(t.Retries, deliveries.ReadRetry{Retry: r, Version: version})
	c.charge(1, cost)
	return true, nil
}
