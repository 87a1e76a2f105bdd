package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// sweepPeriod is how often a fetch or a session inspects all its partitions, for the changes that
// nothing signals: an expired lease, a revoked permission, retention, a follower that falls behind.
const sweepPeriod = time.Second

// recheckDelay is how often a waiting fetch inspects the partitions that are unavailable.
const recheckDelay = 50 * time.Millisecond

// fetchState is the state that a core.FetchSession keeps between fetches.
type fetchState struct {
	*fetch.Watch                  // its slots are the indexes of the partitions
	reads        []*partitionRead // by index; set only for the active partitions of a running fetch
	swept        time.Time
}

// partitionRead is the progress of an active partition within one fetch.
type partitionRead struct {
	fetch.BatchRead // Topic is nil if the partition cannot be read

	p     *core.PartitionFetch
	acked topology.Offset // the first high watermark that this leader saw
	due   bool            // in batchFetch.due
}

// batchFetch is a call of FetchBatches. It makes passes until it has enough to respond:
//
//  1. The first and the last pass inspect the active partitions: without a session, all of them.
//  2. Each pass also inspects the partitions whose logs have changed or that were unavailable. They
//     become active.
//  3. A pass inspects all partitions after a change of leader or the deletion of a topic, and every
//     sweepPeriod.
//
// Records are read only in a pass that has just checked the partition's lease, so skipping an idle
// partition can delay an error, but never serves anything stale.
//
// A waiting fetch holds no memory. While it has less than MinBytes it reads only the new batches,
// to count them, and it reads everything again when it responds.
//
// An unavailable partition does not end the wait. A new leader's lease or a missing replica usually
// arrives sooner than a client would retry.
type batchFetch struct {
	*LeaderLogs
	core.BatchFetch
	state   *fetchState
	due     []*partitionRead // for the next or the running pass
	counted int              // bytes between the requested offsets and the From of the reads

	// Results of the latest pass.
	urgent    bool // a partition failed, reached a limit or has a closer replica
	redirects bool // an unavailable partition has a leader elsewhere
}

