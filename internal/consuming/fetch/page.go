package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// LocalWriteWait is how long a read waits for this broker to store an acknowledged record.
const LocalWriteWait = time.Second // less than the timeout of a proxied request

// Resolve returns the offset at which a read begins, or *topology.OutOfRange. The high watermark
// is in range, but a start that is relative to the end stays at or below the stable offset.
//
// Two followers form a quorum, so a producer can have its receipt before the leader's own write
// finishes. Resolve waits for that write if the read may begin in it.
func (rd *Reader) Resolve(ctx context.Context, log topology.LogID, margins topology.Margins, q *core.Start) (topology.Offset, error) {
	acked := rd.cfg.Logs.HighWatermark(log)
	needed := acked
	switch q.Kind {
	case core.FromOffset:
		needed = min(acked-1, q.Offset) + 1
	case core.FromStart:
		needed = min(acked, 1)
	}
	if err := rd.WaitFor(ctx, log, needed-1, LocalWriteWait); err != nil {
		return 0, err
	}
	info := rd.cfg.Logs.Info(log)
	if q.Kind == core.FromOffset && info.HighWatermark < needed && q.Offset <= acked {
		return 0, fmt.Errorf("%w: this broker has not stored offset %d yet", topology.ErrUnavailable, needed-1)
	}
	switch {
	case q.Kind == core.FromStart:
		return info.Start, nil
	case q.Kind == core.FromOffset && q.Offset < info.Start:
		return 0, fmt.Errorf("offset %d: %w", q.Offset, &topology.OutOfRange{Start: info.Start, End: info.HighWatermark})
	case q.Kind == core.FromOffset && q.Offset <= info.HighWatermark:
		return q.Offset, nil
	}
	b, err := rd.Bounds(ctx, log, info)
	switch {
	case err != nil:
		return 0, err
	case q.Kind == core.FromOffset:
		// Clients provoke this error to learn the end. They read up to it, or count back from it.
		return 0, fmt.Errorf("offset %d: %w", q.Offset, &topology.OutOfRange{Start: b.Start, End: b.Visible})
	case q.Kind == core.FromTime:
		at, err := rd.cfg.Logs.OffsetForTime(log, q.Time)
		return min(at, b.Stable), err
	case q.Last == 0:
		return b.Stable, nil
	}
	return max(b.Start, margins.Shift(b.Visible, -q.Last)), nil
}

// ReadPage reads from an offset up to the limits of q or the stable offset. The caller must release
// the buffer of the page.
func (rd *Reader) ReadPage(ctx context.Context, q *core.FetchRequest, from topology.Offset) (_ *core.FetchResult, _ *Response, err error) {
	var p *page
	queueErr := rd.Memory.Run(ctx, func(mem *Reservation) bool {
		p = &page{Response: NewResponse(q.Encoding), topic: &q.Topic, partition: q.Partition, next: from, resolved: q.Start.Kind != core.FromOffset}
		err = rd.fillPage(ctx, p, q, mem)
		starved := mem.lacked > 0 && p.count == 0
		if starved || err != nil {
			p.Response.Release()
			p = nil // or a queued read would keep the buffer alive
		}
		return !starved
	})
	if err = cmp.Or(queueErr, err); err != nil {
		return nil, nil, err
	}
	res := &core.FetchResult{Payload: p.Payload(), Next: p.next, LogStart: p.start, HighWatermark: p.end, Withheld: p.withheld}
	for _, d := range p.damaged {
		res.Damaged = append(res.Damaged, core.LostRange{Topic: q.Topic.Name, Partition: q.Partition, From: d.From, To: d.To})
	}
	return res, p.Response, nil
}

func (rd *Reader) fillPage(ctx context.Context, p *page, q *core.FetchRequest, mem *Reservation) error {
	work := p.Begin(mem)
	defer work.Release()
	log := p.topic.Log(p.partition)
	bytes, records := mem.ResponseBytes(q.MaxBytes), q.MaxRecords
	bounds := rd.EstimateBounds(ctx, log, rd.cfg.Logs.Info(log))
	p.start, p.end = bounds.Start, bounds.Stable
	p.withheld = int64(bounds.HighWatermark - bounds.Stable)
	for records > 0 && bytes > 0 && p.next < p.end {
		before := p.next
		if err := rd.extendPage(ctx, p, log, work, &bytes, &records); err != nil {
			return err
		}
		if p.full || p.next == before || work.Exhausted() {
			return nil
		}
	}
	return nil
}

