package records

import (
	"container/heap"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"sync"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/apiclient"
)

// maxFollowed bounds the partitions that are followed at once: each holds a request open.
const maxFollowed = 256

// Bounds of what is held of all partitions while they are merged, as stored, and of an answer for one.
const (
	mergeBytes  = 64 << 20
	leastAnswer = 64 << 10
	mostAnswer  = 2 << 20
)

// flushPause is how long a record that was followed may wait for others before it is handed on.
const flushPause = 2 * time.Millisecond

// partitionReader reads one partition without a group.
type partitionReader struct {
	r         *consumer
	topic     string
	partition int
	index     int // among the readers
	from      client.ReadFrom
	empty     bool // nothing is stored from there on yet

	next func() (*client.Record, error, bool)
	stop func()
	head *client.Record // the next one to print; nil at the end
}

// readDirect reads partitions by offset: first what is stored, merged by time, then with --follow what comes.
func (r *consumer) readDirect(ctx context.Context) error {
	readers, err := r.openPartitions(ctx)
	if err != nil {
		return err
	}
	if r.flags.follow && len(readers) > maxFollowed {
		return fmt.Errorf("--follow without a group is limited to %d partitions, got %d; use --partition or --group", maxFollowed, len(readers))
	}
	// A partition is read by several calls of Read, whose offsets must all refer to one topic.
	if r.lib, err = r.library(client.Config{ClusterID: r.client.ClusterID(), PinTopics: true}, 0); err != nil {
		return err
	}
	defer r.lib.Close()
	if err := r.merge(ctx, readers); err != nil {
		return err
	}
	if !r.flags.follow {
		return nil
	}
	return r.followAll(ctx, readers)
}

// openPartitions finds the partitions to read and where each read begins and ends.
func (r *consumer) openPartitions(ctx context.Context) ([]*partitionReader, error) {
	var readers []*partitionReader
	for _, topic := range r.topics {
		info, _, err := r.client.Topic(ctx, topic)
		if err != nil {
			return nil, err
		}
		wanted := map[int]bool{}
		for _, p := range r.flags.partitions {
			if p < 0 || p >= info.Partitions {
				return nil, fmt.Errorf("topic %s has no partition %d; valid partitions are 0 to %d", topic, p, info.Partitions-1)
			}
			wanted[p] = true
		}
		for _, log := range info.Logs {
			if len(wanted) > 0 && !wanted[int(log.Partition)] {
				continue
			}
			p := &partitionReader{r: r, topic: topic, partition: int(log.Partition), index: len(readers)}
			if err := p.begin(ctx, log); err != nil {
				return nil, err
			}
			readers = append(readers, p)
		}
	}
	return readers, nil
}

// begin is where the read of a log begins. An offset that is not there is moved to the nearest that is, and that is said.
func (p *partitionReader) begin(ctx context.Context, log core.PartitionInfo) error {
	s := p.r.start
	switch {
	case s.recordTime:
		p.from = client.FromRecordTime(*s.time)
	case s.time != nil:
		p.from = client.FromTime(*s.time)
	case s.latest:
		p.from, p.empty = client.FromLatest(), true
	case s.offset == nil:
		p.from = client.FromEarliest()
	case *s.offset < 0:
		p.from = client.FromLast(-*s.offset)
	default:
		if *s.offset > int64(log.HighWatermark) { // as the broker that was asked knows; the leader may know of more
			if err := p.bounds(ctx, &log, *s.offset); err != nil {
				return err
			}
		}
		offset := min(max(*s.offset, int64(log.Start)), int64(log.HighWatermark))
		if offset != *s.offset {
			p.r.Notef("Partition %d of %s %s; starting at offset %d.", log.Partition, p.topic, extent(log), offset)
		}
		p.from = client.FromOffset(offset)
	}
	return nil
}

// bounds asks which offsets a log has, by reading at one that it probably does not have.
func (p *partitionReader) bounds(ctx context.Context, log *core.PartitionInfo, offset int64) error {
	answer, err := p.r.client.Records(ctx, apiclient.RecordsRequest{Topic: p.topic, Partition: p.partition, From: &offset, MaxRecords: 1})
	var refused *apiclient.Error
	switch {
	case err == nil:
		log.Start, log.HighWatermark = answer.Start, answer.HighWatermark
	case errors.As(err, &refused) && refused.Start != nil && refused.HighWatermark != nil:
		log.Start, log.HighWatermark = *refused.Start, *refused.HighWatermark
	default:
		return err
	}
	return nil
}

