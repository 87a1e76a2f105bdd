package consuming

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// again is a retry that was read for an answer.
type again struct {
	retry   *retry
	version topology.Version
}

// chunkAt reads the chunk that holds the record at an offset. errNoRecord when that is lost for good; errGap and others pass.
func (s *Service) chunkAt(ctx context.Context, t *topology.Topic, p topology.Partition, at topology.Offset, work *scratch) (data.Chunk, error) {
	r, err := s.readInto(ctx, work, t, p, at, 1, &farTurn{})
	var out *data.OutOfRange
	beyond := errors.As(err, &out) && at >= out.End
	switch {
	case beyond:
	case out != nil:
		return data.Chunk{}, errNoRecord
	case err != nil:
		return data.Chunk{}, err
	}
	for _, c := range r.Chunks {
		if c.Header.BaseOffset <= at && at < c.Header.Next() {
			return c, nil
		}
	}
	if s.cfg.Cluster != nil && (beyond || r.Next <= at) { // a leader may lack the end of its log (P2)
		return data.Chunk{}, errGap
	}
	return data.Chunk{}, errNoRecord
}

// claimRetries selects the retries to deliver under cl and the offsets that normal reading skips.
// The caller holds group.mu.
func (c *collector) claimRetries(cl *claim) {
	l := cl.positions.get(cl.partition)
	if l == nil {
		return
	}
	group := c.ses.group.name
	cl.due, cl.excluded = l.due(group, c.s.cfg.Now().UnixMilli())
	cl.due = slices.DeleteFunc(cl.due, func(r *retry) bool {
		_, out := cl.cursor.out[r.offset]
		if dead, undecided := c.s.isDead(waitingRetries{l, group}, r); out || dead || undecided {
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
		case errors.Is(err, errNoRecord):
			if l := cl.positions.get(cl.partition); l != nil && l.retry(c.ses.group.name, r.offset) == r {
				c.s.dropRetry(l, c.ses.group.name, &cl.topic, r)
			}
		case err != nil:
			c.unable(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, r.offset, err))
			t.failed = true
		}
	}
}

func (c *collector) takeRetry(ctx context.Context, cl *claim, t *taken, r *retry) error {
	if c.records <= 0 || c.bytes <= 0 {
		c.full, t.more = true, true
		return nil
	}
	var (
		cost    int
		version topology.Version
	)
	if f, ok := c.body.(storedForm); ok {
		chunk, err := c.s.chunkAt(ctx, &cl.topic, cl.partition, r.offset, c.work)
		if err != nil {
			return err
		}
		cost, version = len(chunk.Bytes), chunk.Header.Version
		if cost > c.bytes && !c.nothingYet() || !c.work.reserve(cost, cost+maxRecordEnvelope) || !f.appendStored(&storedRun{
			topic: &cl.topic, partition: cl.partition, version: version, first: r.offset, next: r.offset + 1, deliveries: r.number(), chunk: chunk.Bytes,
		}) {
			c.full, t.more = true, true
			return nil
		}
	} else {
		record, v, err := c.s.recordAt(ctx, &cl.topic, cl.partition, r.offset, c.work)
		if err != nil {
			return err
		}
		one := []recordbatch.Record{*record}
		n, b := c.fitting(one, t.many)
		if n == 0 {
			c.full, t.more = true, true
			return nil
		}
		before := c.body.mark()
		c.body.append(&run{topic: &cl.topic, partition: cl.partition, version: v, deliveries: r.number(), records: one})
		if c.body.mark() == before {
			return errNoRecord // a form that cannot show it: it would come again and again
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
			cur.out = map[topology.Offset]*retry{}
		}
		cur.out[a.retry.offset] = a.retry
		c.answer.deliveries = append(c.answer.deliveries, delivery{
			sub: cl.sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, turn: cl.turn,
			to: a.retry.offset + 1, version: a.version, retry: a.retry,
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
	l := d.sub.positions.get(d.partition)
	if l == nil {
		return
	}
	if r := l.retry(ses.group.name, offset); r != nil && !r.done {
		s.settleRetry(l, ses.group.name, r)
	}
	ses.toWrite(l)
}

// toWrite notes that l has a change that a commit of ses is to wait for. The caller holds group.mu.
func (ses *session) toWrite(l *positionLog) {
	if ses.touched == nil {
		ses.touched = map[*positionLog]struct{}{}
	}
	ses.touched[l] = struct{}{}
}

func hashOf(s string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(s)) // never fails
	return h.Sum64()
}
