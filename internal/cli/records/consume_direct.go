package records

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
)

// maxFollowed limits the partitions of --follow without a group, because each holds a request open.
const maxFollowed = 256

// mergeBytes is the budget for the stored bytes that all partitions buffer during a merge. A
// partition's share of it determines its response size, within these limits.
const (
	mergeBytes       = 64 << 20
	minResponseBytes = 64 << 10
	maxResponseBytes = 2 << 20
)

// flushPause is how long --follow buffers a record, so that a burst is written at once.
const flushPause = 2 * time.Millisecond

// partitionReader reads one partition without a group.
type partitionReader struct {
	r         *consumer
	topic     string
	partition int
	index     int // breaks ties between equal timestamps
	from      client.ReadFrom

	next func() (*client.Record, error, bool)
	head *client.Record // the next record to print; nil at the end
}

// readDirect reads without a group: first the existing records, merged by timestamp, and then with
// --follow the new ones.
func (r *consumer) readDirect(ctx context.Context) error {
	readers, err := r.openPartitions(ctx)
	if err != nil {
		return err
	}
	if r.flags.follow && len(readers) > maxFollowed {
		return fmt.Errorf("--follow without a group is limited to %d partitions, got %d; use --partition or --group", maxFollowed, len(readers))
	}
	// A partition is read by several calls of Read, whose offsets must all refer to one topic.
	if r.lib, err = r.conn.Library(client.Config{ClusterID: r.client.ClusterID(), PinTopics: true}, 0); err != nil {
		return err
	}
	defer r.lib.Close()
	if !r.start.latest { // otherwise there is nothing to merge
		err = r.merge(ctx, readers)
	}
	if err != nil || !r.flags.follow {
		return err
	}
	return r.followAll(ctx, readers)
}

// openPartitions returns a reader for each selected partition.
func (r *consumer) openPartitions(ctx context.Context) ([]*partitionReader, error) {
	var readers []*partitionReader
	for _, topic := range r.topics {
		info, _, err := r.client.Topic(ctx, topic)
		if err != nil {
			return nil, err
		}
		for _, p := range r.flags.partitions {
			if p < 0 || p >= info.Partitions {
				return nil, fmt.Errorf("topic %s has no partition %d; valid partitions are 0 to %d", topic, p, info.Partitions-1)
			}
		}
		for _, log := range info.Logs {
			if len(r.flags.partitions) > 0 && !slices.Contains(r.flags.partitions, int(log.Partition)) {
				continue
			}
			p := &partitionReader{r: r, topic: topic, partition: int(log.Partition), index: len(readers)}
			if err := p.resolveStart(ctx, log); err != nil {
				return nil, err
			}
			readers = append(readers, p)
		}
	}
	return readers, nil
}

// resolveStart sets p.from. It clamps an offset outside the log, with a note.
func (p *partitionReader) resolveStart(ctx context.Context, log core.PartitionInfo) error {
	s := p.r.start
	switch {
	case s.recordTime:
		p.from = client.FromRecordTime(*s.time)
	case s.time != nil:
		p.from = client.FromTime(*s.time)
	case s.latest:
		p.from = client.FromLatest()
	case s.offset == nil:
		p.from = client.FromEarliest()
	case *s.offset < 0:
		p.from = client.FromLast(-*s.offset)
	default:
		if *s.offset > int64(log.HighWatermark) { // the contacted broker may lag behind the leader
			if err := p.fetchBounds(ctx, &log, *s.offset); err != nil {
				return err
			}
		}
		offset := min(max(*s.offset, int64(log.Start)), int64(log.HighWatermark))
		if offset != *s.offset {
			p.r.Notef("Partition %d of %s %s; starting at offset %d.", log.Partition, p.topic, describeOffsets(log), offset)
		}
		p.from = client.FromOffset(offset)
	}
	return nil
}

// fetchBounds updates the start and end of log by reading at offset, which is probably out of
// range.
func (p *partitionReader) fetchBounds(ctx context.Context, log *core.PartitionInfo, offset int64) error {
	page, err := p.r.client.Records(ctx, apiclient.RecordsRequest{Topic: p.topic, Partition: p.partition, From: &offset, MaxRecords: 1})
	var rejected *apiclient.Error
	switch {
	case err == nil:
		log.Start, log.HighWatermark = page.Start, page.HighWatermark
	case errors.As(err, &rejected) && rejected.Start != nil && rejected.HighWatermark != nil:
		log.Start, log.HighWatermark = *rejected.Start, *rejected.HighWatermark
	default:
		return err
	}
	return nil
}

// describeOffsets describes the offsets that a log holds.
func describeOffsets(log core.PartitionInfo) string {
	if log.Start == log.HighWatermark {
		return fmt.Sprintf("is empty (next offset %d)", log.HighWatermark)
	}
	return fmt.Sprintf("has offsets %d to %d", log.Start, log.HighWatermark-1)
}

// advance moves head to the next record, or to nil at the end.
func (p *partitionReader) advance() (err error) {
	p.head, err, _ = p.next()
	return err
}

// mergeHeap orders partitions by the timestamp of their next record.
type mergeHeap []*partitionReader

