package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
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
func (rd *Reader) ReadPage(ctx context.Context, q *core.FetchRequest, from topology.Offset) (*core.FetchResult, *Response, error) {
	p, err := rd.awaitPage(ctx, q, from)
	if err != nil {
		return nil, nil, err
	}
	res := &core.FetchResult{Payload: p.Payload(), Next: p.next, LogStart: p.start, HighWatermark: p.end, Withheld: p.withheld}
	res.Omitted = p.omitted
	for _, d := range p.damaged {
		res.Damaged = append(res.Damaged, core.LostRange{Topic: q.Topic.Name, Partition: q.Partition, From: d.From, To: d.To})
	}
	return res, p.Response, nil
}

// awaitPage is tryPage with up to maxDownloads waits for the archive, during which it holds no memory (A6).
//
// Most readers continue after a page that ends at a download. One that asks for the last records expects
// them in one response, so its page is dropped, and read again after the download.
func (rd *Reader) awaitPage(ctx context.Context, q *core.FetchRequest, from topology.Offset) (*page, error) {
	log := q.Topic.Log(q.Partition)
	wantsLast := q.Start.Kind == core.FromEnd && q.Start.Last > 0
	for range maxDownloads {
		p, err := rd.tryPage(ctx, q, from)
		switch {
		case errors.Is(err, ErrPending):
			if err := rd.awaitDownload(ctx, log, from); err != nil {
				return nil, err
			}
		case err == nil && p.pending && wantsLast:
			missing := p.next
			p.Response.Release()
			if rd.awaitDownload(ctx, log, missing) != nil {
				return rd.tryPage(ctx, q, from) // leave the error to the next page
			}
		default:
			return p, err
		}
	}
	return rd.tryPage(ctx, q, from)
}

// tryPage waits for memory, but not for the archive.
func (rd *Reader) tryPage(ctx context.Context, q *core.FetchRequest, from topology.Offset) (p *page, err error) {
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
	return p, cmp.Or(queueErr, err)
}

func (rd *Reader) fillPage(ctx context.Context, p *page, q *core.FetchRequest, mem *Reservation) error {
	work := p.Begin(mem)
	defer work.Release()
	log := p.topic.Log(p.partition)
	p.work = work
	p.bytesLeft = mem.ResponseBytes(q.MaxBytes)
	p.recordsLeft = q.MaxRecords
	bounds := rd.EstimateBounds(ctx, log, rd.cfg.Logs.Info(log))
	p.start, p.end = bounds.Start, bounds.Stable
	p.withheld = int64(bounds.HighWatermark - bounds.Stable)
	p.keys = rd.newKeyReader(work, q.Encoding.Keys, true)
	p.until = math.MaxInt64
	if p.keys != nil {
		p.until = q.Until
	}
	for from := p.next; p.recordsLeft > 0 && p.bytesLeft > 0 && p.next < min(p.end, p.until); {
		before := p.next
		err := rd.extendPage(ctx, p, log)
		if errors.Is(err, ErrPending) && p.next > from {
			return nil // the next page waits, without this one's memory
		}
		if err != nil {
			return err
		}
		if p.full || p.next == before || work.Exhausted() {
			return nil
		}
	}
	return nil
}

