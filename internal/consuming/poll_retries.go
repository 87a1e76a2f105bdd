package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// readRetry is a retry that was appended to a response.
type readRetry struct {
	retry   *offsets.Retry
	version topology.Version
}

func (c *collector) appendRetry(ctx context.Context, cl *claim, t *readProgress, r *offsets.Retry) error {
	if c.records <= 0 || c.bytes <= 0 || c.isExhausted() {
		c.full, t.more = true, true
		return nil
	}
	var (
		cost    int
		version topology.Version
	)
	if f, ok := c.body.Encoder.(core.BatchEncoder); ok {
		batch, err := c.dp.reader.BatchAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
		if err != nil {
			return err
		}
		cost, version = len(batch.Bytes), batch.Header.Version
		if cost > c.bytes && !c.isEmpty() || !c.work.Reserve(cost, cost+fetch.MaxRecordEnvelope) || !f.AppendBatch(&core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: version, First: r.Offset, Next: r.Offset + 1, Deliveries: r.NextDelivery(), Batch: batch.Bytes,
		}) {
			c.full, t.more = true, true
			return nil
		}
	} else {
		record, v, err := c.dp.reader.RecordAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
		if err != nil {
			return err
		}
		one := []recordbatch.Record{*record}
		n, b := c.fitting(cl.topic.Name, one, t)
		if n == 0 {
			c.full, t.more = true, true
			return nil
		}
		before := c.body.Mark()
		c.body.Append(&core.RecordRun{Topic: &cl.topic, Partition: cl.partition, Version: v, Deliveries: r.NextDelivery(), Records: one})
		if c.body.Mark() == before {
			return fetch.ErrNoRecord // not representable in this encoding; it would retry forever
		}
		cost, version = b, v
	}
	t.retries = append(t.retries, readRetry{r, version})
	t.bytes += cost
	c.bytes -= cost
	c.records--
	return nil
}

// recordRetries turns the appended retries into deliveries. The caller holds group.mu and has
// validated the claim.
func (c *collector) recordRetries(cl *claim, t *readProgress) {
	cur := cl.cursor
	for _, a := range t.retries {
		if cur.retries == nil {
			cur.retries = map[topology.Offset]*offsets.Retry{}
		}
		cur.retries[a.retry.Offset] = a.retry
		c.response.deliveries = append(c.response.deliveries, delivery{
			sub: cl.sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, epoch: cl.epoch,
			to: a.retry.Offset + 1, version: a.version, retry: a.retry,
		})
	}
	cl.sub.moveTo(cl.partition, cur, cur.next)
}
