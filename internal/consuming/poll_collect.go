package consuming

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// collector gathers records for one answer: it claims one partition after the other, reads it without a lock, and notes
// the delivery if the claim still holds then.
type collector struct {
	dp     *dispatcher
	ses    *session
	number uint64 // of the poll
	body   *fetch.Response
	scan   scan
	work   *fetch.Scratch

	bytes    int // of records that still fit
	records  int // that still fit
	batching core.Batching
	slot     fetch.Slot
	average  int // bytes of a record as it is stored, by the chunk read last; 0: none yet
	full     bool

	isolating bool   // the group counts timeouts, so suspects are delivered only in probes
	probe     *probe // nil for a normal response

	response *response
	damaged  []core.LostRange
	owns     bool  // the member owns some partition
	notLed   error // why some partition is not served here
	failed   error // why some partition could not be read
}

// scan is the place of a collector in the round over the partitions of its session, which begins where the last poll
// ended and passes each partition once.
type scan struct {
	start scanPosition
	round int // topics passed
	next  int // partition to look at
}

// claim is the right to read a partition at from, until its turn is over.
type claim struct {
	sub       *subscription
	feed      *feed
	offsets   *offsets.Topic
	topic     topology.Topic
	partition topology.Partition
	cursor    *cursor
	epoch     uint64
	from      topology.Offset
	stored    bool
	due       []*offsets.Retry  // that are delivered first
	excluded  []topology.Offset // that are not delivered with the others
	load      bool              // the positions of the partition must be loaded first; nothing is claimed
	after     scanPosition
}

func newCollector(dp *dispatcher, ses *session, number uint64, body *fetch.Response, q *pollQuery, mem *fetch.Reservation) *collector {
	c := &collector{
		dp: dp, ses: ses, number: number, body: body, work: body.Begin(mem),
		bytes: dp.reader.Memory.ResponseBytes(q.MaxBytes), records: q.MaxRecords, batching: q.Batching,
	}
	ses.group.mu.Lock()
	c.scan.start = ses.scanFrom
	c.scan.next = ses.scanFrom.partition
	c.work.CatchUp, c.slot.Semaphore = ses.catchingUp && dp.reader.Memory.ResponseBytes(fetch.CatchUpBytes) == fetch.CatchUpBytes, dp.reader.CatchUp
	c.response = &response{id: ses.pollID(number), number: number, done: make(chan struct{})}
	ses.group.mu.Unlock()
	return c
}

func (c *collector) release() { c.work.Release() }

func (c *collector) collect(ctx context.Context) {
	settings, _ := c.dp.settings.get(c.ses.group.name)
	if c.isolating = settings.CountTimeouts; c.isolating {
		defer c.isolate(ctx)()
	}
	var loaded scanPosition // that was loaded just now
	for !c.full && ctx.Err() == nil {
		cl, ok := c.claim()
		if !ok {
			return
		}
		if cl.load {
			err := offsets.ErrStale // it was led under another version by the time it was loaded, again
			if cl.after != loaded {
				loaded, err = cl.after, c.dp.binder.loadPartition(ctx, &cl)
			}
			if err != nil {
				c.fail(err)
				c.scan.next++
			}
			continue
		}
		c.read(ctx, &cl)
	}
}

// claim takes the next partition that may have something for the session.
func (c *collector) claim() (claim, bool) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	topics := len(c.ses.subs)
	for ; c.scan.round <= topics; c.scan.round, c.scan.next = c.scan.round+1, 0 {
		if c.ses.closed || c.ses.polls != c.number {
			return claim{}, false
		}
		i := (c.scan.start.topic + c.scan.round) % topics
		sub := c.ses.subs[i]
		if !sub.bound {
			continue
		}
		if sub.owners.stale() {
			c.dp.assigner.reassign(sub)
			if c.ses.closed || c.ses.polls != c.number || !sub.bound {
				continue
			}
		}
		mask := sub.owners.mask(c.ses.member.id)
		c.owns = c.owns || mask != nil
		end := sub.topic.Partitions
		if c.scan.round == topics {
			end = min(end, c.scan.start.partition)
		}
		for p := sub.nextCandidate(mask, c.scan.next); p < end; p = sub.nextCandidate(mask, p+1) {
			c.scan.next = p
			cl, ok := c.claimPartition(sub, topology.Partition(p))
			if !ok {
				continue
			}
			cl.after = scanPosition{topic: i, partition: p + 1}
			if !cl.load {
				c.scan.next = p + 1
			}
			return cl, true
		}
	}
	return claim{}, false
}

