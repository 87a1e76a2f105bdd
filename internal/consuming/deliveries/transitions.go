package deliveries

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Every change of a cursor, a response or a probe is in this file. A cursor is "unsettled" while a
// consumer has records of it, and "in handover" if the owner has changed since they were delivered.
//
//	Event                          Cursor                             Open responses           Function
//	the topic is deleted           dropped                            revoked                  Reset
//	first poll of a generation     starts at the stored offset        older ones are revoked   Readable
//	a poll finds another's claim   rewound                            the other's are revoked  Claim
//	a poll reads records           next advances                      one is added             Deliver, Open
//	a poll reads only gaps         committed advances if settled      else the last run grows  Deliver
//	a poll is outside the log      rewound, and moved into the log    revoked                  Deliver
//	the write fails                next goes back before the records  that one closes          Abandon
//	the next poll                  the same, for each that closes     prefetched ones stay     KeepUpTo, KeepAll
//	ack, commit                    committed advances                 close, up to that one    Commit
//	commit of offsets              committed advances                 stay open                CommitPart
//	nack                           unchanged; a retry is settled      stay open                Nack
//	release from an offset         next goes back to it               stay open, shortened     ReleaseFrom
//	goodbye, commit with ack=none  rewound                            all close                ReleaseAll
//	timeout, crash                 rewound; the records are suspects  revoked                  Fail
//	rebalance, cursor is settled   rewound, which only ends claims    have nothing to lose     Rebalance
//	rebalance, it is unsettled     in handover: nobody may read it    stay open and current    Rebalance
//	it is settled in handover      the new owner may read it          unchanged                moveNext
//	the handover times out         rewound                            revoked                  AwaitsHandover
//	seek, skip                     rewound, and moved to the target   revoked                  Seek
//	failover                       stays behind, and is never read    revoked                  (check fails)
//	a transaction takes records    has a hold: nobody may use it      close, or stay if a part Hold, HoldPart
//	the transaction commits        committed advances                 unchanged                Resolve
//	the transaction aborts         rewound                            revoked                  Resolve
//
// "Revoked" concerns only the deliveries of that partition. Their response stays open.
//
//	Event                          This broker                                                 Function
//	a poll has a probe to send     waits until the consumer is settled here, then asks peers   PlanResponse
//	a poll follows a probe         waits until the probe is settled, here or at its peer       PlanResponse
//	the peers have answered        sends if none objects, and none announced a probe since     PeersAnswered
//	a peer announces a probe       pauses, and objects while the consumer is unsettled here    PeerAnnouncesProbe
//	both have a probe to send      the lower ordinal goes first                                PeerAnnouncesProbe

// Reset drops all cursors and partitions of t.
func (t *Topic) Reset() {
	t.cursors = nil
	t.unsettled = nil
	t.losses = nil
}

// Grow gives t so many partitions. Cursors and deliveries stay valid.
func (t *Topic) Grow(partitions int) {
	if t.cursors == nil {
		t.cursors = map[topology.Partition]*Cursor{}
	}
	words := (partitions + 63) / 64
	t.unsettled = append(t.unsettled, make([]uint64, words-len(t.unsettled))...)
}

// Readable returns the cursor of p in the generation that this broker leads, or nil during a hold or a
// handover. The end of either wakes the owner. The group's offsets must be loaded for that generation.
func (t *Topic) Readable(p topology.Partition, start token.Token, version topology.Version, now time.Time) *Cursor {
	if t.host.HasHold(p) { // H1
		return nil
	}
	c := t.cursors[p]
	if c == nil || c.Version != version {
		offset, stored := t.host.Stored(p) // a group without one starts at the beginning
		c = &Cursor{topic: t, Partition: p, Start: start, Version: version, committed: offset, stored: stored}
		t.cursors[p] = c
		c.moveNext(offset)
	}
	if t.AwaitsHandover(p, now) {
		return nil
	}
	return c
}