// extent says which offsets a log has.
func extent(log core.PartitionInfo) string {
	if log.Start == log.HighWatermark {
		return fmt.Sprintf("is empty (next offset %d)", log.HighWatermark)
	}
	return fmt.Sprintf("has offsets %d to %d", log.Start, log.HighWatermark-1)
}

// open begins to read what is stored already, unless that is nothing.
func (p *partitionReader) open(ctx context.Context, answer int) {
	p.next, p.stop = func() (*client.Record, error, bool) { return nil, nil, false }, func() {}
	if !p.empty {
		p.next, p.stop = iter.Pull2(p.r.lib.Read(ctx, p.topic, int32(p.partition), p.from.ToEnd().MaxBytes(answer)))
	}
}

// advance makes the next record the head; nil at the end.
func (p *partitionReader) advance() error {
	record, err, ok := p.next()
	if err != nil {
		return err
	}
	if !ok {
		record = nil
	}
	p.head = record
	return nil
}

// heads is a heap of partitions by the timestamp of their next record.
type heads []*partitionReader

func (h heads) Len() int      { return len(h) }
func (h heads) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h heads) Less(i, j int) bool {
	a, b := h[i], h[j]
	if d := a.head.Timestamp.Compare(b.head.Timestamp); d != 0 {
		return d < 0
	}
	return a.index < b.index
}
func (h *heads) Push(x any) { *h = append(*h, x.(*partitionReader)) }
func (h *heads) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// advanceAll finds the first records, of several partitions at a time.
func advanceAll(readers []*partitionReader) error {
	slots := make(chan struct{}, 16)
	failed := make([]error, len(readers))
	var group sync.WaitGroup
	for i, p := range readers {
		group.Go(func() {
			slots <- struct{}{}
			failed[i] = p.advance()
			<-slots
		})
	}
	group.Wait()
	for _, err := range failed {
		if err != nil {
			return err
		}
	}
	return nil
}

// merge prints what is stored, always the oldest of the next records of all partitions.
func (r *consumer) merge(ctx context.Context, readers []*partitionReader) (err error) {
	defer func() { err = errors.Join(err, r.flush()) }()
	ctx, cancel := context.WithCancel(ctx)
	answer := min(mostAnswer, max(leastAnswer, mergeBytes/2/max(1, len(readers))))
	for _, p := range readers {
		p.open(ctx, answer)
		defer p.stop()
	}
	defer cancel() // before they stop
	if err := advanceAll(readers); err != nil {
		return err
	}
	var h heads
	for _, p := range readers {
		if p.head != nil {
			h = append(h, p)
		}
	}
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

// follower prints what comes in any partition.
type follower struct {
	r      *consumer
	cancel context.CancelFunc

	mu      sync.Mutex
	failed  error // under mu: why it ends
	pending bool  // under mu: something is printed and not handed on, which is about to be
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

// end ends it with the first error. mu is held.
func (f *follower) end(err error) {
	if f.failed == nil {
		f.failed = err
	}
	f.cancel()
}

// follow reads on where the merge ended. What is out of range there was in it before: a broker that leads only now may not know
// yet, so that is tried again for a while.
func (f *follower) follow(ctx context.Context, p *partitionReader) error {
	pause := wait.Backoff{Min: 200 * time.Millisecond, Max: 2 * time.Second}
	for since := time.Now(); ; {
		came, err := f.read(ctx, p)
		var refused *client.Error
		if came {
			since = time.Now()
			pause.Reset()
		}
		if !errors.As(err, &refused) || refused.Status != http.StatusRequestedRangeNotSatisfiable || time.Since(since) > endPatience {
			return err
		}
		if !wait.Sleep(ctx, pause.Next(0)) {
			return nil
		}
	}
}

func (f *follower) read(ctx context.Context, p *partitionReader) (came bool, _ error) {
	for record, err := range f.r.lib.Read(ctx, p.topic, int32(p.partition), p.from) {
		if err != nil {
			return came, err
		}
		came = true
		p.from = client.FromOffset(record.Offset + 1)
		if !f.print(ctx, record) {
			return came, nil
		}
	}
	return came, nil
}

// print prints a record; false: no more are wanted.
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