// fail notes why a partition cannot be read. What passes by itself in a cluster is no failure: the client asks again.
func (c *collector) fail(err error) {
	if errors.Is(err, fetch.ErrNoMemory) {
		c.full = true
		return
	}
	if !c.dp.cfg.Cluster.Standalone && (errors.Is(err, topology.ErrNotLeader) || errors.Is(err, offsets.ErrStale) || errors.Is(err, offsets.ErrCatchingUp) || errors.Is(err, fetch.ErrGap) || errors.Is(err, errNoInitialOffset)) {
		c.notLed = err
		return
	}
	c.failed = err
}

// nextCandidate is the first partition from p on that is in mask and may have something, or is open at some origin; a
// large number when there is none.
func (sub *subscription) nextCandidate(mask []uint64, p int) int {
	for w := p / 64; w < len(mask); w++ {
		word := mask[w] & (sub.feed.ready[w].Load() | sub.unacked[w])
		if w == p/64 {
			word &= ^uint64(0) << (p % 64)
		}
		if word != 0 {
			return w*64 + bits.TrailingZeros64(word)
		}
	}
	return 1 << 30
}

// claimPartition claims p for the session: what another origin has open there is given back, and the session reads from
// the committed position. The caller holds group.mu.
func (c *collector) claimPartition(sub *subscription, p topology.Partition) (claim, bool) {
	if c.probe != nil && (c.probe.sub != sub || c.probe.partition != p) {
		return claim{}, false
	}
	version, err := c.dp.cluster.lease(sub.topic.PartitionToken(p))
	if err != nil {
		if !c.dp.cfg.Cluster.Standalone && errors.Is(err, topology.ErrNotLeader) {
			c.dp.feeds.ignore(sub.feed, p, sub.topic.PartitionToken(p))
			return claim{}, false
		}
		c.notLed = fmt.Errorf("%s/%d: %w", sub.name, p, err)
		return claim{}, false
	}
	cl := claim{sub: sub, feed: sub.feed, offsets: sub.offsets, topic: sub.topic, partition: p}
	if !sub.offsets.IsLoaded(p, version) || c.dp.needsInitialOffset(sub, p, version) {
		cl.load = true
		return cl, true
	}
	cur := sub.cursor(c.dp.store, p, version)
	if cur.holder != c.ses {
		sub.rewind(p, cur)
		cur.holder = c.ses
	} else if (cur.next != cur.committed || len(cur.retries) > 0) && !sub.feed.isSet(p) {
		return claim{}, false // open in this very answer, or given to this origin already
	}
	sub.feed.clear(p)
	cl.cursor, cl.epoch, cl.from, cl.stored = cur, cur.epoch, cur.next, cur.stored
	c.claimRetries(&cl)
	return cl, true
}

// readProgress is what was read under a claim.
type readProgress struct {
	next    topology.Offset  // the group reads on here
	version topology.Version // of the last record
	records int
	bytes   int
	size    core.Mark // of the body before
	reset   bool      // the position was outside the log, and the group begins at base
	base    topology.Offset
	failed  bool // there may be more, but it cannot be read

	retries []readRetry // retries
	more    bool        // there are more that are due

	many bool // as many chunks as fit may come, not one
}

// read fills the body from one partition.
func (c *collector) read(ctx context.Context, cl *claim) {
	log := cl.topic.Log(cl.partition)
	t := readProgress{next: cl.from, size: c.body.Mark(), many: allowsManyBatches(c.batching, c.dp.cfg.Logs.Info(log).HighWatermark-cl.from)}
	c.fillRetries(ctx, cl, &t)
	var err error
	if !c.full {
		err = c.fill(ctx, cl, log, &t)
	}
	if err != nil {
		c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, t.next, err))
		t.failed = true
	}
	c.recordDelivery(cl, &t, c.dp.cfg.Logs.Info(log).HighWatermark)
}

// maxSkips bounds the reads of one claim that find nothing to deliver, so that a poll ends.
const maxSkips = 64

func (c *collector) fill(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) error {
	for range maxSkips {
		if t.next == c.dp.cfg.Logs.Info(log).HighWatermark {
			return nil
		}
		if more, err := c.readOnce(ctx, cl, log, t); !more || err != nil {
			return err
		}
	}
	return nil
}

