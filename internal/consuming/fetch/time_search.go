package fetch

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// TimeIndex bounds the timestamps of the records that are not evicted, which can be in any order (P20).
type TimeIndex interface {
	// SeekTimestamp returns the first offset of a range that may have at least the given timestamp, or
	// the end of the range.
	SeekTimestamp(ctx context.Context, log topology.LogID, within data.OffsetRange, timestamp int64) (topology.Offset, error)
	// MaxTimestamp estimates the highest timestamp of a range.
	MaxTimestamp(ctx context.Context, log topology.LogID, within data.OffsetRange) int64
}

// noTimestamp is the highest timestamp of no records.
const noTimestamp = math.MinInt64

// noTimeIndex makes a search read every record.
type noTimeIndex struct{}

func (noTimeIndex) SeekTimestamp(_ context.Context, _ topology.LogID, within data.OffsetRange, _ int64) (topology.Offset, error) {
	return within.From, nil
}

func (noTimeIndex) MaxTimestamp(context.Context, topology.LogID, data.OffsetRange) int64 {
	return noTimestamp
}

// FindTime returns the first record within bounds that has at least the given timestamp, or the
// highest one for core.TimeMax. Without a match it returns core.NoOffset. As in Kafka, markers and
// aborted records can match.
func (rd *Reader) FindTime(ctx context.Context, t *topology.Topic, p topology.Partition, bounds data.OffsetRange, timestamp int64) (_ core.FoundOffset, err error) {
	s := timeSearch{rd: rd, topic: t, partition: p, log: t.Log(p), local: bounds, highestSeen: noTimestamp}
	localStart, _ := rd.cfg.Archive.LocalStart(s.log)
	if bounds.From < min(localStart, bounds.To) {
		s.local.From = min(localStart, bounds.To)
		s.evicted, err = rd.cfg.Archive.TimeSpans(ctx, s.log, bounds.From, s.local.From)
		if err != nil {
			return core.NoOffset, err
		}
	}
	if timestamp == core.TimeMax {
		return s.highest(ctx, bounds.From)
	}
	return s.search(ctx, bounds.From, timestamp)
}

// timeSearch is one lookup by record timestamp.
type timeSearch struct {
	rd        *Reader
	topic     *topology.Topic
	partition topology.Partition
	log       topology.LogID

	evicted []archive.TimeSpan // the searched offsets below local
	local   data.OffsetRange

	wantHighest bool  // after a match, look for a higher timestamp
	highestSeen int64 // among the records that were read
}

// highest returns the first record from an offset on that has the highest timestamp.
func (s *timeSearch) highest(ctx context.Context, from topology.Offset) (core.FoundOffset, error) {
	s.wantHighest = true
	estimate := s.rd.cfg.Times.MaxTimestamp(ctx, s.log, s.local)
	for _, span := range s.evicted {
		estimate = max(estimate, span.Bound)
	}
	found, err := s.search(ctx, from, estimate)
	if err != nil || found != core.NoOffset {
		return found, err
	}
	// The estimate was too high, for example because that record was deleted. Any existing record gives
	// a lower bound instead, and the last one usually a close one.
	_, err = s.search(ctx, max(from, s.local.To-1), noTimestamp)
	if err != nil {
		return core.NoOffset, err
	}
	return s.search(ctx, from, s.highestSeen)
}

// search reads the parts of the log from an offset on that may have at least the given timestamp.
func (s *timeSearch) search(ctx context.Context, at topology.Offset, timestamp int64) (_ core.FoundOffset, err error) {
	found := core.NoOffset
	done := false
	visit := func(b *data.Batch, records []recordbatch.Record) bool {
		for i := range records {
			r := &records[i]
			if done || r.Offset < at || r.Offset >= s.local.To {
				continue
			}
			s.highestSeen = max(s.highestSeen, r.Timestamp)
			if r.Timestamp >= timestamp {
				found = core.FoundOffset{Offset: r.Offset, Timestamp: r.Timestamp, LeaderEpoch: int32(b.Header.Version)}
				done = !s.wantHighest || r.Timestamp == math.MaxInt64
				timestamp = r.Timestamp + 1
			}
		}
		return !done
	}
	for !done && at < s.local.To {
		at, err = s.seek(ctx, at, timestamp)
		if err == nil && at < s.local.To {
			at, err = s.read(ctx, at, visit)
		}
		if err != nil {
			return core.NoOffset, err
		}
	}
	return found, nil
}

// seek returns the first offset from one on that may have at least the given timestamp.
func (s *timeSearch) seek(ctx context.Context, from topology.Offset, timestamp int64) (topology.Offset, error) {
	for _, span := range s.evicted {
		if span.To > from && span.Bound >= timestamp {
			return max(from, span.From), nil
		}
	}
	rest := data.OffsetRange{From: max(from, s.local.From), To: s.local.To}
	return s.rd.cfg.Times.SeekTimestamp(ctx, s.log, rest, timestamp)
}

// read visits the batches of one catch-up read until visit returns false, and returns the offset after
// all of them. If it lacks memory, it starts again with the first batch.
func (s *timeSearch) read(ctx context.Context, from topology.Offset, visit func(*data.Batch, []recordbatch.Record) bool) (topology.Offset, error) {
	err := s.rd.WaitFor(ctx, s.log, from, LocalWriteWait) // the quorum may be ahead of the local write
	if err != nil {
		return from, err
	}
	var r Result
	err = s.rd.withDownload(ctx, s.log, from, func() (err error) {
		r, err = s.tryRead(ctx, from, visit)
		return err
	})
	if err == nil && r.Next <= from {
		err = fmt.Errorf("%w: this broker has not stored offset %d yet", topology.ErrUnavailable, from)
	}
	return r.Next, err
}

// tryRead waits for memory, but not for the archive. The batches of its result are no longer valid.
func (s *timeSearch) tryRead(ctx context.Context, from topology.Offset, visit func(*data.Batch, []recordbatch.Record) bool) (r Result, err error) {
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
			records, _ := work.Decode(&r.Batches[i]) // no consumer sees a corrupt batch either
			if mem.Starved() {
				break
			}
			wantsMore := visit(&r.Batches[i], records)
			if !wantsMore {
				break
			}
		}
		return !mem.Starved()
	})
	return r, errors.Join(queueErr, err)
}
