package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// minPartitionShare is a partition's minimum share of a response in bytes. It avoids tiny reads
// when many partitions are ready.
const minPartitionShare = 32 << 10

// ReadEvents reads about maxBytes of events from the given partitions, in order. The response is
// nil if there are none; otherwise the caller must release it, even after an error.
//
// It skips offsets outside a log only where leads reports true, because a follower knows neither
// where the log starts (A3) nor where it ends (P12).
func (rd *Reader) ReadEvents(ctx context.Context, t *topology.Topic, e core.Encoding, ready []core.PartitionPosition, maxBytes int, leads func(topology.Partition) bool) (b *Response, err error) {
	queueErr := rd.Memory.Run(ctx, func(mem *Reservation) bool {
		b, err = rd.fillEvents(ctx, t, e, ready, maxBytes, leads, mem)
		return b != nil || mem.lacked == 0
	})
	return b, cmp.Or(queueErr, err)
}

// fillEvents is one attempt of ReadEvents. It releases mem unless it returns a buffer.
func (rd *Reader) fillEvents(ctx context.Context, t *topology.Topic, e core.Encoding, ready []core.PartitionPosition, maxBytes int, leads func(topology.Partition) bool, mem *Reservation) (*Response, error) {
	reading := rd.reading
	if caller := core.CallerFrom(ctx); caller.IsBroker() {
		reading = rd.sharedReading
	}
	select {
	case reading <- struct{}{}:
		defer func() { <-reading }()
	case <-ctx.Done():
		mem.Release()
		return nil, ctx.Err()
	}
	capacity := mem.ResponseBytes(maxBytes)
	share := max(min(capacity, minPartitionShare), capacity/len(ready))
	b := NewResponse(e)
	work := b.Begin(mem)
	sink := &eventSink{Response: b, work: work, topic: t}
	sink.keys = rd.newKeyReader(work, e.Keys, e.NewDecoder != nil)
	var failed error
	for _, p := range ready {
		// Skipped records add almost nothing to a response, so its size does not end a read by key.
		hasSearchedEnough := sink.keys != nil && len(b.Bytes) > 0 && work.Exhausted()
		if len(b.Bytes) >= capacity || hasSearchedEnough || ctx.Err() != nil {
			break
		}
		if err := rd.readPartitionEvents(ctx, sink, p, min(share, capacity-len(b.Bytes)), leads); err != nil {
			failed = err
		}
	}
	work.Release()
	if len(b.Bytes) == 0 {
		b.Release()
		b = nil
	}
	return b, cmp.Or(ctx.Err(), failed)
}

// readPartitionEvents appends up to about capacity bytes of events from one partition.
func (rd *Reader) readPartitionEvents(ctx context.Context, b *eventSink, from core.PartitionPosition, capacity int, leads func(topology.Partition) bool) error {
	b.at = from
	b.end = len(b.Bytes) + capacity
	t, p, work := b.topic, &b.at, b.work
	log, led := t.Log(p.Partition), leads(p.Partition)
	for len(b.Bytes) < b.end {
		var r Result
		var err error
		readBytes := min(capacity, 128<<10)
		if b.keys == nil {
			r, err = rd.Read(ctx, work, t, p.Partition, p.Next, readBytes, &Slot{})
		} else {
			r, err = b.keys.read(ctx, t, p.Partition, data.OffsetRange{From: p.Next, To: math.MaxInt64}, readBytes, &Slot{})
		}
		if out, ok := errors.AsType[*topology.OutOfRange](err); ok {
			if !led || !leads(p.Partition) {
				return fmt.Errorf("read %s/%d at %d: %w", t.Name, p.Partition, p.Next, ErrGap)
			}
			to, why := out.Start, core.SkipRemoved
			if p.Next > out.Start {
				to, why = rd.EstimateBounds(ctx, log, rd.cfg.Logs.Info(log)).Stable, core.SkipOutside
			}
			b.Bytes = core.AppendSkipped(b.Bytes, p.Partition, p.Next, to, why)
			return nil
		}
		if errors.Is(err, ErrPending) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read %s/%d at %d: %w", t.Name, p.Partition, p.Next, err)
		}
		before := p.Next
		if !b.fill(&r.ReadResult) {
			return nil
		}
		if r.Next > p.Next {
			p.Next = r.Next
			b.Bytes = core.AppendAdvance(b.Bytes, p.Partition, p.Next)
		}
		if p.Next == before || r.Blocked || work.Exhausted() {
			return nil
		}
	}
	return nil
}

// eventSink appends the events of one partition at a time.
type eventSink struct {
	*Response
	work  *Scratch
	topic *topology.Topic
	keys  *keyReader // nil without core.Encoding.Keys

	at  core.PartitionPosition // passes only the offsets that an event reports
	end int                    // of the partition's share in Bytes; the last record may extend past it
}

// fill appends the records and damaged ranges of r in order, and reports whether all fit.
func (s *eventSink) fill(r *data.ReadResult) bool {
	damaged := r.Damaged
	for i := range r.Batches {
		damaged = s.skipDamaged(damaged, r.Batches[i].Header.BaseOffset)
		if !s.work.Fill(s, &r.Batches[i], &s.at.Next) {
			return false
		}
	}
	s.skipDamaged(damaged, r.Next)
	return true
}

// skipDamaged reports the ranges that begin at or before limit, and returns the others.
func (s *eventSink) skipDamaged(damaged []data.OffsetRange, limit topology.Offset) []data.OffsetRange {
	for len(damaged) > 0 && damaged[0].From <= limit {
		if d := damaged[0]; d.To > s.at.Next {
			s.SkipCorrupt(data.OffsetRange{From: max(d.From, s.at.Next), To: d.To})
			s.at.Next = d.To
		}
		damaged = damaged[1:]
	}
	return damaged
}

// SkipCorrupt implements Sink.
func (s *eventSink) SkipCorrupt(r data.OffsetRange) {
	s.Bytes = core.AppendSkipped(s.Bytes, s.at.Partition, r.From, r.To, core.SkipDamaged)
}

// TakeRecords implements Sink.
func (s *eventSink) TakeRecords(h *recordbatch.Header, records []recordbatch.Record) (n int, more bool) {
	if len(s.Bytes) >= s.end || !s.work.ApplySchemas(s.topic.Name, records, 0) || !s.work.ReserveRecords(records[:1]) {
		return 0, false
	}
	s.appendOne(s.topic, s.at.Partition, h.Version, records[:1])
	return 1, true
}