func (h mergeHeap) Len() int      { return len(h) }
func (h mergeHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h mergeHeap) Less(i, j int) bool {
	a, b := h[i], h[j]
	return cmp.Or(a.head.Timestamp.Compare(b.head.Timestamp), a.index-b.index) < 0
}
func (h *mergeHeap) Push(x any) { *h = append(*h, x.(*partitionReader)) }
func (h *mergeHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// advanceAll fetches the first record of each partition, several at a time.
func advanceAll(readers []*partitionReader) error {
	var reads errgroup.Group
	reads.SetLimit(16)
	for _, p := range readers {
		reads.Go(p.advance)
	}
	return reads.Wait()
}

// merge prints the existing records, always taking the oldest head of all partitions.
func (r *consumer) merge(ctx context.Context, readers []*partitionReader) (err error) {
	defer func() { err = errors.Join(err, r.flush()) }()
	ctx, cancel := context.WithCancel(ctx)
	maxBytes := min(maxResponseBytes, max(minResponseBytes, mergeBytes/2/max(1, len(readers))))
	for _, p := range readers {
		var stop func()
		p.next, stop = iter.Pull2(r.lib.Read(ctx, p.topic, int32(p.partition), p.from.ToEnd().MaxBytes(maxBytes)))
		defer stop()
	}
	defer cancel() // runs before the deferred stops
	if err := advanceAll(readers); err != nil {
		return err
	}
	h := mergeHeap(slices.DeleteFunc(slices.Clone(readers), func(p *partitionReader) bool { return p.head == nil }))
	heap.Init(&h)
	for len(h) > 0 {
		p := h[0]
		p.from = client.FromOffset(p.head.Offset + 1)
		if err := r.print(ctx, p.head); err != nil {
			return err
		}
		if err := p.advance(); err != nil {
			return err
		}
		if p.head == nil {
			heap.Pop(&h)
		} else {
			heap.Fix(&h, 0)
		}
	}
	return nil
}

// follower prints the new records of all partitions as they arrive.
type follower struct {
	r      *consumer
	cancel context.CancelFunc

	mu      sync.Mutex
	failed  error // the error that ended the run
	pending bool  // a flush is scheduled
}

// growthCheckInterval is how often --follow looks for added partitions.
const growthCheckInterval = 5 * time.Second

// followAll prints new records, with one long poll for each partition.
func (r *consumer) followAll(ctx context.Context, readers []*partitionReader) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &follower{r: r, cancel: cancel}
	var group sync.WaitGroup
	followed, total := map[string]int{}, 0
	start := func(p *partitionReader) {
		followed[p.topic]++
		if total++; total > maxFollowed {
			f.fail(fmt.Errorf("topic %s has grown, and --follow without a group is limited to %d partitions; use --partition or --group", p.topic, maxFollowed))
			return
		}
		group.Go(func() {
			if err := f.follow(ctx, p); err != nil && ctx.Err() == nil {
				f.fail(err)
			}
		})
	}
	for _, p := range readers {
		start(p)
	}
	for len(r.flags.partitions) == 0 && wait.Sleep(ctx, growthCheckInterval) {
		for _, topic := range r.topics {
			info, _, err := r.client.Topic(ctx, topic) // the readers report lasting errors
			for p := followed[topic]; err == nil && p < info.Partitions; p++ {
				start(&partitionReader{r: r, topic: topic, partition: p, from: client.FromEarliest()})
			}
		}
	}
	group.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	return errors.Join(f.failed, r.flush())
}

func (f *follower) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.end(err)
}

// end stops all partitions and keeps the first error. mu must be held.
func (f *follower) end(err error) {
	f.failed = cmp.Or(f.failed, err)
	f.cancel()
}

// follow continues where the merge ended. That offset was valid, but a new leader may briefly
// report it as out of range, so this error is retried for a while.
func (f *follower) follow(ctx context.Context, p *partitionReader) error {
	pause := wait.Backoff{Min: 200 * time.Millisecond, Max: 2 * time.Second}
	for since := time.Now(); ; {
		received, err := f.read(ctx, p)
		var rejected *client.Error
		if received {
			since = time.Now()
			pause.Reset()
		}
		if !errors.As(err, &rejected) || rejected.Status != http.StatusRequestedRangeNotSatisfiable || time.Since(since) > deliveryTimeout {
			return err
		}
		if !wait.Sleep(ctx, pause.Next(0)) {
			return nil
		}
	}
}

func (f *follower) read(ctx context.Context, p *partitionReader) (received bool, _ error) {
	for record, err := range f.r.lib.Read(ctx, p.topic, int32(p.partition), p.from) {
		if err != nil {
			return received, err
		}
		received = true
		p.from = client.FromOffset(record.Offset + 1)
		if !f.print(ctx, record) {
			return received, nil
		}
	}
	return received, nil
}

// print prints a record and reports whether to continue.
func (f *follower) print(ctx context.Context, record *client.Record) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed != nil || ctx.Err() != nil {
		return false
	}
	if err := f.r.print(ctx, record); err != nil {
		f.end(err)
		return false
	}
	if !f.pending {
		f.pending = true
		time.AfterFunc(flushPause, f.flush)
	}
	return true
}

func (f *follower) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = false
	if err := f.r.flush(); err != nil {
		f.end(err)
	}
}
