package consuming

import (
	"context"
	"errors"
	"fmt"
	"math/bits"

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
	s      *Service
	ses    *session
	number uint64 // of the poll
	body   *fetch.Response
	scan   scan
	work   *fetch.Scratch

	bytes   int // of records that still fit
	records int // that still fit
	chunks  core.Batching
	turn    fetch.Slot
	average int // bytes of a record as it is stored, by the chunk read last; 0: none yet
	full    bool

	isolating bool   // the group counts timeouts, so suspects are delivered only in probes
	probe     *probe // nil for a normal response

	answer  *answer
	damaged []core.LostRange
	owns    bool  // the member owns some partition
	notLed  error // why some partition is not served here
	failed  error // why some partition could not be read
}

// scan is the place of a collector in the round over the partitions of its session, which begins where the last poll
// ended and passes each partition once.
type scan struct {
	start place
	round int // topics passed
	next  int // partition to look at
}

// claim is the right to read a partition at from, until its turn is over.
type claim struct {
	sub       *subscription
	feed      *feed
	positions *offsets.Topic
	topic     topology.Topic
	partition topology.Partition
	cursor    *cursor
	turn      uint64
	from      topology.Offset
	stored    bool
	due       []*offsets.Retry  // that are delivered first
	excluded  []topology.Offset // that are not delivered with the others
	load      bool              // the positions of the partition must be loaded first; nothing is claimed
	after     place
}

func newCollector(s *Service, ses *session, number uint64, body *fetch.Response, q *pollQuery, mem *fetch.Reservation) *collector {
	c := &collector{
		s: s, ses: ses, number: number, body: body, work: body.Begin(mem),
		bytes: s.reader.Memory.ResponseBytes(q.MaxBytes), records: q.MaxRecords, chunks: q.Batching,
	}
	ses.group.mu.Lock()
	c.scan.start = ses.place
	c.scan.next = ses.place.partition
	c.work.CatchUp, c.turn.Semaphore = ses.far && s.reader.Memory.ResponseBytes(fetch.CatchUpBytes) == fetch.CatchUpBytes, s.reader.CatchUp
	c.answer = &answer{id: ses.pollID(number), number: number, done: make(chan struct{})}
	ses.group.mu.Unlock()
	return c
}

func (c *collector) release() { c.work.Release() }