// Claim makes c the reader of a cursor that its member owns. It returns false if there is nothing to
// read. isReady means that the partition was marked ready since the last claim.
func (c *Consumer) Claim(cursor *Cursor, isReady bool) (Claim, bool) {
	if cursor.reader != c {
		cursor.rewind()
		cursor.reader = c
	} else if !cursor.isSettled() && !isReady {
		return Claim{}, false
	}
	return Claim{From: cursor.next, HasStored: cursor.stored, cursor: cursor, epoch: cursor.epoch}, true
}

// Deliver adds a read to r, which is not open yet. The claim must not be revoked or leave a gap.
func (c *Consumer) Deliver(r *Response, cl *Claim, read *Read, store func(Write)) Progress {
	cursor := cl.cursor
	cursor.waits = read.Waits
	for _, again := range read.Retries {
		if cursor.retries == nil {
			cursor.retries = map[topology.Offset]*offsets.Retry{}
		}
		offset := again.Retry.Offset
		cursor.retries[offset] = again.Retry
		cursor.moveNext(cursor.next)
		r.Deliveries = append(r.Deliveries, Delivery{Cursor: cursor, epoch: cl.epoch, to: offset + 1, version: again.Version, retry: again.Retry})
	}
	if read.Next == cl.From {
		return Unmoved
	}

	run := Delivery{Cursor: cursor, epoch: cl.epoch, to: read.Next, version: read.Version, records: read.Records, excluded: read.Excluded}
	if read.WasReset {
		if cursor.next != cursor.committed { // the unsettled records are no longer in the log
			cursor.rewind()
			cursor.reader = c
			run.epoch = cursor.epoch
		}
		// Commit the reset at once, even backwards. A log that lost its tail would otherwise grow past
		// the old offset again.
		cursor.next = read.Base
		run.commit(read.Base, offsets.ByReset, store)
	}
	switch {
	case read.Records > 0:
		cursor.moveNext(read.Next)
		r.Deliveries = append(r.Deliveries, run)
		return Delivered
	case cursor.next == cursor.committed:
		cursor.next = read.Next
		run.commit(read.Next, offsets.BySkip, store)
		return Skipped
	}
	c.extendLastRun(cursor, read.Next)
	return Deferred
}

// extendLastRun makes the commit of the newest open run pass a range without records.
func (c *Consumer) extendLastRun(cursor *Cursor, to topology.Offset) {
	for _, r := range slices.Backward(c.open) {
		for i := range r.Deliveries {
			d := &r.Deliveries[i]
			if d.retry == nil && d.Cursor == cursor && d.isCurrent() {
				d.to = to
				cursor.moveNext(to)
				return
			}
		}
	}
	cursor.rewind()
}

// Open makes r the latest response. Its poll began with KeepUpTo or KeepAll.
func (c *Consumer) Open(r *Response) {
	c.open = append(c.open, r)
	c.hasLatest = true
}

// EndPoll records whether a poll has returned records.
func (c *Consumer) EndPoll(number uint64, hasRecords bool) {
	c.empty = number
	if hasRecords {
		c.empty = 0
	}
}

// Register records that the consumer has registered again. That alone is no sign of a crash, since
// clients also register as a heartbeat.
func (c *Consumer) Register() {
	if newest := c.Newest(); newest != nil {
		c.registered = newest.Number
	}
}

// Abandon releases a response that did not reach the client (D1). It is the latest, or was never opened.
func (c *Consumer) Abandon(r *Response) {
	if c.Latest() == r {
		c.open = c.open[:len(c.open)-1]
		c.hasLatest = false
	}
	c.release(r)
}

// KeepUpTo begins a poll. The responses up to number stay open, because the client has prefetched them.
// Later ones never arrived or were declined, and are released.
func (c *Consumer) KeepUpTo(number uint64) {
	keep := 0
	for keep < len(c.open) && c.open[keep].Number <= number {
		keep++
	}
	released := c.open[keep:]
	c.open = c.open[:keep:keep]
	for _, r := range released {
		c.release(r)
	}
	c.KeepAll()
}

