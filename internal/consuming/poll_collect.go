package consuming

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// collector builds one response. It claims each partition in turn, reads it without a lock, and
// records the delivery if the claim is still valid.
type collector struct {
	dp     *dispatcher
	ses    *session
	number uint64 // of the poll
	body   *fetch.Response
	scan   scan
	work   *fetch.Scratch

	bytes    int // remaining record bytes
	records  int // remaining records
	batching core.Batching
	paused   []core.PartitionName
	slot     fetch.Slot
	average  int // stored bytes per record in the last batch read, or 0
	sharing  sharing
	scanned  int // stored bytes that were read, including those that did not fit
	full     bool
	oversize bool // the poll has the higher limit of read.Service.SendFileBytes

	isolating bool   // the group counts timeouts, so suspects are delivered only in probes
	probe     *probe // nil for a normal response

	response     *response
	damaged      []core.LostRange // also those that retention has removed
	removedBytes int              // length of the text of the removed ranges in damaged
	owns         bool             // the member owns some partition
	notLed       error            // why some partition is not served here
	failed       error            // why some partition could not be read
}

// scan is a round-robin iterator over a session's partitions. It starts where the last poll ended
// and visits each partition once.
type scan struct {
	start scanPosition
	round int // topics passed
	next  int // partition to look at
}

// claim is the right to read a partition at from. A change of the cursor's epoch revokes it.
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
	due       []*offsets.Retry  // delivered first
	excluded  []topology.Offset // skipped by the normal read
	load      bool              // nothing is claimed; load the offsets first
	after     scanPosition
}

func newCollector(dp *dispatcher, ses *session, number uint64, body *fetch.Response, q *pollQuery, mem *fetch.Reservation) *collector {
	c := &collector{
		dp: dp, ses: ses, number: number, body: body, work: body.Begin(mem),
		bytes: mem.ResponseBytes(q.MaxBytes), records: q.MaxRecords, batching: q.Batching,
		oversize: q.MaxBytes > dp.reads.Limits.MaxBytes, paused: q.Paused,
	}
	c.work.NoWait = true
	canCatchUp := mem.ResponseBytes(fetch.CatchUpBytes) == fetch.CatchUpBytes
	ses.group.mu.Lock()
	c.sharing = sharing{minRecords: max(1, q.MinTurn), recent: ses.pace.recent(dp.cfg.Now())}
	c.scan.start = ses.scanFrom
	c.scan.next = ses.scanFrom.partition
	c.work.CatchUp, c.slot.Semaphore = ses.catchingUp && canCatchUp, dp.reader.CatchUp
	c.response = &response{id: ses.pollID(number), number: number, done: make(chan struct{})}
	ses.group.mu.Unlock()
	return c
}

