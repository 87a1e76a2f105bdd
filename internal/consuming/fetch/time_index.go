package fetch

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// timeSpanBytes is the amount of log that one entry of a timeIndex covers.
const timeSpanBytes = 4 << 20

// A timeIndex finds records by their own timestamps, which can be in any order. The store indexes
// only append times.
//
// It divides a log into spans and keeps an upper bound of the timestamps in each. Lookups extend it
// as far as they need, so it costs nothing until it is used, and a lookup that times out leaves its
// progress to the next. Committed records can only disappear, so the bounds stay valid across
// retention, compaction and changes of leader.
type timeIndex struct {
	lock  Semaphore
	spans []timeSpan // under lock; contiguous
}

type timeSpan struct {
	from, to topology.Offset
	bytes    int
	bound    int64
}

// noTimestamp is the bound of a span without records.
const noTimestamp = math.MinInt64

type timeIndexes struct {
	mu    sync.Mutex
	byLog map[topology.LogID]*timeIndex // under mu
}

func (x *timeIndexes) of(log topology.LogID) *timeIndex {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.byLog[log] == nil {
		x.byLog[log] = &timeIndex{lock: make(Semaphore, 1)}
	}
	return x.byLog[log]
}

// ForgetTopic drops what rd knows of a deleted topic and wakes its readers.
func (rd *Reader) ForgetTopic(topic uuid.UUID) {
	rd.WakeAll()
	for log := range rd.settled.Range {
		if log.(topology.LogID).Topic == topic {
			rd.settled.Delete(log)
		}
	}
	rd.times.mu.Lock()
	defer rd.times.mu.Unlock()
	maps.DeleteFunc(rd.times.byLog, func(log topology.LogID, _ *timeIndex) bool { return log.Topic == topic })
}

// FindTime returns the first record within bounds that has at least the given timestamp, or the
// highest one for core.TimeMax. Without a match it returns core.NoOffset. As in Kafka, markers and
// aborted records can match.
func (rd *Reader) FindTime(ctx context.Context, t *topology.Topic, p topology.Partition, bounds data.OffsetRange, timestamp int64) (core.FoundOffset, error) {
	s := timeSearch{timeIndex: rd.times.of(t.Log(p)), rd: rd, topic: t, partition: p, bounds: bounds}
	lock := Slot{Semaphore: s.lock}
	if err := lock.Acquire(ctx, true); err != nil {
		return core.NoOffset, err
	}
	defer lock.Release()
	s.spans = slices.DeleteFunc(s.spans, func(span timeSpan) bool { return span.to <= bounds.From })
	if timestamp == core.TimeMax {
		return s.highest(ctx)
	}
	return s.first(ctx, timestamp)
}

// timeSearch is one lookup in a locked timeIndex.
type timeSearch struct {
	*timeIndex
	rd        *Reader
	topic     *topology.Topic
	partition topology.Partition
	bounds    data.OffsetRange
}

func (s *timeSearch) first(ctx context.Context, timestamp int64) (core.FoundOffset, error) {
	for i := 0; ; i++ {
		if ok, err := s.extend(ctx, i); !ok {
			return core.NoOffset, err
		}
		if s.spans[i].bound >= timestamp {
			if found, err := s.search(ctx, &s.spans[i], timestamp); err != nil || found != core.NoOffset {
				return found, err
			}
		}
	}
}

// highest searches for the highest bound. A miss lowers that bound, so the loop ends.
func (s *timeSearch) highest(ctx context.Context) (core.FoundOffset, error) {
	if _, err := s.extend(ctx, math.MaxInt); err != nil {
		return core.NoOffset, err
	}
	for {
		best := &timeSpan{bound: noTimestamp}
		for i := range s.spans {
			if s.spans[i].bound > best.bound {
				best = &s.spans[i]
			}
		}
		if best.bound == noTimestamp {
			return core.NoOffset, nil
		}
		if found, err := s.search(ctx, best, best.bound); err != nil || found != core.NoOffset {
			return found, err
		}
	}
}