// KeepAll begins a poll of a client that has all open responses. It merges the oldest ones beyond
// MaxPrefetched. A merged response has the id of the newer one, and one run for each partition.
func (c *Consumer) KeepAll() {
	c.hasLatest = false
	for len(c.open) > MaxPrefetched {
		older, merged := c.open[0], *c.open[1]
		merged.oldest = cmp.Or(older.oldest, older.Number)
		merged.Deliveries = nil
		for _, at := range byPartition(c.open[:2]) {
			for _, d := range at.all() {
				merged.Deliveries = append(merged.Deliveries, *d)
			}
		}
		c.open = append([]*Response{&merged}, c.open[2:]...)
	}
}

// release has the records of r, which is not open, delivered again. It rewinds a cursor only if that
// revokes no open delivery.
func (c *Consumer) release(r *Response) {
	kept := byPartition(c.open)
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		if !d.isCurrent() {
			continue
		}
		cursor := d.Cursor
		earlier, hasEarlier := kept[cursor.Name()]
		switch {
		case d.retry != nil:
			d.dropRetry()
			cursor.readAgainFrom(cursor.next)
		case hasEarlier && earlier.run == nil: // only retries
			cursor.readAgainFrom(cursor.committed)
		case !hasEarlier, !earlier.run.isSameEpoch(d), earlier.run.to < cursor.committed:
			cursor.rewind()
		case earlier.run.to < cursor.next:
			cursor.readAgainFrom(earlier.run.to)
		}
	}
}

// Commit commits the open responses up to last, and closes them. It returns how many deliveries it has
// committed, and the partitions of the others. If it has committed none, err is the reason.
func (c *Consumer) Commit(last *Response, why offsets.Reason, store func(Write)) (committed int, rejected []core.PartitionName, err error) {
	c.confirmUpTo(last)
	for _, r := range c.closeUpTo(last) {
		for i := range r.Deliveries {
			d := &r.Deliveries[i]
			if d.shortened && d.to <= d.Cursor.committed { // the next owner may have taken over
				committed++
				continue
			}
			if reason := d.check(); reason != nil {
				d.rewind()
				rejected = append(rejected, d.Cursor.Name())
				err = reason
				continue
			}
			d.commit(d.to, why, store)
			committed++
		}
	}
	if committed == 0 {
		return 0, rejected, err
	}
	c.LastCommit = LastCommit{Number: last.Number, Rejected: rejected}
	return committed, rejected, nil
}

// ForgetCommit records that the last commit can never be stored, because its generation has ended.
func (c *Consumer) ForgetCommit() {
	c.LastCommit.Number = 0
	c.Lost = true
}

// closeUpTo removes and returns the open responses up to last.
func (c *Consumer) closeUpTo(last *Response) []*Response {
	closed := c.upTo(last)
	if len(closed) == len(c.open) {
		c.open = nil
		c.hasLatest = false
	} else {
		c.open = slices.Clone(c.open[len(closed):])
	}
	return closed
}

// CommitPart commits some offsets and retries of the open responses up to last, all or none.
func (c *Consumer) CommitPart(last *Response, part core.PartialCommit, store func(Write)) error {
	c.confirmUpTo(last)
	open := byPartition(c.upTo(last))
	if len(open) == 0 {
		return ErrNothingOpen
	}
	retries, err := c.checkPart(open, last, part)
	if err != nil {
		return err
	}
	for _, d := range retries {
		d.commit(d.to, offsets.ByCommit, store)
	}
	for _, end := range part.Offsets {
		run := open[nameOf(end)].run
		if run != nil && end.Offset >= run.Cursor.committed {
			run.commit(min(end.Offset, run.to), offsets.ByCommit, store)
		}
	}
	return nil
}