func (c *collector) collect(ctx context.Context) {
	settings, _ := c.dp.settings.Get(c.ses.group.name)
	if c.isolating = settings.CountTimeouts; c.isolating {
		defer c.isolate(ctx)()
	}
	var loaded scanPosition // the partition loaded last
	for !c.full && ctx.Err() == nil {
		cl, ok := c.claim()
		if !ok {
			return
		}
		if cl.load {
			err := offsets.ErrStale // if the generation changed again during the load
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

// claim claims the next partition that may have records for the session.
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

// fail records a read error. Transient errors do not fail the poll if another broker may be able to
// serve the partition; the client polls again.
func (c *collector) fail(err error) {
	othersMayServe := isTransient(err) && !c.dp.cluster.IsSoleReplica()
	switch {
	case errors.Is(err, fetch.ErrPending):
	case errors.Is(err, fetch.ErrNoMemory):
		c.full = true
	case errors.Is(err, keyorder.ErrUnknown), othersMayServe:
		c.notLed = err
	default:
		c.failed = err
	}
}

// isTransient reports whether a read error is one that a leader change or a repair causes.
func isTransient(err error) bool {
	moved := errors.Is(err, topology.ErrNotLeader) || errors.Is(err, offsets.ErrStale)
	incomplete := errors.Is(err, offsets.ErrCatchingUp) || errors.Is(err, fetch.ErrGap)
	return moved || incomplete || errors.Is(err, errNoInitialOffset)
}

// nextCandidate returns the first partition >= p in mask that is ready or has unacknowledged
// records, or a number above any partition.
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

// claimPartition claims p. If another session holds it, its deliveries are released and reading
// restarts at the committed offset. The caller holds group.mu.
func (c *collector) claimPartition(sub *subscription, p topology.Partition) (claim, bool) {
	if c.probe != nil && (c.probe.sub != sub || c.probe.partition != p) {
		return claim{}, false
	}
	if slices.Contains(c.paused, core.PartitionName{Topic: sub.name, Partition: p}) {
		return claim{}, false
	}
	version, err := c.dp.cluster.Lease.Serve(sub.topic.PartitionToken(p))
	if err != nil {
		if errors.Is(err, topology.ErrNotLeader) {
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
	if sub.hold(p) != nil { // H1; Holder.Resolve wakes the owner
		return claim{}, false
	}
	cur := sub.cursor(c.dp.store, p, version)
	if sub.awaitsHandover(p, c.dp.cfg.Now) || c.isolating && c.missedProbe(sub.offsets.Partition(p)) {
		return claim{}, false
	}
	if cur.holder != c.ses {
		sub.rewind(p, cur)
		cur.holder = c.ses
	} else if !cur.isSettled() && !sub.feed.isSet(p) {
		return claim{}, false // already delivered to this session, and nothing is new
	}
	c.dp.feeds.clear(sub.feed, p)
	cl.cursor, cl.epoch, cl.from, cl.stored = cur, cur.epoch, cur.next, cur.stored
	c.claimRetries(&cl)
	return cl, true
}

// readProgress tracks the read of one claim.
type readProgress struct {
	next    topology.Offset  // next offset to read
	version topology.Version // of the last record
	records int
	bytes   int
	size    core.Mark // end of the body before this read
	reset   bool      // the offset was out of range and was reset to base
	base    topology.Offset
	removed data.OffsetRange // unread records that retention has deleted; may be empty
	failed  bool             // there may be more, but it cannot be read
	skipped bool             // markers or aborted batches were read
	waits   bool             // the record at next waits for other partitions (T9)

	retries []readRetry
	more    bool // more retries are due

	many bool // more than one record batch is allowed
	turn turn
}

func (t *readProgress) isTurnOver() bool { return t.turn.isOver(t.records, t.bytes) }

// read fills the body from one partition.
func (c *collector) read(ctx context.Context, cl *claim) {
	log := cl.topic.Log(cl.partition)
	waiting := c.dp.reader.End(ctx, log, cl.from) - cl.from
	t := readProgress{next: cl.from, size: c.body.Mark(), many: allowsManyBatches(c.batching, waiting), turn: unlimitedTurn}
	c.fillRetries(ctx, cl, &t)
	if t.many && c.probe == nil {
		t.turn = c.nextTurn(cl, waiting)
	}
	var err error
	if !c.full {
		err = c.fill(ctx, cl, log, &t)
	}
	if err != nil {
		c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, t.next, err))
		t.failed = true
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0 || c.isExhausted()
	c.recordDelivery(cl, &t, c.dp.reader.End(ctx, log, t.next))
}

// maxSkips bounds the reads of one claim that find nothing to deliver, so that a poll ends.
const maxSkips = 64

// maxCompactedSkips is that bound for compacted and imported topics, where long runs of empty batches are normal.
const maxCompactedSkips = 4096

func (c *collector) fill(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) error {
	for n := 0; n < maxSkips || n < maxCompactedSkips && t.records == 0 && cl.topic.MaySkipOffsets(); n++ {
		if t.next == c.dp.cfg.Logs.Info(log).HighWatermark {
			return nil
		}
		if len(cl.topic.Boundaries()) > 0 { // this only saves a read; readLog enforces the limit
			_, err := c.keyOrderLimit(ctx, log, t)
			if err != nil || t.waits {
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
	before := t.next
	t.skipped = t.skipped || r.Removed > 0
	c.recordDamage(cl, r.Damaged)
	whole := c.appendRecords(cl, r.Batches, t)
	if whole {
		t.next = max(t.next, r.Next)
	} else if r.Remote {
		c.dp.reader.KeepRemote(log, t.next, r.Batches)
	}
	if n := len(r.Batches); n > 0 {
		last := &r.Batches[n-1].Header
		c.average = last.Size() / max(1, int(last.Records))
		if len(c.body.Files) > 0 && c.bytes < last.Size() && !t.isTurnOver() {
			c.full = true // the next batch is probably as large, and would be read in vain
		}
		if c.oversize && len(c.body.Bytes) >= c.dp.reads.Limits.MaxBytes {
			c.full = true // copied batches keep the usual limit, so that the buffer can be pooled
		}
	}
	wantsMore := t.records == 0 || t.many
	hasSpace := !c.full && !t.isTurnOver()
	return whole && wantsMore && hasSpace && t.next != before, nil
}

// readLog returns the next batches of a claim, up to the limit of key order. It checks that after the
// read, because the topic can grow at any time.
func (c *collector) readLog(ctx context.Context, cl *claim, log topology.LogID, t *readProgress) (fetch.Result, error) {
	if c.work.CatchUp && t.many {
		if r, ok := c.dp.reader.Locate(c.body, log, t.next, c.records, c.turnBytes(t)); ok {
			limit, err := c.keyOrderLimit(ctx, log, t)
			if err != nil || r.Next <= limit {
				return r, err
			}
		}
	}
	r, err := c.dp.reader.Read(ctx, c.work, &cl.topic, cl.partition, t.next, c.readBytes(t), &c.slot)
	if err != nil {
		return r, err
	}
	limit, err := c.keyOrderLimit(ctx, log, t)
	cutAt(&r, t.next, limit)
	return r, err
}

// readBytes estimates the read size that fills the rest of the turn.
func (c *collector) readBytes(t *readProgress) int {
	if !t.many {
		return 1 // exactly one batch
	}
	limit := min(max(c.turnBytes(t), 1), fetch.ReadBytes)
	records := min(c.records, max(t.turn.records, t.turn.minRecords)-t.records)
	if guess := max(c.average, defaultRecordSize); records < limit/guess {
		limit = records * guess
	}
	return limit
}

// turnBytes estimates how many more bytes a partition may add to the response.
func (c *collector) turnBytes(t *readProgress) int {
	owedRecords := min(c.records, t.turn.minRecords-t.records)
	return min(c.bytes, max(t.turn.bytes-t.bytes, owedRecords*c.average, 1))
}

// defaultRecordSize is the minimum record size that readBytes assumes.
const defaultRecordSize = 1 << 10

// reset handles an out-of-range offset (P9). After retention, reading resumes at the log start
// regardless of the policy, so that no retained record is skipped.
func (c *collector) reset(ctx context.Context, cl *claim, t *readProgress, out *topology.OutOfRange) {
	to := out.Start
	if cl.stored && t.next > out.Start {
		to = resetOffset(c.ses.policy, out.Start, c.dp.reader.End(ctx, cl.topic.Log(cl.partition), out.Start))
	}
	c.dp.log.Warn().Str("group", c.ses.group.name).Str("topic", cl.topic.Name).Int32("partition", int32(cl.partition)).
		Int64("position", int64(t.next)).Int64("offset", int64(to)).Int64("start", int64(out.Start)).Int64("end", int64(out.End)).
		Msg("committed offset is out of range; resetting it")
	c.dp.metrics.resets.Inc()
	if t.next < out.Start { // an omitted offset stands for 0
		t.removed = data.OffsetRange{From: t.next, To: out.Start}
	}
	t.next = to
	if t.records == 0 {
		t.base, t.reset = to, true
	}
}

// appendRecords appends records until the response is full, and reports whether all of them fit.
func (c *collector) appendRecords(cl *claim, batches []data.Batch, t *readProgress) bool {
	if f, ok := c.body.Encoder.(core.BatchEncoder); ok {
		return c.appendBatches(f, cl, batches, t)
	}
	for i := range batches {
		if t.isTurnOver() {
			return false
		}
		records, err := c.work.Decode(&batches[i])
		if errors.Is(err, fetch.ErrNoMemory) {
			c.full = true
			return false
		}
		h := batches[i].Header
		if err != nil { // the checksum is valid, so the batch was stored corrupt
			c.recordDamage(cl, []data.OffsetRange{{From: max(t.next, h.BaseOffset), To: h.Next()}})
			t.next = h.Next()
			continue
		}
		for len(records) > 0 && records[0].Offset < t.next {
			records = records[1:]
		}
		for len(records) > 0 {
			if contains(cl.excluded, records[0].Offset) {
				t.version, t.next = h.Version, records[0].Offset+1
				records = records[1:]
				continue
			}
			part := records
			if h.Sparse() { // some encodings give only the first offset of a run
				part = part[:recordbatch.Consecutive(part)]
			}
			part = part[:upToExcluded(part, cl.excluded)]
			n, cost := c.fitting(cl.topic.Name, part, t)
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
				c.full = !t.isTurnOver()
				return false
			}
			records = records[n:]
		}
		t.next = max(t.next, h.Next())
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0
	return true
}

// appendBatches is appendRecords for encodings that copy stored batches. It counts records from the
// batch headers.
func (c *collector) appendBatches(f core.BatchEncoder, cl *claim, batches []data.Batch, t *readProgress) bool {
	for i := range batches {
		if c.isExhausted() {
			c.full = true
			return false
		}
		if t.isTurnOver() {
			return false
		}
		h := &batches[i].Header
		for run, err := range c.work.Dense(&batches[i], t.next) {
			if err != nil && !errors.Is(err, fetch.ErrNoMemory) {
				c.recordDamage(cl, []data.OffsetRange{{From: max(t.next, h.BaseOffset), To: h.Next()}})
			} else if err != nil || !c.appendBatch(f, cl, &run, t) {
				c.full = true
				return false
			}
		}
		t.next = max(t.next, h.Next())
	}
	c.full = c.full || c.records <= 0 || c.bytes <= 0
	return true
}

// appendBatch appends a dense batch and reports whether all of it fit.
func (c *collector) appendBatch(f core.BatchEncoder, cl *claim, batch *data.Batch, t *readProgress) bool {
	h, size := batch.Header, batch.Header.Size()
	first := max(t.next, h.BaseOffset)
	n := int(h.Next() - first)
	if n <= 0 {
		return true
	}
	if c.records <= 0 || size > c.bytes && !c.isEmpty() || !c.work.Reserve(size, size+fetch.MaxRecordEnvelope) {
		return false
	}
	next, excluded := selectRange(first, h.Next(), c.records, cl.excluded)
	if n = int(next-first) - len(excluded); n == 0 { // all remaining records are excluded
		t.version, t.next = h.Version, next
		return true
	}
	run := &c.body.Run
	*run = core.BatchRun{
		Topic: &cl.topic, Partition: cl.partition, Version: h.Version, First: first, Next: next, Deliveries: 1, Excluded: excluded,
		Batch: batch.Bytes, Stored: c.body.Pin(batch),
	}
	if !f.AppendBatch(run) {
		return false
	}
	t.records += n
	t.bytes += size
	t.version, t.next = h.Version, next
	c.records -= n
	c.bytes -= size
	return next == h.Next()
}

// isEmpty reports whether the response has no records. The first is exempt from the byte limit.
func (c *collector) isEmpty() bool { return len(c.response.deliveries) == 0 && c.body.Empty() }

// isExhausted reports whether the response has records and has decompressed its share.
func (c *collector) isExhausted() bool { return c.work.Exhausted() && !c.isEmpty() }

// fitting returns how many of records go into the response, and their cost, and reserves their
// memory. Unless t.many is set, the byte limit splits only the first batch of a response.
func (c *collector) fitting(topic string, records []recordbatch.Record, t *readProgress) (n, cost int) {
	first := c.isEmpty()
	for n < len(records) && n < c.records {
		if t.turn.isOver(t.records+n, t.bytes+cost) || !c.work.ApplySchemas(topic, records, n) {
			break
		}
		b := c.body.Cost(&records[n])
		if cost+b > c.bytes && (n > 0 || !first) {
			if first || t.many {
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

// recordDelivery turns a read into a delivery, or discards it if the claim was revoked.
func (c *collector) recordDelivery(cl *claim, t *readProgress, end topology.Offset) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	sub, cur := cl.sub, cl.cursor
	c.dp.assigner.reassign(sub)
	if c.ses.closed || sub.feed != cl.feed || sub.cursors[cl.partition] != cur || cur.epoch != cl.epoch || sub.owners.of(cl.partition) != c.ses.member.id {
		c.discard(cl, t)
		return
	}
	if cur.next < cl.from { // earlier records were released during the read
		c.discard(cl, t)
		c.ses.signal()
		return
	}
	cur.waits = t.waits
	if t.removed.From < t.removed.To {
		c.recordRemoved(cl, t.removed)
	}
	c.reportMissedTombstones(cl, t)
	hasRecords := t.next != end && !t.waits // a partition that waits is woken, and needs no share of responses
	if hasRecords || t.failed || t.more {
		cl.feed.set(cl.partition)
	}
	if len(t.retries) > 0 {
		c.recordRetries(cl, t)
		c.dp.reads.Delivered(len(t.retries), 0)
		c.ses.scanFrom = cl.after
	}
	if t.next == cl.from {
		return
	}
	d := delivery{
		sub: sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, epoch: cl.epoch,
		to: t.next, version: t.version, records: t.records, excluded: cl.excluded,
	}
	if t.reset {
		if cur.next != cur.committed { // the open deliveries are no longer in the log
			sub.rewind(cl.partition, cur)
			cur.holder = c.ses
			d.epoch = cur.epoch
		}
		// Commit the reset at once, even backwards. A log that lost its tail would otherwise grow
		// past the old offset again.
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
		// Only skipped records, so no ack is needed.
		cur.next = t.next
		c.dp.commits.commitOffset(c.ses, &d, t.next, offsets.BySkip)
		if t.next != end && !t.failed && len(t.retries) == 0 {
			c.ses.signal() // a long poll continues after the skipped range
		}
		return
	}
	sub.moveTo(cl.partition, cur, t.next)
	c.response.deliveries = append(c.response.deliveries, d)
	c.dp.reads.Delivered(t.records, t.bytes)
	c.ses.scanFrom = cl.after
}

// discard removes the records of a revoked claim from the body. Claiming cleared the ready bit, so
// it restores the bit and wakes the owner. The caller holds group.mu.
func (c *collector) discard(cl *claim, t *readProgress) {
	c.body.Truncate(t.size)
	cl.feed.set(cl.partition)
	cl.sub.wakeOwner(cl.partition, c.ses)
}

// finish makes the collected deliveries the session's latest open response.
func (c *collector) finish(ctx context.Context) (*response, core.PollOutcome, error) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a := c.response
	c.ses.latest = a
	c.ses.pace.bytes += c.scanned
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

// backlogThreshold is the lag in records above which a poll returns several batches per partition.
// Published clients expect one batch at low volume, but at that rate would never catch up on a log
// of small batches.
const backlogThreshold = 256

func allowsManyBatches(c core.Batching, waiting topology.Offset) bool {
	return c == core.BatchesAll || c == core.BatchesAuto && waiting > backlogThreshold
}

// needsInitialOffset reports whether the group has no offset on p, which is loaded in version,
// and binding did not decide one. The caller holds group.mu.
func (dp *dispatcher) needsInitialOffset(sub *subscription, p topology.Partition, version topology.Version) bool {
	if sub.sparse {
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
		if dead, undecided := c.dp.settings.IsDead(offsets.GroupLog{Log: l, Group: group}, r); out || dead || undecided {
			return true
		}
		if c.withholds(r) {
			cl.feed.set(cl.partition)
			return true
		}
		return false
	})
}

// upToExcluded counts the records before the first excluded one. records[0] must not be excluded.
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

// selectRange returns the range [first, next), next <= end, that holds up to capacity deliverable
// records, and the excluded offsets within it.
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

// fillRetries appends the due retries, each as a separate delivery.
func (c *collector) fillRetries(ctx context.Context, cl *claim, t *readProgress) {
	for _, r := range cl.due {
		if c.full || ctx.Err() != nil {
			t.more = true
			return
		}
		err := c.appendRetry(ctx, cl, t, r)
		switch {
		case errors.Is(err, fetch.ErrNoRecord):
			if l := cl.offsets.Lookup(cl.partition); l != nil && l.Retry(c.ses.group.name, r.Offset) == r {
				c.dp.redelivery.DropRetry(l, c.ses.group.name, &cl.topic, r)
			}
		case err != nil:
			c.fail(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, r.Offset, err))
			t.failed = true
		}
	}
}

// maxRemovedBytes bounds the header that lists a response's removed ranges.
const maxRemovedBytes = 600

// recordRemoved reports records that retention has deleted. Once the response can name no more, it
// ends, and the other partitions' losses are left to the next poll.
func (c *collector) recordRemoved(cl *claim, r data.OffsetRange) {
	lost := core.LostRange{Topic: cl.topic.Name, Partition: cl.partition, From: r.From, To: r.To, Removed: true}
	c.damaged = append(c.damaged, lost)
	c.removedBytes += len(lost.String())
	if c.removedBytes >= maxRemovedBytes {
		c.full = true
	}
}

func (c *collector) recordDamage(cl *claim, ranges []data.OffsetRange) {
	for _, r := range ranges {
		c.damaged = append(c.damaged, core.LostRange{Topic: cl.topic.Name, Partition: cl.partition, From: r.From, To: r.To})
		c.dp.reads.LogDamage(c.ses.group.name, cl.topic.Name, cl.partition, r)
	}
}