// extendPage reads once, and sets p.full when what it read does not all fit.
func (rd *Reader) extendPage(ctx context.Context, p *page, log topology.LogID, work *Scratch, bytes, records *int) error {
	turn := Slot{Semaphore: rd.CatchUp}
	if err := turn.Acquire(ctx, p.Len() >= CatchUpBytes); err != nil {
		return err
	}
	defer turn.Release()
	r, err := rd.Read(ctx, work, p.topic, p.partition, p.next, min(*bytes, ReadBytes), &turn)
	if _, whole := p.Encoder.(core.BatchEncoder); whole && p.resolved && err == nil && len(r.Batches) > 0 && r.Batches[0].Header.BaseOffset < p.next {
		r.Batches, err = work.trimFirst(r.Batches, p.next)
	}
	if (errors.Is(err, ErrGap) || errors.Is(err, ErrNoMemory)) && p.count > 0 {
		p.full = true // leave the error to the next read
		return nil
	}
	if err != nil {
		return err
	}
	p.damaged = append(p.damaged, r.Damaged...)
	for i := range r.Batches {
		if p.full = !p.take(&r.Batches[i], work, bytes, records); p.full {
			if r.Remote {
				rd.KeepRemote(log, p.next, r.Batches[i:])
			}
			return nil
		}
	}
	if p.next = max(p.next, r.Next); r.Blocked {
		p.end = p.next
	}
	return nil
}

// page is a fetch response under construction.
type page struct {
	*Response
	topic     *topology.Topic
	partition topology.Partition
	start     topology.Offset // of the log
	end       topology.Offset // the stable offset
	withheld  int64           // offsets from end on
	next      topology.Offset // next offset to read
	damaged   []data.OffsetRange
	count     int // records
	full      bool
	resolved  bool // the client did not name the first offset, so it cannot skip earlier records
}

// skipCorrupt handles an error from decoding c, and reports whether the page may continue.
func (p *page) skipCorrupt(c *data.Batch, err error) bool {
	if errors.Is(err, ErrNoMemory) {
		return false
	}
	p.damaged = append(p.damaged, data.OffsetRange{From: max(p.next, c.Header.BaseOffset), To: c.Header.Next()})
	p.next = c.Header.Next()
	return true
}

// takeBatch adds a dense batch and reports whether it fit.
func (p *page) takeBatch(encoder core.BatchEncoder, c *data.Batch, work *Scratch, bytes, records *int) bool {
	if p.count > 0 && (int(c.Header.Records) > *records || len(c.Bytes) > *bytes) || !work.Reserve(len(c.Bytes), len(c.Bytes)) {
		return false
	}
	p.Run = core.BatchRun{
		Topic: p.topic, Partition: p.partition, Version: c.Header.Version,
		First: max(p.next, c.Header.BaseOffset), Next: c.Header.Next(), Deliveries: 1, Batch: c.Bytes, Stored: p.Pin(c),
	}
	if !encoder.AppendBatch(&p.Run) {
		return false
	}
	p.count += int(c.Header.Records)
	*records -= int(c.Header.Records)
	*bytes -= len(c.Bytes)
	p.next = c.Header.Next()
	return true
}

// take adds the records of a batch from p.next on and reports whether all of them fit. The first
// record of a page is limited only by memory.
func (p *page) take(c *data.Batch, work *Scratch, bytes, records *int) bool {
	if p.count > 0 && work.Exhausted() {
		return false
	}
	if encoder, ok := p.Encoder.(core.BatchEncoder); ok {
		for run, err := range work.Dense(c, p.next) {
			if err != nil {
				return p.skipCorrupt(c, err)
			}
			if !p.takeBatch(encoder, &run, work, bytes, records) {
				return false
			}
		}
		return true
	}
	list, err := work.Decode(c)
	if err != nil {
		return p.skipCorrupt(c, err)
	}
	for i := range list {
		r := &list[i]
		if r.Offset < p.next {
			continue
		}
		if p.count > 0 && *records <= 0 || !work.ApplySchemas(p.topic.Name, list[i:], 0) {
			return false
		}
		cost := p.Cost(r)
		if p.count > 0 && cost > *bytes || !work.ReserveRecords(list[i:i+1]) {
			return false
		}
		p.appendOne(p.topic, p.partition, c.Header.Version, list[i:i+1])
		p.count++
		*records--
		*bytes -= cost
		p.next = r.Offset + 1
	}
	return true
}
