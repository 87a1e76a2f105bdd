package leader

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/consuming/deliveries"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// collector builds one response. It claims each partition in turn, reads it without a lock, and
// records the delivery if the claim is still valid.
type collector struct {
	dp     *Dispatcher
	ses    *LocalSession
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

	claim    claim        // of the partition that is being read
	progress readProgress // likewise

	response     *members.Transfer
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

// claim is a deliveries.Claim with what the collector needs to read without the lock.
type claim struct {
	deliveries.Claim
	sub       *members.Subscription
	ready     *members.ReadySet
	offsets   *offsets.Topic
	topic     topology.Topic
	partition topology.Partition
	due       []*offsets.Retry  // delivered first
	excluded  []topology.Offset // skipped by the normal read
	load      bool              // nothing is claimed; load the offsets first
	after     scanPosition
}

func newCollector(ctx context.Context, dp *Dispatcher, ses *LocalSession, number uint64, body *fetch.Response, q *Query, mem *fetch.Reservation) *collector {
	c := &collector{
		dp: dp, ses: ses, number: number, body: body, work: body.Begin(mem),
		bytes: mem.ResponseBytes(q.MaxBytes), records: q.MaxRecords, batching: q.Batching,
		oversize: q.MaxBytes > dp.cfg.Reads.Limits.MaxBytes, paused: q.Paused,
	}
	c.slot.Semaphore = dp.cfg.Reads.Reader.CatchUp
	now := dp.cfg.Now()
	c.response = ses.NewResponse(ctx, number, now)
	canCatchUp := mem.ResponseBytes(fetch.CatchUpBytes) == fetch.CatchUpBytes
	ses.Group.Lock()
	c.sharing = sharing{minRecords: max(1, q.MinTurn), recent: ses.pace.recent(now)}
	c.scan.start = ses.scanFrom
	c.scan.next = ses.scanFrom.partition
	c.work.CatchUp = ses.catchingUp && canCatchUp
	ses.Group.Unlock()
	return c
}

func (c *collector) collect(ctx context.Context) {
	settings, _ := c.dp.cfg.Settings.Get(c.ses.Group.Name)
	c.isolating = settings.CountTimeouts
	if c.isolating {
		if !c.beginIsolated(ctx) {
			c.owns = true // the response is empty, not unassigned
			return
		}
		defer c.endIsolated()
	}
	cl := &c.claim
	var loaded scanPosition // the partition loaded last
	for !c.full && ctx.Err() == nil && c.claimNext() {
		if !cl.load {
			c.read(ctx, cl)
			continue
		}
		err := offsets.ErrStale // if the generation changed again during the load
		if cl.after != loaded {
			loaded = cl.after
			err = c.dp.cfg.Members.Binder.LoadPartition(ctx, cl.sub, cl.topic, cl.offsets, cl.partition)
		}
		if err != nil {
			c.fail(err)
			c.scan.next++
		}
	}
}

// claimNext sets c.claim to the next partition that may have records for the session, if there is one.
func (c *collector) claimNext() bool {
	g := c.ses.Group
	g.Lock()
	defer g.Unlock()
	topics := len(c.ses.Subs)
	for ; c.scan.round <= topics; c.scan.round, c.scan.next = c.scan.round+1, 0 {
		if c.ses.Closed || c.ses.Polls != c.number {
			return false
		}
		i := (c.scan.start.topic + c.scan.round) % topics
		sub := c.ses.Subs[i]
		if !sub.Bound {
			continue
		}
		if sub.Owners.Stale() {
			sub.Reassign()
			if c.ses.Closed || c.ses.Polls != c.number || !sub.Bound {
				continue
			}
		}
		mask := sub.Owners.Mask(c.ses.ID)
		c.owns = c.owns || mask != nil
		end := sub.Topic.Partitions
		if c.scan.round == topics {
			end = min(end, c.scan.start.partition)
		}
		for p := sub.NextCandidate(mask, c.scan.next); p < end; p = sub.NextCandidate(mask, p+1) {
			c.scan.next = p
			if !c.claimPartition(sub, topology.Partition(p)) {
				continue
			}
			c.claim.after = scanPosition{topic: i, partition: p + 1}
			if !c.claim.load {
				c.scan.next = p + 1
			}
			return true
		}
	}
	return false
}

// fail records a read error. Transient errors do not fail the poll if another broker may be able to
// serve the partition; the client polls again.
func (c *collector) fail(err error) {
	othersMayServe := isTransient(err) && !c.dp.cfg.Cluster.IsSoleReplica()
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
	return moved || incomplete || errors.Is(err, members.ErrNoInitialOffset)
}

// claimPartition sets c.claim to p, unless the session must not read it now. The caller holds the
// group's lock.
func (c *collector) claimPartition(sub *members.Subscription, p topology.Partition) bool {
	if c.probe != nil && (c.probe.sub != sub || c.probe.partition != p) {
		return false
	}
	if slices.Contains(c.paused, core.PartitionName{Topic: sub.Name, Partition: p}) {
		return false
	}
	start := sub.Topic.PartitionToken(p)
	version, err := c.dp.cfg.Cluster.Lease.Serve(start)
	if errors.Is(err, topology.ErrNotLeader) {
		sub.Ignore(p, start)
		return false
	}
	if err != nil {
		c.notLed = fmt.Errorf("%s/%d: %w", sub.Name, p, err)
		return false
	}
	cl := &c.claim
	*cl = claim{sub: sub, ready: sub.Ready, offsets: sub.Offsets, topic: sub.Topic, partition: p}
	if !sub.IsLoaded(p, version) {
		cl.load = true
		return true
	}

	now := c.dp.cfg.Now()
	cursor := sub.Cursors.Readable(p, start, version, now)
	if cursor == nil {
		return false
	}
	if c.missedProbe(sub, p, now) {
		time.AfterFunc(probeRecheck, c.ses.Signal)
		return false
	}
	var ok bool
	cl.Claim, ok = c.ses.Deliveries.Claim(cursor, sub.Ready.IsSet(p))
	if !ok {
		return false
	}
	sub.ClearReady(p)
	c.claimRetries(cl, now)
	return true
}

// recordDelivery turns a read into a delivery, or discards it if the claim was revoked. end is the
// offset up to which the partition can be read.
func (c *collector) recordDelivery(cl *claim, t *readProgress, end topology.Offset) {
	ses, sub := c.ses, cl.sub
	ses.Group.Lock()
	defer ses.Group.Unlock()
	sub.Reassign()
	isOwner := !ses.Closed && sub.Ready == cl.ready && sub.Owners.Of(cl.partition) == ses.ID
	if !isOwner || cl.IsRevoked() {
		c.discard(cl, t)
		return
	}
	if cl.LeavesGap() {
		c.discard(cl, t)
		ses.Signal()
		return
	}
	c.addLosses(cl, t)
	c.nameLosses(cl)
	hasRecords := t.Next != end && !t.Waits // a partition that waits is woken, and needs no share of responses
	if hasRecords || t.failed || t.more {
		sub.MarkReady(cl.partition)
	}

	progress := ses.Deliveries.Deliver(&c.response.Response, &cl.Claim, &t.Read, func(w deliveries.Write) { c.dp.commits.write(ses, w) })
	if len(t.Retries) > 0 {
		c.dp.cfg.Reads.Delivered(len(t.Retries), 0)
		ses.scanFrom = cl.after
	}
	switch progress {
	case deliveries.Delivered:
		c.dp.cfg.Reads.Delivered(t.Records, t.bytes)
		ses.scanFrom = cl.after
	case deliveries.Deferred:
		ses.Signal()
	case deliveries.Skipped:
		if t.Next != end && !t.failed && len(t.Retries) == 0 {
			ses.Signal() // a long poll continues after the skipped range
		}
	}
}

// discard removes the records of a revoked claim from the body. Claiming cleared the ready bit, so
// it restores the bit and wakes the owner. The caller holds the group's lock.
func (c *collector) discard(cl *claim, t *readProgress) {
	c.body.Truncate(t.size)
	cl.ready.Set(cl.partition)
	cl.sub.WakeOwnerExcept(cl.partition, c.ses.Session)
}

// finish makes the collected deliveries the session's latest open response.
func (c *collector) finish(ctx context.Context) (*members.Transfer, core.PollOutcome, error) {
	ses := c.ses
	ses.Group.Lock()
	defer ses.Group.Unlock()
	ses.pace.bytes += c.scanned
	ses.catchingUp = c.body.Mark().Bytes >= fetch.CatchUpBytes
	switch {
	case ses.Closed:
		ses.Abandon(c.response)
		return nil, core.PollEmpty, core.ErrNotRegistered
	case ses.Polls != c.number:
		ses.Abandon(c.response)
		return nil, core.PollSuperseded, nil
	case ctx.Err() != nil:
		ses.Abandon(c.response)
		return nil, core.PollEmpty, ctx.Err()
	case len(c.response.Deliveries) > 0:
		ses.Open(c.response)
		return c.response, core.PollRecords, nil
	case c.failed != nil:
		return nil, core.PollEmpty, c.failed
	case c.notLed != nil:
		return nil, core.PollNotLeader, nil
	case !c.owns:
		return nil, core.PollUnassigned, nil
	}
	return nil, core.PollEmpty, nil
}
