package consuming

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// again is a retry that was read for an answer.
type again struct {
	retry   *offsets.Retry
	version topology.Version
}

// claimRetries selects the retries to deliver under cl and the offsets that normal reading skips.
// The caller holds group.mu.
func (c *collector) claimRetries(cl *claim) {
	l := cl.positions.Lookup(cl.partition)
	if l == nil {
		return
	}
	group := c.ses.group.name
	cl.due, cl.excluded = l.Due(group, c.s.cfg.Now().UnixMilli())
	cl.due = slices.DeleteFunc(cl.due, func(r *offsets.Retry) bool {
		_, out := cl.cursor.out[r.Offset]
		if dead, undecided := c.s.isDead(offsets.RetryQueue{Log: l, Group: group}, r); out || dead || undecided {
			return true
		}
		if c.withholds(r) {
			cl.feed.set(cl.partition)
			return true
		}
		return false
	})
}

// upToExcluded is how many of records, the first of which is not excluded, come before one that is.
func upToExcluded(records []recordbatch.Record, excluded []topology.Offset) int {
	if len(excluded) == 0 {
		return len(records)
	}
	n := 1
	for n < len(records) && !contains(excluded, records[n].Offset) {
		n++
	}
	return n
}

// stretch is how far an answer goes from first on that has room for so many records, and which of those up to there are not
// part of it. It ends at end at the latest.
func stretch(first, end topology.Offset, room int, excluded []topology.Offset) (next topology.Offset, out []topology.Offset) {
	next = min(end, first+topology.Offset(room))
	for out = within(excluded, first, next); next < end && int(next-first)-len(out) < room; out = within(excluded, first, next) {
		next = min(end, first+topology.Offset(room+len(out)))
	}
	return next, out
}

// fillRetries takes the retries that are due, each as a delivery of its own.
func (c *collector) fillRetries(ctx context.Context, cl *claim, t *taken) {
	for _, r := range cl.due {
		if c.full {
			t.more = true
			return
		}
		if ctx.Err() != nil {
			t.more = true
			return
		}
		err := c.takeRetry(ctx, cl, t, r)
		switch {
		case errors.Is(err, fetch.ErrNoRecord):
			if l := cl.positions.Lookup(cl.partition); l != nil && l.Retry(c.ses.group.name, r.Offset) == r {
				c.s.dropRetry(l, c.ses.group.name, &cl.topic, r)
			}
		case err != nil:
			c.unable(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, r.Offset, err))
			t.failed = true
		}
	}
}

func (c *collector) takeRetry(ctx context.Context, cl *claim, t *taken, r *offsets.Retry) error {
	if c.records <= 0 || c.bytes <= 0 {
		c.full, t.more = true, true
		return nil
	}
	var (
		cost    int
		version topology.Version
	)
	if f, ok := c.body.Encoder.(core.BatchEncoder); ok {
		chunk, err := c.s.reader.BatchAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
		if err != nil {
			return err
		}
		cost, version = len(chunk.Bytes), chunk.Header.Version
		if cost > c.bytes && !c.nothingYet() || !c.work.Reserve(cost, cost+fetch.MaxRecordEnvelope) || !f.AppendBatch(&core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: version, First: r.Offset, Next: r.Offset + 1, Deliveries: r.NextDelivery(), Batch: chunk.Bytes,
		}) {
			c.full, t.more = true, true
			return nil
		}
	} else {
		record, v, err := c.s.reader.RecordAt(ctx, &cl.topic, cl.partition, r.Offset, c.work)
		if err != nil {
			return err
		}
		one := []recordbatch.Record{*record}
		n, b := c.fitting(one, t.many)
		if n == 0 {
			c.full, t.more = true, true
			return nil
		}
		before := c.body.Mark()
		c.body.Append(&core.RecordRun{Topic: &cl.topic, Partition: cl.partition, Version: v, Deliveries: r.NextDelivery(), Records: one})
		if c.body.Mark() == before {
			return fetch.ErrNoRecord // a form that cannot show it: it would come again and again
		}
		cost, version = b, v
	}
	t.again = append(t.again, again{r, version})
	t.bytes += cost
	c.bytes -= cost
	c.records--
	return nil
}

// noteRetries makes the retries that were taken deliveries. The caller holds group.mu, and the claim holds.
func (c *collector) noteRetries(cl *claim, t *taken) {
	cur := cl.cursor
	for _, a := range t.again {
		if cur.out == nil {
			cur.out = map[topology.Offset]*offsets.Retry{}
		}
		cur.out[a.retry.Offset] = a.retry
		c.answer.deliveries = append(c.answer.deliveries, delivery{
			sub: cl.sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, turn: cl.turn,
			to: a.retry.Offset + 1, version: a.version, retry: a.retry,
		})
	}
	cl.sub.moveTo(cl.partition, cur, cur.next)
}

// finishRetry ends the retry that d, which holds, is about, unless it was refused again. The caller holds group.mu.
func (s *Service) finishRetry(ses *session, d *delivery) {
	offset := d.to - 1
	if !d.isOut() {
		return // refused since, and perhaps delivered anew
	}
	delete(d.cursor.out, offset)
	d.sub.moveTo(d.partition, d.cursor, d.cursor.next)
	l := d.sub.positions.Lookup(d.partition)
	if l == nil {
		return
	}
	if r := l.Retry(ses.group.name, offset); r != nil && !r.Done {
		s.positions.SettleRetry(l, ses.group.name, r)
	}
	ses.toWrite(l)
}

// toWrite notes that l has a change that a commit of ses is to wait for. The caller holds group.mu.
func (ses *session) toWrite(l *offsets.Log) {
	if ses.touched == nil {
		ses.touched = map[*offsets.Log]struct{}{}
	}
	ses.touched[l] = struct{}{}
}

func hashOf(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s)) // never fails
	return h.Sum64()
}

// within is the part of ascending offsets that lies in [from, to).
func within(offsets []topology.Offset, from, to topology.Offset) []topology.Offset {
	i, _ := slices.BinarySearch(offsets, from)
	j, _ := slices.BinarySearch(offsets, to)
	return offsets[i:max(i, j)]
}

func contains(offsets []topology.Offset, at topology.Offset) bool {
	_, ok := slices.BinarySearch(offsets, at)
	return ok
}