// commit commits a retry, or a run up to offset. Only a reset moves the committed offset backwards.
func (d *Delivery) commit(offset topology.Offset, why offsets.Reason, store func(Write)) {
	c := d.Cursor
	if d.retry != nil {
		if d.isUnsettledRetry() { // otherwise it was nacked again, and may have been redelivered
			d.dropRetry()
			store(Write{PartitionName: c.Name(), Reason: why, IsRetry: true, Offset: d.to - 1})
		}
		return
	}
	if offset <= c.committed && c.stored && why != offsets.ByReset {
		return
	}
	c.moveCommitted(offset)
	stopsAtFailure := offset != d.to && d.isNacked(offset-1)
	success := len(d.nacked) < d.records && !stopsAtFailure
	store(Write{PartitionName: c.Name(), Reason: why, Offset: offset, Version: d.version, Success: success})
}

// Nack marks r as failed, and reports whether it was marked before. The caller stores its retry, so a
// commit may pass it.
func (r Record) Nack() (isRepeated bool) {
	d := r.Delivery
	isRepeated = d.isNacked(r.Offset)
	if d.nacked == nil {
		d.nacked = map[topology.Offset]struct{}{}
	}
	d.nacked[r.Offset] = struct{}{}
	d.dropRetry()
	return isRepeated
}

// MarkStored returns the committed offset, and whether the caller must store it. Every stored retry
// needs an offset beside it.
func (c *Cursor) MarkStored() (committed topology.Offset, isNew bool) {
	isNew = !c.stored
	c.stored = true
	return c.committed, isNew
}

// ReleaseFrom gives back the delivered records of each partition from an offset on, as if they had never
// been delivered. Earlier records and retries stay open. A member can thus end a handover without
// processing what it has prefetched, and without disturbing its other partitions (D7).
//
// It fails with core.ErrRevoked if a concurrent poll is delivering more of a partition.
func (c *Consumer) ReleaseFrom(list []core.PartitionOffset) (err error) {
	runs := map[core.PartitionName][]*Delivery{}
	for _, r := range c.open {
		for i := range r.Deliveries {
			if d := &r.Deliveries[i]; d.retry == nil {
				runs[d.Cursor.Name()] = append(runs[d.Cursor.Name()], d)
			}
		}
	}
	for _, from := range list {
		if open := runs[nameOf(from)]; len(open) > 0 {
			err = cmp.Or(err, shorten(open, from.Offset))
		}
	}
	return err
}

// shorten ends the open runs of one partition, oldest first, at an offset.
func shorten(runs []*Delivery, end topology.Offset) error {
	newest := runs[len(runs)-1]
	c := newest.Cursor
	end = max(end, c.committed)
	if newest.isCurrent() && end < c.next {
		if newest.to != c.next {
			return core.ErrRevoked // an ack of the concurrent poll would pass the released records
		}
		c.readAgainFrom(end)
		c.topic.host.WakeOwner(c.Partition)
	}
	for _, d := range runs {
		d.to = min(d.to, end)
		d.shortened = true
	}
	return nil
}

// ReleaseAll closes all responses, and has their records delivered again.
func (c *Consumer) ReleaseAll() {
	released := c.open
	c.open = nil
	c.hasLatest = false
	for _, r := range released {
		for i := range r.Deliveries {
			r.Deliveries[i].rewind()
		}
	}
}

// Fail rewinds the cursors of which a consumer had records when it timed out or crashed, and returns
// those records. retried returns the ascending offsets of a partition that have a stored retry.
func (c *Consumer) Fail(retried func(core.PartitionName) []topology.Offset) (list []Suspects) {
	total := 0
	for _, cursor := range c.unsettledCursors() {
		s := Suspects{Cursor: cursor, First: cursor.committed, End: cursor.next, wasProbe: c.isProbing}
		s.Retries = slices.Collect(maps.Values(cursor.retries))
		s.Records = int(cursor.next - cursor.committed)
		for _, offset := range retried(cursor.Name()) {
			if offset < cursor.committed || offset >= cursor.next {
				continue
			}
			s.Records--
			if offset == s.First {
				s.First++
			}
		}
		total += s.Records + len(s.Retries)
		list = append(list, s)
		cursor.rewind()
	}
	for i := range list {
		list[i].IsOnlyRecord = total == 1
		list[i].ProbeSize = max(1, total/probeFanout)
	}
	return list
}