// readOnce reads once. It tells whether there may be more for this answer.
func (c *collector) readOnce(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) (more bool, _ error) {
	// The pooled buffers stay pinned during the wait for a turn.
	if c.work.CatchUp && !c.work.Reserve(0, max(fetch.ReadBytes, c.bytes)) {
		return false, fetch.ErrNoMemory
	}
	if err := c.slot.Acquire(ctx, c.work.CatchUp || c.body.Mark().Bytes >= fetch.CatchUpBytes); err != nil {
		return false, err
	}
	defer c.slot.Release()
	r, err := c.dp.reader.Read(ctx, c.work, &cl.topic, cl.partition, t.next, c.readBytes(t.many), &c.slot)
	var out *topology.OutOfRange
	if errors.As(err, &out) {
		c.reset(cl, t, out)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	before := t.next
	c.recordDamage(cl, r.Damaged)
	whole := c.appendRecords(cl, r.Chunks, t)
	if whole {
		t.next = max(t.next, r.Next)
	} else if r.Remote {
		c.dp.reader.KeepRemote(log, t.next, r.Chunks)
	}
	if n := len(r.Chunks); n > 0 {
		last := &r.Chunks[n-1]
		c.average = len(last.Bytes) / max(1, int(last.Header.Records))
	}
	return whole && !c.full && (t.records == 0 || t.many) && t.next != before, nil
}

// readBytes is how much to read at a time: no more than the answer has room for, as far as that is known.
func (c *collector) readBytes(many bool) int {
	if !many {
		return 1 // the chunk that holds the position
	}
	limit := min(max(c.bytes, 1), fetch.ReadBytes)
	if guess := max(c.average, defaultRecordSize); c.records < limit/guess {
		limit = c.records * guess
	}
	return limit
}

// defaultRecordSize is the bytes of a record of which nothing is known.
const defaultRecordSize = 1 << 10

// reset moves on from a position outside the log (P9). What retention has left is delivered, whatever the policy: that says where a
// group begins, not what it may miss.
func (c *collector) reset(cl *claim, t *readProgress, out *topology.OutOfRange) {
	to := out.Start
	if cl.stored && t.next > out.Start {
		to = resetOffset(c.ses.policy, out.Start, c.dp.cfg.Logs.Info(cl.topic.Log(cl.partition)).HighWatermark)
	}
	c.dp.log.Warn().Str("group", c.ses.group.name).Str("topic", cl.topic.Name).Int32("partition", int32(cl.partition)).
		Int64("position", int64(t.next)).Int64("offset", int64(to)).Int64("start", int64(out.Start)).Int64("end", int64(out.End)).
		Msg("the position of a group is outside the log: it continues elsewhere")
	c.dp.metrics.reset()
	t.next = to
	if t.records == 0 {
		t.base, t.reset = to, true
	}
}

// appendRecords takes records of chunks as long as they fit. It tells whether all of them did.
func (c *collector) appendRecords(cl *claim, batches []data.Chunk, t *readProgress) bool {
	if f, ok := c.body.Encoder.(core.BatchEncoder); ok {
		return c.appendBatches(f, cl, batches, t)
	}
	for i := range batches {
		records, err := c.work.Decode(&batches[i])
		if errors.Is(err, fetch.ErrNoMemory) {
			c.full = true
			return false
		}
		h := batches[i].Header
		if err != nil { // its checksum holds, so it was stored like this
			c.recordDamage(cl, []data.OffsetRange{{From: max(t.next, h.BaseOffset), To: h.Next()}})
			t.next = h.Next()
			continue
		}
		skip := 0
		for skip < len(records) && records[skip].Offset < t.next {
			skip++
		}
		for records = records[skip:]; len(records) > 0; {
			if contains(cl.excluded, records[0].Offset) {
				t.version, t.next = h.Version, records[0].Offset+1
				records = records[1:]
				continue
			}
			part := records[:upToExcluded(records, cl.excluded)]
			n, cost := c.fitting(part, t.many)
			if n > 0 {
				before := c.body.Mark()
				n = c.body.Append(&core.RecordRun{Topic: &cl.topic, Partition: cl.partition, Version: h.Version, Records: part[:n]})
				if c.body.Mark() != before {
					t.records += n
				}
				t.bytes += cost
				c.bytes -= cost
				c.records -= n
			}
			if n > 0 {
				t.version = h.Version
				t.next = part[n-1].Offset + 1
			}
			if n < len(part) {
				c.full = true
				return false
			}
			records = records[n:]
		}
		t.next = max(t.next, h.Next())
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0
	return true
}

// appendBatches is appendRecords for a form that takes chunks as they are stored. Their records are counted by their headers.
func (c *collector) appendBatches(f core.BatchEncoder, cl *claim, batches []data.Chunk, t *readProgress) bool {
	for i := range batches {
		h, size := batches[i].Header, len(batches[i].Bytes)
		first := max(t.next, h.BaseOffset)
		n := int(h.Next() - first)
		if n <= 0 {
			continue
		}
		if c.records <= 0 || size > c.bytes && !c.isEmpty() || !c.work.Reserve(size, size+fetch.MaxRecordEnvelope) {
			c.full = true
			return false
		}
		next, excluded := selectRange(first, h.Next(), c.records, cl.excluded)
		if n = int(next-first) - len(excluded); n == 0 { // all that is left waits to be delivered again
			t.version, t.next = h.Version, next
			continue
		}
		if !f.AppendBatch(&core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: h.Version, First: first, Next: next, Deliveries: 1, Excluded: excluded, Batch: batches[i].Bytes,
		}) {
			c.full = true
			return false
		}
		t.records += n
		t.bytes += size
		t.version, t.next = h.Version, next
		c.records -= n
		c.bytes -= size
		if next < h.Next() {
			c.full = true
			return false
		}
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0
	return true
}

// isEmpty tells whether the answer holds no record, so that the next one goes in whatever its size.
func (c *collector) isEmpty() bool { return len(c.response.deliveries) == 0 && c.body.Empty() }

// fitting returns how many of records go into the response, and their cost, and reserves their
// memory. Unless many is set, the byte limit splits only the first batch of a response.
func (c *collector) fitting(records []recordbatch.Record, many bool) (n, cost int) {
	first := c.isEmpty()
	for n < len(records) && n < c.records {
		b := c.body.Cost(&records[n])
		if cost+b > c.bytes && (n > 0 || !first) {
			if first || many {
				break
			}
			return 0, 0
		}
		cost += b
		n++
	}
	if !c.work.ReserveRecords(records[:n]) {
		return 0, 0
	}
	return n, cost
}

// recordDelivery makes what was read a delivery, if the claim still holds. Otherwise it is taken out of the body.
func (c *collector) recordDelivery(cl *claim, t *readProgress, highWatermark topology.Offset) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	sub, cur := cl.sub, cl.cursor
	c.dp.assigner.reassign(sub)
	if c.ses.closed || sub.feed != cl.feed || sub.cursors[cl.partition] != cur || cur.epoch != cl.epoch || sub.owners.of(cl.partition) != c.ses.member.id {
		c.discard(cl, t)
		return
	}
	if t.next != highWatermark || t.failed || t.more {
		cl.feed.set(cl.partition)
	}
	if len(t.retries) > 0 {
		c.recordRetries(cl, t)
		c.dp.metrics.delivered(len(t.retries), 0)
		c.ses.scanFrom = cl.after
	}
	if t.next == cl.from {
		return
	}
	d := delivery{
		sub: sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, epoch: cl.epoch,
		to: t.next, version: t.version, excluded: cl.excluded,
	}
	if t.reset {
		if cur.next != cur.committed { // what is open before is no part of the log any more
			sub.rewind(cl.partition, cur)
			cur.holder = c.ses
			d.epoch = cur.epoch
		}
		// Nothing can be read at the position it had, and a log that lost its tail grows past that position again:
		// so the new one holds at once, also where it lies before the old one.
		cur.next = t.base
		c.dp.commits.commitOffset(c.ses, &d, t.base, offsets.ByReset)
	}
	if t.records == 0 && !t.reset && cur.next != cur.committed {
		if !c.ses.extendLastDelivery(sub, cl.partition, cur, t.next) {
			sub.rewind(cl.partition, cur)
		}
		c.ses.signal()
		return
	}
	if t.records == 0 {
		// Nothing to deliver on the way, so there is nothing to wait for either.
		cur.next = t.next
		c.dp.commits.commitOffset(c.ses, &d, t.next, offsets.BySkip)
		if t.next != highWatermark && !t.failed && len(t.retries) == 0 {
			c.ses.signal() // a poll that waits goes on behind what it skipped
		}
		return
	}
	sub.moveTo(cl.partition, cur, t.next)
	c.response.deliveries = append(c.response.deliveries, d)
	c.dp.metrics.delivered(t.records, t.bytes)
	c.ses.scanFrom = cl.after
}

// discard takes what was read under a claim that does not hold any more out of the body. The claim has hidden from the
// others that there are records, so whoever owns the partition now looks again. The caller holds group.mu.
func (c *collector) discard(cl *claim, t *readProgress) {
	c.body.Truncate(t.size)
	cl.feed.set(cl.partition)
	cl.sub.wakeOwner(cl.partition, c.ses)
}

// finish makes what was gathered the open answer of the session.
func (c *collector) finish(ctx context.Context) (*response, core.PollOutcome, error) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a := c.response
	c.ses.latest = a
	c.ses.catchingUp = c.body.Mark().Bytes >= fetch.CatchUpBytes
	switch {
	case c.ses.closed:
		c.ses.abandon(a)
		return nil, core.PollEmpty, core.ErrNotRegistered
	case c.ses.polls != c.number:
		c.ses.abandon(a)
		return nil, core.PollSuperseded, nil
	case ctx.Err() != nil:
		c.ses.abandon(a)
		return nil, core.PollEmpty, ctx.Err()
	case len(a.deliveries) > 0:
		return a, core.PollRecords, nil
	}
	c.ses.latest = nil
	switch {
	case c.failed != nil:
		return nil, core.PollEmpty, c.failed
	case c.notLed != nil:
		return nil, core.PollNotLeader, nil
	case !c.owns:
		return nil, core.PollUnassigned, nil
	}
	return nil, core.PollEmpty, nil
}