func (c *collector) collect(ctx context.Context) {
	done := c.isolate(ctx)
	defer done()
	var loaded place // that was loaded just now
	for !c.full && ctx.Err() == nil {
		cl, ok := c.claim()
		if !ok {
			return
		}
		if cl.load {
			err := offsets.ErrStale // it was led under another version by the time it was loaded, again
			if cl.after != loaded {
				loaded, err = cl.after, c.s.cover(ctx, &cl)
			}
			if err != nil {
				c.unable(err)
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
		if c.ses.gone || c.ses.polls != c.number {
			return claim{}, false
		}
		i := (c.scan.start.topic + c.scan.round) % topics
		sub := c.ses.subs[i]
		if !sub.bound {
			continue
		}
		if sub.owners.stale() {
			c.s.reassign(sub)
			if c.ses.gone || c.ses.polls != c.number || !sub.bound {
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
			cl.after = place{topic: i, partition: p + 1}
			if !cl.load {
				c.scan.next = p + 1
			}
			return cl, true
		}
	}
	return claim{}, false
}

// unable notes why a partition cannot be read. What passes by itself in a cluster is no failure: the client asks again.
func (c *collector) unable(err error) {
	if errors.Is(err, fetch.ErrNoMemory) {
		c.full = true
		return
	}
	if !c.s.cfg.Cluster.Standalone && (errors.Is(err, topology.ErrNotLeader) || errors.Is(err, offsets.ErrStale) || errors.Is(err, offsets.ErrCatchingUp) || errors.Is(err, fetch.ErrGap) || errors.Is(err, errUndecided)) {
		c.notLed = err
		return
	}
	c.failed = err
}

// nextCandidate is the first partition from p on that is in mask and may have something, or is open at some origin; a
// large number when there is none.
func (sub *subscription) nextCandidate(mask []uint64, p int) int {
	for w := p / 64; w < len(mask); w++ {
		word := mask[w] & (sub.feed.ready[w].Load() | sub.open[w])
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
	version, err := c.s.serve(sub.topic.PartitionToken(p))
	if err != nil {
		if !c.s.cfg.Cluster.Standalone && errors.Is(err, topology.ErrNotLeader) {
			c.s.ignore(sub.feed, p, sub.topic.PartitionToken(p))
			return claim{}, false
		}
		c.notLed = fmt.Errorf("%s/%d: %w", sub.name, p, err)
		return claim{}, false
	}
	cl := claim{sub: sub, feed: sub.feed, positions: sub.positions, topic: sub.topic, partition: p}
	if !sub.positions.IsLoaded(p, version) || c.s.undecided(sub, p, version) {
		cl.load = true
		return cl, true
	}
	cur := sub.cursor(c.s.positions, p, version)
	if cur.origin != c.ses {
		sub.rewind(p, cur)
		cur.origin = c.ses
	} else if (cur.next != cur.committed || len(cur.out) > 0) && !sub.feed.isSet(p) {
		return claim{}, false // open in this very answer, or given to this origin already
	}
	sub.feed.clear(p)
	cl.cursor, cl.turn, cl.from, cl.stored = cur, cur.turn, cur.next, cur.stored
	c.claimRetries(&cl)
	return cl, true
}

// taken is what was read under a claim.
type taken struct {
	next    topology.Offset  // the group reads on here
	version topology.Version // of the last record
	records int
	bytes   int
	size    core.Mark // of the body before
	reset   bool      // the position was outside the log, and the group begins at base
	base    topology.Offset
	failed  bool // there may be more, but it cannot be read

	again []again // retries
	more  bool    // there are more that are due

	many bool // as many chunks as fit may come, not one
}

// read fills the body from one partition.
func (c *collector) read(ctx context.Context, cl *claim) {
	log := cl.topic.Log(cl.partition)
	t := taken{next: cl.from, size: c.body.Mark(), many: allowsManyBatches(c.chunks, c.s.cfg.Logs.Info(log).HighWatermark-cl.from)}
	c.fillRetries(ctx, cl, &t)
	var err error
	if !c.full {
		err = c.fill(ctx, cl, log, &t)
	}
	if err != nil {
		c.unable(fmt.Errorf("read %s/%d at %d: %w", cl.topic.Name, cl.partition, t.next, err))
		t.failed = true
	}
	c.note(cl, &t, c.s.cfg.Logs.Info(log).HighWatermark)
}

// maxSkips bounds the reads of one claim that find nothing to deliver, so that a poll ends.
const maxSkips = 64

func (c *collector) fill(ctx context.Context, cl *claim, log topology.LogID, t *taken) error {
	for range maxSkips {
		if t.next == c.s.cfg.Logs.Info(log).HighWatermark {
			return nil
		}
		if more, err := c.fillPiece(ctx, cl, log, t); !more || err != nil {
			return err
		}
	}
	return nil
}

// fillPiece reads once. It tells whether there may be more for this answer.
func (c *collector) fillPiece(ctx context.Context, cl *claim, log topology.LogID, t *taken) (more bool, _ error) {
	// The pooled buffers stay pinned during the wait for a turn.
	if c.work.CatchUp && !c.work.Reserve(0, max(fetch.ReadBytes, c.bytes)) {
		return false, fetch.ErrNoMemory
	}
	if err := c.turn.Acquire(ctx, c.work.CatchUp || c.body.Mark().Bytes >= fetch.CatchUpBytes); err != nil {
		return false, err
	}
	defer c.turn.Release()
	r, err := c.s.reader.Read(ctx, c.work, &cl.topic, cl.partition, t.next, c.readBytes(t.many), &c.turn)
	var out *topology.OutOfRange
	if errors.As(err, &out) {
		c.reset(cl, t, out)
		return true, nil
	}
	if err != nil {
		return false, err
	}
	before := t.next
	c.noteDamage(cl, r.Damaged)
	whole := c.takeAll(cl, r.Chunks, t)
	if whole {
		t.next = max(t.next, r.Next)
	} else if r.Remote {
		c.s.reader.KeepRemote(log, t.next, r.Chunks)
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
	most := min(max(c.bytes, 1), fetch.ReadBytes)
	if guess := max(c.average, guessedRecord); c.records < most/guess {
		most = c.records * guess
	}
	return most
}

// guessedRecord is the bytes of a record of which nothing is known.
const guessedRecord = 1 << 10

// reset moves on from a position outside the log (P9). What retention has left is delivered, whatever the policy: that says where a
// group begins, not what it may miss.
func (c *collector) reset(cl *claim, t *taken, out *topology.OutOfRange) {
	to := out.Start
	if cl.stored && t.next > out.Start {
		to = resetOffset(c.ses.policy, out.Start, c.s.cfg.Logs.Info(cl.topic.Log(cl.partition)).HighWatermark)
	}
	c.s.log.Warn().Str("group", c.ses.group.name).Str("topic", cl.topic.Name).Int32("partition", int32(cl.partition)).
		Int64("position", int64(t.next)).Int64("offset", int64(to)).Int64("start", int64(out.Start)).Int64("end", int64(out.End)).
		Msg("the position of a group is outside the log: it continues elsewhere")
	c.s.metrics.reset()
	t.next = to
	if t.records == 0 {
		t.base, t.reset = to, true
	}
}

// takeAll takes records of chunks as long as they fit. It tells whether all of them did.
func (c *collector) takeAll(cl *claim, chunks []data.Chunk, t *taken) bool {
	if f, ok := c.body.Encoder.(core.BatchEncoder); ok {
		return c.takeStored(f, cl, chunks, t)
	}
	for i := range chunks {
		records, err := c.work.Decode(&chunks[i])
		if errors.Is(err, fetch.ErrNoMemory) {
			c.full = true
			return false
		}
		h := chunks[i].Header
		if err != nil { // its checksum holds, so it was stored like this
			c.noteDamage(cl, []data.OffsetRange{{From: max(t.next, h.BaseOffset), To: h.Next()}})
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

// takeStored is takeAll for a form that takes chunks as they are stored. Their records are counted by their headers.
func (c *collector) takeStored(f core.BatchEncoder, cl *claim, chunks []data.Chunk, t *taken) bool {
	for i := range chunks {
		h, size := chunks[i].Header, len(chunks[i].Bytes)
		first := max(t.next, h.BaseOffset)
		n := int(h.Next() - first)
		if n <= 0 {
			continue
		}
		if c.records <= 0 || size > c.bytes && !c.nothingYet() || !c.work.Reserve(size, size+fetch.MaxRecordEnvelope) {
			c.full = true
			return false
		}
		next, excluded := stretch(first, h.Next(), c.records, cl.excluded)
		if n = int(next-first) - len(excluded); n == 0 { // all that is left waits to be delivered again
			t.version, t.next = h.Version, next
			continue
		}
		if !f.AppendBatch(&core.BatchRun{
			Topic: &cl.topic, Partition: cl.partition, Version: h.Version, First: first, Next: next, Deliveries: 1, Excluded: excluded, Batch: chunks[i].Bytes,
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

// nothingYet tells whether the answer holds no record, so that the next one goes in whatever its size.
func (c *collector) nothingYet() bool { return len(c.answer.deliveries) == 0 && c.body.Empty() }

// fitting returns how many of records go into the response, and their cost, and reserves their
// memory. Unless many is set, the byte limit splits only the first batch of a response.
func (c *collector) fitting(records []recordbatch.Record, many bool) (n, cost int) {
	first := c.nothingYet()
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

// note makes what was read a delivery, if the claim still holds. Otherwise it is taken out of the body.
func (c *collector) note(cl *claim, t *taken, highWatermark topology.Offset) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	sub, cur := cl.sub, cl.cursor
	c.s.reassign(sub)
	if c.ses.gone || sub.feed != cl.feed || sub.cursors[cl.partition] != cur || cur.turn != cl.turn || sub.owners.of(cl.partition) != c.ses.member.id {
		c.handBack(cl, t)
		return
	}
	if t.next != highWatermark || t.failed || t.more {
		cl.feed.set(cl.partition)
	}
	if len(t.again) > 0 {
		c.noteRetries(cl, t)
		c.s.metrics.delivered(len(t.again), 0)
		c.ses.place = cl.after
	}
	if t.next == cl.from {
		return
	}
	d := delivery{
		sub: sub, partition: cl.partition, start: cl.topic.PartitionToken(cl.partition), cursor: cur, turn: cl.turn,
		to: t.next, version: t.version, excluded: cl.excluded,
	}
	if t.reset {
		if cur.next != cur.committed { // what is open before is no part of the log any more
			sub.rewind(cl.partition, cur)
			cur.origin = c.ses
			d.turn = cur.turn
		}
		// Nothing can be read at the position it had, and a log that lost its tail grows past that position again:
		// so the new one holds at once, also where it lies before the old one.
		cur.next = t.base
		c.s.commitTo(c.ses, &d, t.base, offsets.ByReset)
	}
	if t.records == 0 && !t.reset && cur.next != cur.committed {
		if !c.ses.passAhead(sub, cl.partition, cur, t.next) {
			sub.rewind(cl.partition, cur)
		}
		c.ses.signal()
		return
	}
	if t.records == 0 {
		// Nothing to deliver on the way, so there is nothing to wait for either.
		cur.next = t.next
		c.s.commitTo(c.ses, &d, t.next, offsets.BySkip)
		if t.next != highWatermark && !t.failed && len(t.again) == 0 {
			c.ses.signal() // a poll that waits goes on behind what it skipped
		}
		return
	}
	sub.moveTo(cl.partition, cur, t.next)
	c.answer.deliveries = append(c.answer.deliveries, d)
	c.s.metrics.delivered(t.records, t.bytes)
	c.ses.place = cl.after
}

// handBack takes what was read under a claim that does not hold any more out of the body. The claim has hidden from the
// others that there are records, so whoever owns the partition now looks again. The caller holds group.mu.
func (c *collector) handBack(cl *claim, t *taken) {
	c.body.Truncate(t.size)
	cl.feed.set(cl.partition)
	cl.sub.wakeOwner(cl.partition, c.ses)
}

// end makes what was gathered the open answer of the session.
func (c *collector) end(ctx context.Context) (*answer, core.PollOutcome, error) {
	g := c.ses.group
	g.mu.Lock()
	defer g.mu.Unlock()
	a := c.answer
	c.ses.open = a
	c.ses.far = c.body.Mark().Bytes >= fetch.CatchUpBytes
	switch {
	case c.ses.gone:
		c.ses.open = nil
		c.ses.giveBackOne(a)
		c.ses.wakeSiblings()
		return nil, core.PollEmpty, core.ErrNotRegistered
	case c.ses.polls != c.number:
		c.ses.open = nil
		c.ses.giveBackOne(a)
		c.ses.wakeSiblings()
		return nil, core.PollSuperseded, nil
	case ctx.Err() != nil:
		c.ses.open = nil
		c.ses.giveBackOne(a)
		c.ses.wakeSiblings()
		return nil, core.PollEmpty, ctx.Err()
	case len(a.deliveries) > 0:
		return a, core.PollRecords, nil
	}
	c.ses.open = nil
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

func (c *collector) noteDamage(cl *claim, ranges []data.OffsetRange) {
	for _, r := range ranges {
		c.damaged = append(c.damaged, core.LostRange{Topic: cl.topic.Name, Partition: cl.partition, From: r.From, To: r.To})
		c.s.logDamage(c.ses.group.name, cl.topic.Name, cl.partition, r)
	}
}