// Rebalance records a new assignment, in which the partitions that hasMoved selects have another owner.
// The assignment is published at once, so brokers need not agree on the state of a handover.
func (t *Topic) Rebalance(hasMoved func(topology.Partition) bool, now time.Time) {
	for p, c := range t.cursors {
		if !hasMoved(p) {
			continue
		}
		if c.isSettled() {
			c.rewind()
		} else if c.handoverBy.IsZero() {
			c.handoverBy = now.Add(HandoverTimeout)
		}
	}
}

// AwaitsHandover reports whether p is in handover. It ends a handover that has timed out.
func (t *Topic) AwaitsHandover(p topology.Partition, now time.Time) bool {
	c := t.cursors[p]
	if c == nil || c.handoverBy.IsZero() {
		return false
	}
	if now.Before(c.handoverBy) {
		return true
	}
	c.rewind()
	return false
}

// Seek moves the cursor of p to an offset that the caller has stored.
func (t *Topic) Seek(p topology.Partition, to topology.Offset) {
	delete(t.losses, p)
	if c := t.cursors[p]; c != nil {
		c.rewind()
		c.next = to
		c.moveCommitted(to)
	}
	t.host.MarkReady(p)
}

// Hold closes the responses up to pollID, and returns the holds that the caller must store. It fails,
// and changes nothing, unless all of their deliveries may be committed.
func (c *Consumer) Hold(pollID string) (map[core.PartitionName]offsets.Hold, error) {
	last := c.Find(pollID)
	if last == nil {
		return nil, core.ErrUnknownPoll
	}
	for _, r := range c.upTo(last) {
		for i := range r.Deliveries {
			if err := r.Deliveries[i].check(); err != nil {
				return nil, err
			}
		}
	}
	c.confirmUpTo(last)
	holds := map[core.PartitionName]offsets.Hold{}
	for name, at := range byPartition(c.closeUpTo(last)) {
		holds[name] = at.asHold()
	}
	return holds, nil
}

// HoldPart is like Hold for the uncommitted records of one partition below end, or only for the last of
// them if that is a retry. The response stays open. A second transaction for these records still fails:
// at first on the hold, and then because they are committed or rewound.
func (c *Consumer) HoldPart(pollID string, end core.PartitionOffset) (map[core.PartitionName]offsets.Hold, error) {
	d := findRecord(c.upTo(c.FindContaining(pollID)), nameOf(end), end.Offset-1)
	if d == nil {
		return nil, core.ErrRevoked
	}
	if err := d.check(); err != nil {
		return nil, err
	}
	if d.isNacked(end.Offset - 1) {
		return nil, core.ErrRevoked
	}
	c.confirmUpTo(c.FindContaining(pollID))
	hold := offsets.Hold{Offset: end.Offset, Version: d.version}
	if d.retry != nil {
		hold = partitionDeliveries{retries: []*Delivery{d}}.asHold()
	}
	return map[core.PartitionName]offsets.Hold{nameOf(end): hold}, nil
}

// Resolve applies the outcome of a hold on p, which the caller has stored (H3).
func (t *Topic) Resolve(p topology.Partition, hold *offsets.Hold, commit bool) {
	switch c := t.cursors[p]; {
	case c == nil: // an earlier leader has placed the hold
	case commit:
		for _, offset := range hold.Retries {
			delete(c.retries, offset)
		}
		c.next = max(c.next, hold.Offset)
		c.moveCommitted(max(c.committed, hold.Offset))
	default:
		c.rewind()
	}
	t.host.MarkReady(p)
	t.host.WakeOwner(p)
}