// extendPage reads once, and sets p.full when what it read does not all fit.
func (rd *Reader) extendPage(ctx context.Context, p *page, log topology.LogID) error {
	work := p.work
	turn := Slot{Semaphore: rd.CatchUp}
	if err := turn.Acquire(ctx, p.Len() >= CatchUpBytes); err != nil {
		return err
	}
	defer turn.Release()
	r, err := rd.readForPage(ctx, p, &turn)
	p.omitted += r.Omitted
	p.pending = errors.Is(err, ErrPending)
	if _, whole := p.Encoder.(core.BatchEncoder); whole && p.resolved && err == nil && len(r.Batches) > 0 && r.Batches[0].Header.BaseOffset < p.next {
		r.Batches, err = work.trimFirst(r.Batches, p.next)
	}
	if (errors.Is(err, topology.ErrUnavailable) || errors.Is(err, ErrNoMemory)) && p.count > 0 {
		p.full = true // leave the error to the next read
		return nil
	}
	if err != nil {
		return err
	}
	p.damaged = append(p.damaged, r.Damaged...)
	for i := range r.Batches {
		isExhausted := p.count > 0 && work.Exhausted()
		p.full = isExhausted || !work.Fill(p, &r.Batches[i], &p.next)
		if p.full {
			if r.Remote {
				rd.KeepRemote(log, p.next, r.Batches[i:])
			}
			return nil
		}
	}
	p.next = max(p.next, r.Next)
	if r.Blocked {
		p.end = p.next
	}
	return nil
}

// readForPage reads the next batches that p needs.
func (rd *Reader) readForPage(ctx context.Context, p *page, turn *Slot) (Result, error) {
	switch {
	case p.keys == nil:
		return rd.Read(ctx, p.work, p.topic, p.partition, p.next, min(p.bytesLeft, ReadBytes), turn)
	case p.count == 0: // only the first record is needed whatever its key
		return rd.Read(ctx, p.work, p.topic, p.partition, p.next, 1, turn)
	}
	unread := data.OffsetRange{From: p.next, To: min(p.end, p.until)}
	return p.keys.read(ctx, p.topic, p.partition, unread, min(p.bytesLeft, stretchBytes), turn)
}

// page is a fetch response under construction. Its first record or batch is limited only by memory.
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
	pending   bool // it ends at records that are being downloaded
	resolved  bool // the client did not name the first offset, so it cannot skip earlier records

	work        *Scratch
	bytesLeft   int
	recordsLeft int

	keys    *keyReader      // nil without core.Encoding.Keys
	until   topology.Offset // see core.FetchRequest.Until
	omitted int64           // records that have other keys
}

// SkipCorrupt implements Sink.
func (p *page) SkipCorrupt(r data.OffsetRange) { p.damaged = append(p.damaged, r) }

// TakeRecords implements Sink.
func (p *page) TakeRecords(h *recordbatch.Header, records []recordbatch.Record) (n int, more bool) {
	if records[0].Offset >= p.until {
		p.next = p.until
		return 0, false
	}
	if p.keys != nil && p.count > 0 && !p.keys.mayMatch(&records[0]) {
		p.omitted++
		return 1, true
	}
	if p.exceeds(1, 0) || !p.work.ApplySchemas(p.topic.Name, records, 0) {
		return 0, false
	}
	cost := p.Cost(&records[0])
	if p.exceeds(1, cost) || !p.work.ReserveRecords(records[:1]) {
		return 0, false
	}
	p.appendOne(p.topic, p.partition, h.Version, records[:1])
	p.charge(1, cost)
	return 1, true
}

// TakeBatch implements BatchSink.
func (p *page) TakeBatch(e core.BatchEncoder, batch data.Batch, from topology.Offset) (next topology.Offset) {
	h, size := &batch.Header, len(batch.Bytes)
	if p.exceeds(int(h.Records), size) || !p.work.Reserve(size, size) {
		return from
	}
	p.Run = core.BatchRun{
		Topic: p.topic, Partition: p.partition, Version: h.Version,
		First: max(from, h.BaseOffset), Next: h.Next(), Deliveries: 1, Batch: batch.Bytes, Stored: p.Pin(&batch),
	}
	if !e.AppendBatch(&p.Run) {
		return from
	}
	p.charge(int(h.Records), size)
	return h.Next()
}

func (p *page) exceeds(records, bytes int) bool {
	return p.count > 0 && (records > p.recordsLeft || bytes > p.bytesLeft)
}

func (p *page) charge(records, bytes int) {
	p.count += records
	p.recordsLeft -= records
	p.bytesLeft -= bytes
}
