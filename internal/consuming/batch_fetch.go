package consuming

import (
	"context"
	"errors"
	"time"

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
	counted int               // bytes between the requested offsets and reads[i].From

	// Results of the latest pass.
	urgent      bool // a partition failed or reached a limit
	unavailable bool
}

// FetchBatches implements core.Logs.
func (ll *LeaderLogs) FetchBatches(ctx context.Context, c core.Caller, r core.BatchFetch) (release func(), _ error) {
	ctx = core.WithCaller(ctx, c)
	f := batchFetch{LeaderLogs: ll, BatchFetch: r, reads: make([]fetch.BatchRead, len(r.Partitions))}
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
		if t == nil {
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
	var live *topology.Topic
	for i := range f.reads {
		p, r := &f.Partitions[i], &f.reads[i]
		r.To, r.BatchResult = r.From, fetch.BatchResult{Next: r.From}
		if r.Topic == nil {
			continue
		}
		if live != r.Topic {
			if _, ok := f.cfg.Topics.ByID(r.Topic.ID); !ok {
				p.Err = topology.ErrUnknownTopic
				continue
			}
			live = r.Topic
		}
		l, err := f.inspect(r.Topic, p.PartitionRef)
		if err == nil {
			err = f.checkOffset(ctx, &l, p.Offset, now)
		}
		p.LogStart, p.HighWatermark, p.Err = l.start, l.highWatermark, err
		if err == nil && r.From < l.readable {
			r.To = l.readable
			pending = append(pending, r)
		}
	}
	return pending
}

// read makes one pass over the partitions.
func (f *batchFetch) read(ctx context.Context) (*fetch.Batches, error) {
	batches, err := f.reader.ReadBatches(ctx, f.refresh(ctx), f.MaxBytes, f.Zstd)
	if err != nil {
		return nil, err
	}
	f.urgent, f.unavailable = false, false
	for i := range f.reads {
		p, r := &f.Partitions[i], &f.reads[i]
		if r.Err != nil {
			p.Err = readFailure(r.Err)
		}
		if errors.Is(p.Err, topology.ErrUnavailable) {
			f.unavailable = true
		} else if p.Err != nil || r.Next < r.To {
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