// extend indexes the log until span i is complete or the log ends, and reports whether i exists.
func (s *timeSearch) extend(ctx context.Context, i int) (bool, error) {
	if len(s.spans) == 0 {
		s.spans = []timeSpan{{from: s.bounds.From, to: s.bounds.From, bound: noTimestamp}}
	}
	for i >= len(s.spans)-1 && s.spans[len(s.spans)-1].to < s.bounds.To {
		last := &s.spans[len(s.spans)-1]
		if local, _ := s.rd.cfg.Archive.LocalStart(s.topic.Log(s.partition)); last.to < min(local, s.bounds.To) {
			if err := s.addArchived(ctx, last.to, min(local, s.bounds.To)); err != nil {
				return false, err
			}
			continue
		}
		if last.bytes >= timeSpanBytes {
			s.spans = append(s.spans, timeSpan{from: last.to, to: last.to, bound: noTimestamp})
			continue
		}
		next, err := s.read(ctx, last.to, func(c *data.Batch, work *Scratch) {
			last.bytes += len(c.Bytes)
			if c.Header.BoundsTimestamps() {
				last.bound = max(last.bound, c.Header.MaxTimestamp)
				return
			}
			records, _ := work.Decode(c)
			for i := range records {
				last.bound = max(last.bound, records[i].Timestamp)
			}
		})
		if err != nil {
			return false, err
		}
		last.to = next
	}
	return i < len(s.spans), nil
}

// addArchived indexes evicted records by the bounds of their objects, without reading them.
func (s *timeSearch) addArchived(ctx context.Context, from, to topology.Offset) error {
	spans, err := s.rd.cfg.Archive.TimeSpans(ctx, s.topic.Log(s.partition), from, to)
	for _, span := range spans {
		s.spans = append(s.spans, timeSpan{from: span.From, to: span.To, bytes: timeSpanBytes, bound: span.Bound})
	}
	return err
}

// search returns the first record of span with at least the given timestamp. If there is none, it
// makes the bound of span exact.
func (s *timeSearch) search(ctx context.Context, span *timeSpan, timestamp int64) (_ core.FoundOffset, err error) {
	found, bound := core.NoOffset, int64(noTimestamp)
	for at := max(span.from, s.bounds.From); at < span.to; {
		at, err = s.read(ctx, at, func(c *data.Batch, work *Scratch) {
			if found != core.NoOffset {
				return
			}
			records, _ := work.Decode(c)
			for i := range records {
				r := &records[i]
				if r.Offset < at || r.Offset >= span.to {
					continue
				}
				if bound = max(bound, r.Timestamp); bound >= timestamp {
					found = core.FoundOffset{Offset: r.Offset, Timestamp: r.Timestamp, LeaderEpoch: int32(c.Header.Version)}
					return
				}
			}
		})
		if err != nil || found != core.NoOffset {
			return found, err
		}
	}
	span.bound = bound
	return found, nil
}

// read visits the batches of one catch-up read and returns the offset after them. visit may ignore
// the errors of Decode: no consumer sees a corrupt batch, and a read that lacked memory is repeated.
func (s *timeSearch) read(ctx context.Context, from topology.Offset, visit func(*data.Batch, *Scratch)) (_ topology.Offset, err error) {
	var r Result
	queueErr := s.rd.Memory.Run(ctx, func(mem *Reservation) bool {
		work := new(Response).Begin(mem)
		defer work.Release()
		slot := Slot{Semaphore: s.rd.CatchUp}
		if err = slot.Acquire(ctx, true); err != nil {
			return true
		}
		defer slot.Release()
		r, err = s.rd.readStored(ctx, work, s.topic, s.partition, from, ReadBytes, &slot)
		for i := 0; err == nil && i < len(r.Batches); i++ {
			visit(&r.Batches[i], work)
		}
		return !mem.Starved()
	})
	if err = errors.Join(queueErr, err); err == nil && r.Next <= from {
		// The quorum is ahead of the local write.
		return from, s.rd.WaitFor(ctx, s.topic.Log(s.partition), from, LocalWriteWait)
	}
	return r.Next, err
}