// backlogThreshold is above how many waiting records of a partition a poll needs more than one chunk of it. Published clients count on one at a
// time where little was written; with no more than that, they would never reach the end of a log of small chunks.
const backlogThreshold = 256

func allowsManyBatches(c core.Batching, waiting topology.Offset) bool {
	return c == core.BatchesAll || c == core.BatchesAuto && waiting > backlogThreshold
}

// needsInitialOffset tells whether it was never decided where the group of sub begins on p, which is covered under version. In a
// cluster that is stored for each partition, so that none of the brokers has to know what the others have decided. The
// caller holds group.mu.
func (dp *dispatcher) needsInitialOffset(sub *subscription, p topology.Partition, version topology.Version) bool {
	if dp.cfg.Cluster.Standalone {
		return false
	}
	if c := sub.cursors[p]; c != nil && c.version == version {
		return false
	}
	_, ok := dp.store.Get(sub.offsets, p, sub.group.name)
	return !ok
}

// claimRetries selects the retries to deliver under cl and the offsets that normal reading skips.
// The caller holds group.mu.
func (c *collector) claimRetries(cl *claim) {
	l := cl.offsets.Lookup(cl.partition)
	if l == nil {
		return
	}
	group := c.ses.group.name
	cl.due, cl.excluded = l.Due(group, c.dp.cfg.Now().UnixMilli())
	cl.due = slices.DeleteFunc(cl.due, func(r *offsets.Retry) bool {
		_, out := cl.cursor.retries[r.Offset]
		if dead, undecided := c.dp.settings.isDead(offsets.RetryQueue{Log: l, Group: group}, r); out || dead || undecided {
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

// selectRange is how far an answer goes from first on that has room for so many records, and which of those up to there are not
// part of it. It ends at end at the latest.
func selectRange(first, end topology.Offset, capacity int, excluded []topology.Offset) (next topology.Offset, out []topology.Offset) {
	next = min(end, first+topology.Offset(capacity))
	for out = within(excluded, first, next); next < end && int(next-first)-len(out) < capacity; out = within(excluded, first, next) {
		next = min(end, first+topology.Offset(capacity+len(out)))
	}
	return next, out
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

// fillRetries takes the retries that are due, each as a delivery of its own.
func (c *collector) fillRetries(ctx context.Context, cl *claim, t *readProgress) {
	for _, r := range cl.due {
		if c.full {
			t.more = true
			return
		}
		if ctx.Err() != nil {
			t.more = true
			return
		}
		err := c.appendRetry(ctx, cl, t, r)
		switch {
		case errors.Is(err, fetch.ErrNoRecord):
			if l := cl.offsets.Lookup(cl.partition); l != nil && l.Retry(c.ses.group.name, r.Offset) == r {
				c.dp.redelivery.dropRetry(l, c.ses.group.name, &cl.topic, r)
			}
		case err != nil:
			c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, r.Offset, err))
			t.failed = true
		}
	}
}

func (c *collector) recordDamage(cl *claim, ranges []data.OffsetRange) {
	for _, r := range ranges {
		c.damaged = append(c.damaged, core.LostRange{Topic: cl.topic.Name, Partition: cl.partition, From: r.From, To: r.To})
		c.dp.logDamage(c.ses.group.name, cl.topic.Name, cl.partition, r)
	}
}