// FetchBatches implements core.Logs.
func (ll *LeaderLogs) FetchBatches(ctx context.Context, c core.Caller, r core.BatchFetch) (release func(), _ error) {
	ctx = core.WithCaller(ctx, c)
	if r.Session == nil {
		r.Session = new(core.FetchSession)
		defer r.Session.Close()
	}
	f := batchFetch{LeaderLogs: ll, BatchFetch: r}
	f.begin()
	defer f.end()
	deadline := time.Now().Add(min(r.Wait, ll.reads.Limits.Wait))
	for {
		now := time.Now()
		f.collectChanges(now)
		final := len(f.Partitions) == 0 || !now.Before(deadline)
		if final {
			f.rewind()
		}
		batches, err := f.read(ctx, now)
		if err != nil {
			return nil, err
		}
		done := final || f.urgent || f.counted+batches.Size >= r.MinBytes
		if done && f.counted == 0 {
			f.finish(batches)
			return batches.Release, nil
		}
		f.count(batches)
		if done {
			deadline = time.Time{}
			continue
		}
		if f.redirects && time.Until(deadline) > redirectWait {
			deadline = time.Now().Add(redirectWait)
		}
		select {
		case <-f.state.Wake:
		case <-time.After(min(f.recheckInterval(), time.Until(deadline))):
		case <-c.Draining:
			deadline = time.Time{}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// begin adapts the session's state to the partitions, and schedules the active ones.
func (f *batchFetch) begin() {
	if f.Session.State == nil {
		f.Session.State = &fetchState{Watch: f.reader.NewWatch()}
	}
	f.state = f.Session.State.(*fetchState)
	n := len(f.Partitions)
	f.state.Resize(n)
	if size := cap(f.state.reads); n > size || n < size/2 {
		f.state.reads = make([]*partitionRead, n, n+n/4)
	}
	f.state.reads = f.state.reads[:n]
	listed := f.Session.Active
	f.Session.Active = listed[:0] // schedule writes each index back
	f.schedule(listed)
}

func (f *batchFetch) end() {
	for _, i := range f.Session.Active {
		f.state.reads[i] = nil
	}
}

// collectChanges schedules the partitions that may have changed since the previous pass.
func (f *batchFetch) collectChanges(now time.Time) {
	changed, all := f.state.Take(nil)
	if all || now.Sub(f.state.swept) >= sweepPeriod {
		f.state.swept, changed = now, make([]int, len(f.Partitions))
		for i := range changed {
			changed[i] = i
		}
	}
	f.schedule(changed)
}

// schedule adds partitions to the next pass, and makes them active.
func (f *batchFetch) schedule(indexes []int) {
	var t *topology.Topic
	var unused []partitionRead
	for n, i := range indexes {
		r := f.state.reads[i]
		if r == nil {
			if len(unused) == 0 {
				unused = make([]partitionRead, len(indexes)-n)
			}
			r, unused = &unused[0], unused[1:]
			f.state.reads[i], f.Session.Active, r.p = r, append(f.Session.Active, i), &f.Partitions[i]
			if t = f.resolve(r, t); r.Topic != nil {
				f.state.Set(i, t.Log(r.Partition))
			}
		}
		if !r.due {
			r.due, f.due = true, append(f.due, r)
		}
	}
}

// resolve prepares r, unless its partition cannot be read. t caches the topic between calls.
func (f *batchFetch) resolve(r *partitionRead, t *topology.Topic) *topology.Topic {
	p := r.p
	if p.Topic == topology.GroupsTopic.Name {
		p.Err = errGroupsTopic
	}
	if p.Err != nil {
		return t
	}
	if t == nil || t.Name != p.Topic {
		t = f.findTopic(p.Topic)
	}
	if t == nil || p.TopicID != uuid.Nil && p.TopicID != t.ID {
		p.Err = topology.ErrUnknownTopic
		return t
	}
	r.BatchRead = fetch.BatchRead{Topic: t, Partition: p.Partition, From: p.Offset, MaxBytes: p.MaxBytes, SendFile: f.SendFile, Committed: f.ReadCommitted}
	r.AsStored = f.AsStored
	r.MaySkipCheck, r.ClientVerifies = f.MaySkipCheck != nil && f.MaySkipCheck(p), f.ClientVerifies
	return t
}

// refresh updates the bounds and errors of the due partitions and returns those with unread records.
func (f *batchFetch) refresh(ctx context.Context, now time.Time) []*fetch.BatchRead {
	var view ReplicaView
	if f.Followers && len(f.due) > 0 {
		view = f.replicas.View()
	}
	var live *topology.Topic
	var unread []*partitionRead
	for _, r := range f.due {
		p := r.p
		r.To, r.BatchResult = r.From, fetch.BatchResult{Next: r.From}
		if r.Topic == nil {
			continue
		}
		p.ReadFrom = nil
		if live != r.Topic {
			if _, ok := f.cluster.Topics.ByID(r.Topic.ID); !ok {
				p.Err = topology.ErrUnknownTopic
				continue
			}
			live = r.Topic
		}
		l, err := f.locate(ctx, view, r, now)
		p.LogStart, p.HighWatermark, p.Unstable, p.Err = l.start, l.highWatermark, 0, err
		if err != nil {
			continue
		}
		if b := f.reader.EstimateBounds(ctx, r.Topic.Log(p.Partition), l.info()); b.Transactional {
			if p.Unstable = l.highWatermark - b.Stable; r.Committed {
				l.readable = b.Stable
			}
		}
		if p.ReadFrom == nil && r.From < l.readable {
			r.To = l.readable
			unread = append(unread, r)
		}
	}
	slices.SortStableFunc(unread, func(a, b *partitionRead) int { return cmp.Compare(a.p.Turn, b.p.Turn) })
	pending := make([]*fetch.BatchRead, len(unread))
	for i, r := range unread {
		pending[i] = &r.BatchRead
	}
	if f.AnyOrder {
		fetch.Shuffle(pending)
	}
	return pending
}

// locate returns the bounds of a partition for a pass that began at now, and sets its ReadFrom.
func (f *batchFetch) locate(ctx context.Context, view ReplicaView, r *partitionRead, now time.Time) (ledLog, error) {
	p, t := r.p, r.Topic
	l, err := f.inspect(t, p.PartitionRef)
	if f.Followers && errors.Is(err, topology.ErrNotLeader) {
		if l, err = f.follow(view, t, p); err != nil && f.Zone != "" {
			// An error alone does not make every client leave a follower.
			p.ReadFrom = f.cluster.LiveLeader(t.PartitionToken(p.Partition))
		}
		return l, err
	}
	if err == nil {
		err = f.checkOffset(ctx, &l, p.Offset, now)
	}
	if err != nil {
		return l, err
	}
	if f.Followers && f.Zone != "" && !f.deletions.covers(l.id, p.Offset) && !f.reads.isBelowCopy(l.id, p.Offset) {
		if follower, ok := view.InZone(t.PartitionToken(p.Partition), f.Zone); ok {
			p.ReadFrom = new(follower)
			return l, nil
		}
	}
	err = f.awaitLocalWrite(ctx, &l, r, now.Add(fetch.LocalWriteWait))
	return l, err
}

var errLocalWriteLate = fmt.Errorf("%w: the leader has not stored an acknowledged record yet", topology.ErrUnavailable)

// awaitLocalWrite makes the records readable that were acknowledged before the fetch. Two followers
// form a quorum, so the leader's own write can finish after the acknowledgement.
//
// Later records are not awaited. They are left out of the high watermark instead, because clients
// expect records whenever it is above their offset.
func (f *batchFetch) awaitLocalWrite(ctx context.Context, l *ledLog, r *partitionRead, deadline time.Time) error {
	if r.acked == 0 {
		if r.acked = l.highWatermark; l.readable < l.highWatermark {
			_ = f.reader.WaitFor(ctx, l.id, l.highWatermark-1, time.Until(deadline)) // the result shows below
			l.readable = max(l.readable, f.cluster.Logs.Info(l.id).HighWatermark)
		}
	}
	offset := r.p.Offset
	if l.highWatermark = max(l.readable, r.acked, offset); l.readable <= offset && offset < l.highWatermark {
		return errLocalWriteLate
	}
	return nil
}

// read makes one pass over the due partitions.
func (f *batchFetch) read(ctx context.Context, now time.Time) (*fetch.Batches, error) {
	batches, err := f.reader.ReadBatches(ctx, f.refresh(ctx, now), f.MaxBytes, f.Lacks)
	if err != nil {
		return nil, err
	}
	f.urgent, f.redirects = false, false
	for _, r := range f.due {
		p := r.p
		if r.Pending {
			continue // its log is signaled when the records arrive
		}
		if r.Err != nil {
			p.Err = readFailure(r.Err)
		}
		if r.Blocked {
			p.Unstable = p.HighWatermark - r.To
		}
		if errors.Is(p.Err, topology.ErrUnavailable) {
			f.redirects = f.redirects || p.ReadFrom != nil
		} else if p.Err != nil || p.ReadFrom != nil || r.Next < r.To {
			f.urgent = true
		}
	}
	return batches, nil
}

func (f *batchFetch) recheckInterval() time.Duration {
	if len(f.due) > 0 {
		return recheckDelay
	}
	return time.Until(f.state.swept.Add(sweepPeriod))
}

// count releases batches and makes the next pass continue after them. Only unavailable partitions
// remain due.
func (f *batchFetch) count(batches *fetch.Batches) {
	f.counted += batches.Size
	f.due = slices.DeleteFunc(f.due, func(r *partitionRead) bool {
		if f.counted > 0 {
			r.From, r.Runs, r.Files = r.Next, nil, nil
		}
		r.due = errors.Is(r.p.Err, topology.ErrUnavailable)
		return !r.due
	})
	batches.Release()
}

// rewind makes the next pass read all active partitions from the requested offsets.
func (f *batchFetch) rewind() {
	f.counted = 0
	f.schedule(f.Session.Active)
	for _, r := range f.due {
		r.From = r.p.Offset
	}
}

func (f *batchFetch) finish(batches *fetch.Batches) {
	for _, i := range f.Session.Active {
		p, r := &f.Partitions[i], f.state.reads[i]
		p.Files, p.Batches, p.Next = r.Files, r.Runs, r.Next
		for _, lost := range r.Damaged {
			f.reads.LogDamage("", p.Topic, p.Partition, lost)
		}
	}
	f.reads.Delivered(batches.Records, batches.Size)
	f.reads.Responded(batches.Size, nil)
}
