package consuming

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// leaseRecheck is how often a waiting fetch looks for an expired lease, which nothing signals.
const leaseRecheck = time.Second

// batchFetch is a call of FetchBatches.
//
// A waiting fetch holds no memory. While it has less than MinBytes it reads only the new batches,
// to count them, and it reads everything again when it responds.
//
// An unavailable partition does not end the wait. A new leader's lease or a missing replica usually
// arrives sooner than a client would retry.
type batchFetch struct {
	*LeaderLogs
	core.BatchFetch
	reads   []fetch.BatchRead // parallel to Partitions
	acked   []topology.Offset // likewise; the first high watermark that this leader saw
	counted int               // bytes between the requested offsets and reads[i].From

	// Results of the latest pass.
	urgent      bool // a partition failed, reached a limit or has a closer replica
	unavailable bool
	redirects   bool // an unavailable partition has a leader elsewhere
}

// FetchBatches implements core.Logs.
func (ll *LeaderLogs) FetchBatches(ctx context.Context, c core.Caller, r core.BatchFetch) (release func(), _ error) {
	ctx = core.WithCaller(ctx, c)
	f := batchFetch{LeaderLogs: ll, BatchFetch: r, reads: make([]fetch.BatchRead, len(r.Partitions))}
	f.acked = make([]topology.Offset, len(r.Partitions))
	logs := f.resolve()
	deadline := time.Now().Add(min(r.Wait, ll.cfg.MaxWait))
	wake, stop := ll.reader.WatchLogs(logs) // before the first read, so that no record is missed
	defer stop()
	for {
		final := len(logs) == 0 || !time.Now().Before(deadline)
		if final {
			f.rewind()
		}
		batches, err := f.read(ctx)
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
		case <-wake:
		case <-time.After(min(f.recheckInterval(), time.Until(deadline))):
		case <-c.Draining:
			deadline = time.Time{}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// resolve prepares the reads and returns their logs. A partition that cannot be read gets no topic.
func (f *batchFetch) resolve() []topology.LogID {
	logs := make([]topology.LogID, 0, len(f.Partitions))
	var t *topology.Topic
	for i := range f.Partitions {
		p := &f.Partitions[i]
		if p.Topic == topology.GroupsTopic.Name {
			p.Err = errGroupsTopic
		}
		if p.Err != nil {
			continue
		}
		if t == nil || t.Name != p.Topic {
			t = f.findTopic(p.Topic)
		}
		if t == nil || p.TopicID != uuid.Nil && p.TopicID != t.ID {
			p.Err = topology.ErrUnknownTopic
			continue
		}
		f.reads[i] = fetch.BatchRead{Topic: t, Partition: p.Partition, From: p.Offset, MaxBytes: p.MaxBytes, SendFile: f.SendFile}
		logs = append(logs, t.Log(p.Partition))
	}
	return logs
}

// refresh updates the bounds and errors of all partitions and returns those with unread records.
func (f *batchFetch) refresh(ctx context.Context) (pending []*fetch.BatchRead) {
	now := time.Now()
	var view ReplicaView
	if f.Followers {
		view = f.replicas.View()
	}
	var live *topology.Topic
	for i := range f.reads {
		p, r := &f.Partitions[i], &f.reads[i]
		r.To, r.BatchResult = r.From, fetch.BatchResult{Next: r.From}
		if r.Topic == nil {
			continue
		}
		p.ReadFrom = nil
		if live != r.Topic {
			if _, ok := f.cfg.Topics.ByID(r.Topic.ID); !ok {
				p.Err = topology.ErrUnknownTopic
				continue
			}
			live = r.Topic
		}
		l, err := f.locate(ctx, view, i, now)
		p.LogStart, p.HighWatermark, p.Err = l.start, l.highWatermark, err
		if err == nil && p.ReadFrom == nil && r.From < l.readable {
			r.To = l.readable
			pending = append(pending, r)
		}
	}
	if f.AnyOrder {
		fetch.Shuffle(pending)
	}
	return pending
}

// locate returns the bounds of partition i for a pass that began at now, and sets its ReadFrom.
func (f *batchFetch) locate(ctx context.Context, view ReplicaView, i int, now time.Time) (ledLog, error) {
	p, t := &f.Partitions[i], f.reads[i].Topic
	l, err := f.inspect(t, p.PartitionRef)
	if f.Followers && errors.Is(err, topology.ErrNotLeader) {
		if l, err = f.follow(view, t, p); err != nil && f.Zone != "" {
			// An error alone does not make every client leave a follower.
			p.ReadFrom = f.cluster.liveLeader(t.PartitionToken(p.Partition))
		}
		return l, err
	}
	if err == nil {
		err = f.checkOffset(ctx, &l, p.Offset, now)
	}
	if err != nil {
		return l, err
	}
	if f.Followers && f.Zone != "" && !f.deletions.covers(l.id, p.Offset) {
		if follower, ok := view.InZone(t.PartitionToken(p.Partition), f.Zone); ok {
			p.ReadFrom = new(follower)
			return l, nil
		}
	}
	err = f.awaitLocalWrite(ctx, &l, i, now.Add(fetch.LocalWriteWait))
	return l, err
}

var errLocalWriteLate = fmt.Errorf("%w: the leader has not stored an acknowledged record yet", topology.ErrUnavailable)

// awaitLocalWrite makes the records readable that were acknowledged before the fetch. Two followers
// form a quorum, so the leader's own write can finish after the acknowledgement.
//
// Later records are not awaited. They are left out of the high watermark instead, because clients
// expect records whenever it is above their offset.
func (f *batchFetch) awaitLocalWrite(ctx context.Context, l *ledLog, i int, deadline time.Time) error {
	if f.acked[i] == 0 {
		if f.acked[i] = l.highWatermark; l.readable < l.highWatermark {
			_ = f.reader.WaitFor(ctx, l.id, l.highWatermark-1, time.Until(deadline)) // the result shows below
			l.readable = max(l.readable, f.cfg.Logs.Info(l.id).HighWatermark)
		}
	}
	offset := f.Partitions[i].Offset
	if l.highWatermark = max(l.readable, f.acked[i], offset); l.readable <= offset && offset < l.highWatermark {
		return errLocalWriteLate
	}
	return nil
}

// read makes one pass over the partitions.
func (f *batchFetch) read(ctx context.Context) (*fetch.Batches, error) {
	batches, err := f.reader.ReadBatches(ctx, f.refresh(ctx), f.MaxBytes, f.Lacks)
	if err != nil {
		return nil, err
	}
	f.urgent, f.unavailable, f.redirects = false, false, false
	for i := range f.reads {
		p, r := &f.Partitions[i], &f.reads[i]
		if r.Err != nil {
			p.Err = readFailure(r.Err)
		}
		if errors.Is(p.Err, topology.ErrUnavailable) {
			f.unavailable, f.redirects = true, f.redirects || p.ReadFrom != nil
		} else if p.Err != nil || p.ReadFrom != nil || r.Next < r.To {
			f.urgent = true
		}
	}
	return batches, nil
}

func (f *batchFetch) recheckInterval() time.Duration {
	if f.unavailable {
		return retryDelay
	}
	return leaseRecheck
}

// count releases batches and makes the next pass continue after them.
func (f *batchFetch) count(batches *fetch.Batches) {
	if f.counted += batches.Size; f.counted > 0 {
		for i := range f.reads {
			r := &f.reads[i]
			r.From, r.Runs = r.Next, nil
		}
	}
	batches.Release()
}

// rewind makes the next pass start at the requested offsets.
func (f *batchFetch) rewind() {
	f.counted = 0
	for i := range f.reads {
		f.reads[i].From = f.Partitions[i].Offset
	}
}

func (f *batchFetch) finish(batches *fetch.Batches) {
	for i := range f.reads {
		p, r := &f.Partitions[i], &f.reads[i]
		p.Files, p.Batches = r.Files, r.Runs
		for _, lost := range r.Damaged {
			f.dispatcher.logDamage("", p.Topic, p.Partition, lost)
		}
	}
	f.metrics.delivered(batches.Records, batches.Size)
	f.metrics.responded(batches.Size, nil)
}