// Plan tells a poll of a group with countTimeouts whether it may build a response.
type Plan struct {
	Wait     bool // not now
	AskPeers bool // only if PeersAnswered says so

	hasProbe   bool
	peerProbes uint64
}

// PlanResponse is the first step of such a poll. hasProbe means that suspects await delivery to c.
func (c *Consumer) PlanResponse(hasProbe bool, now time.Time) Plan {
	c.probeBy = time.Time{}
	if hasProbe {
		c.probeBy = now.Add(probeClaim)
	}
	isExclusive := hasProbe || c.isProbing
	if isExclusive && len(c.unsettledCursors()) > 0 {
		return Plan{Wait: true}
	}
	peerMayProbe := c.peerProbes != c.peerProbesOK
	return Plan{AskPeers: hasProbe || peerMayProbe, hasProbe: hasProbe, peerProbes: c.peerProbes}
}

// PeersAnswered reports whether the poll that made a plan must wait after all.
func (c *Consumer) PeersAnswered(plan Plan, objected bool) (wait bool) {
	if objected || c.peerProbes != plan.peerProbes {
		return true
	}
	if !plan.hasProbe {
		c.peerProbesOK = plan.peerProbes
	}
	return false
}

// BeginResponse records that a poll that need not wait is reading, until EndResponse.
func (c *Consumer) BeginResponse(isProbe bool) {
	c.isProbing = isProbe
	c.isBuilding = true
}

// EndResponse follows BeginResponse.
func (c *Consumer) EndResponse() { c.isBuilding = false }

// PeerAnnouncesProbe reports whether a peer's probe must wait. goesFirst means that this broker has the
// lower ordinal.
func (c *Consumer) PeerAnnouncesProbe(goesFirst bool, now time.Time) (objects bool) {
	if goesFirst && now.Before(c.probeBy) {
		return true
	}
	c.peerProbes++
	return c.hasRecords()
}

// IsProbed reports whether this broker has a probe for c, sent or not. A peer's response must then wait.
func (c *Consumer) IsProbed(now time.Time) bool {
	return now.Before(c.probeBy) || (c.isProbing && c.hasRecords())
}

func (c *Consumer) hasRecords() bool { return c.isBuilding || len(c.unsettledCursors()) > 0 }

// The transitions above are made of the following steps.

// rewind rewinds the cursor of d, unless it has been rewound since.
func (d *Delivery) rewind() {
	if d.isCurrent() {
		d.Cursor.rewind()
	}
}

// dropRetry removes d from the unsettled retries, if it is one of them.
func (d *Delivery) dropRetry() {
	if d.isUnsettledRetry() {
		delete(d.Cursor.retries, d.to-1)
		d.Cursor.moveNext(d.Cursor.next)
	}
}

// rewind revokes all claims and deliveries of c, and has the unsettled records delivered again.
func (c *Cursor) rewind() {
	c.epoch++
	c.reader = nil
	if !c.isSettled() {
		c.retries = nil
		c.waits = false // that was found at a later offset
		c.readAgainFrom(c.committed)
	}
}

func (c *Cursor) readAgainFrom(offset topology.Offset) {
	c.moveNext(offset)
	c.topic.host.MarkReady(c.Partition)
}

// moveCommitted sets the committed offset, which must not exceed c.next.
func (c *Cursor) moveCommitted(offset topology.Offset) {
	c.committed = offset
	c.stored = true
	c.moveNext(c.next)
}

// moveNext sets the next offset to read. It follows every change that can settle or unsettle c.
func (c *Cursor) moveNext(offset topology.Offset) {
	c.next = offset
	t, p := c.topic, c.Partition
	if !c.isSettled() {
		t.unsettled[p/64] |= 1 << (p % 64)
		return
	}
	t.unsettled[p/64] &^= 1 << (p % 64)
	if !c.handoverBy.IsZero() {
		c.handoverBy = time.Time{}
		t.host.MarkReady(p)
		t.host.WakeOwner(p)
	}
}
