// Package importing writes records to a partition at the offsets that they had elsewhere (M1-M3).
// Links and restores both use it, on the leader of each partition:
//
//  1. Open pins the partition to this broker's generation and resumes at the high watermark. There is
//     no other record of progress (M2).
//  2. Add, AddKafka, Drop and SkipTo buffer batches. Offsets without records become empty batches, which
//     every reader accepts because of compaction (C1). They get the append time of the next record if
//     that arrives before the flush, so that retention cannot remove them first.
//  3. Flush writes the buffers of many partitions in one group commit per range. Each batch succeeds
//     only at its own offset (M1), so a repeated or outdated write changes nothing.
//
// After an error of Flush, the Partition is dead: open it again.
package importing

import (
	"context"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	// Margin is how many offsets a failover or a restore skips, so that none that the source may have
	// assigned is assigned again (O17).
	Margin = 1_000_000
	// maxHole bounds one run of offsets without records. It takes 8 MB of empty batches.
	maxHole = 1 << 48
	// flushBytes is how much of the produce memory budget one group commit takes, unless a single
	// batch is larger. flushes of them are in flight at most.
	flushBytes = 2 << 20
	flushes    = 4
	// decoders bounds the memory for validation. A batch may expand to 64 MiB.
	decoders = 2
)

// Logs gives access to the logs that this broker leads.
type Logs interface {
	// Lead returns the generation in which this broker leads the range of start.
	Lead(start token.Token) (topology.Version, error)
	// Info includes the offsets that the leader has inherited but does not store yet.
	Info(log topology.LogID) data.LogInfo
	// LastAppend returns the append time of the last committed batch, on any replica, or zero.
	LastAppend(log topology.LogID) (time.Time, error)
	Import(ctx context.Context, imports []core.Import)
	AdvanceStart(ctx context.Context, t *topology.Topic, p topology.Partition, start topology.Offset) error
}

// Importer opens partitions. It is safe for concurrent use.
type Importer struct {
	logs     Logs
	decoders chan *recordbatch.Decoder
	flushing chan struct{}
}

// New returns an Importer.
func New(logs Logs) *Importer {
	im := &Importer{logs: logs, decoders: make(chan *recordbatch.Decoder, decoders), flushing: make(chan struct{}, flushes)}
	for range decoders {
		im.decoders <- new(recordbatch.Decoder)
	}
	return im
}

// Partition is an open import. One goroutine uses it at a time.
type Partition struct {
	Topic      topology.Topic
	Index      topology.Partition
	Generation topology.Version
	// Observe, if set, sees the records that AddKafka and AddSkein decode. It must not keep them.
	Observe func([]recordbatch.Record)
	// IsMargin is passed on as core.Import.IsMargin.
	IsMargin bool

	im        *Importer
	committed topology.Offset
	buffered  topology.Offset // committed, plus the offsets in buf
	next      topology.Offset // buffered, plus the skipped offsets that follow
	newest    int64           // append time of the last batch, in ms
	droppedAt int64           // time of the latest batch that was dropped after buffered, in ms
	buf       []byte
	err       error

	lastAppend    time.Time // of the log when it was opened
	lastAppendErr error
}

// Open resumes the import of a partition that this broker leads. It fails with topology.ErrNotLeader
// or ErrUnavailable otherwise.
func (im *Importer) Open(t topology.Topic, index topology.Partition) (*Partition, error) {
	generation, err := im.logs.Lead(t.PartitionToken(index))
	if err != nil {
		return nil, err
	}
	info := im.logs.Info(t.Log(index))
	p := &Partition{Topic: t, Index: index, Generation: generation, im: im, committed: info.HighWatermark, next: info.HighWatermark}
	p.buffered = p.next
	p.lastAppend, p.lastAppendErr = im.logs.LastAppend(t.Log(index))
	switch {
	case p.lastAppendErr != nil: // a lower time would make new batches expire before the ones that they follow
		p.newest = time.Now().UnixMilli()
	case !p.lastAppend.IsZero():
		p.newest = p.lastAppend.UnixMilli()
	}
	return p, p.CheckLeader() // the offset is that of this generation
}

// CheckLeader fails once the generation of p has ended.
func (p *Partition) CheckLeader() error {
	if v, err := p.im.logs.Lead(p.Topic.PartitionToken(p.Index)); err != nil || v != p.Generation {
		return fmt.Errorf("import into %s/%d: %w", p.Topic.Name, p.Index, topology.ErrNotLeader)
	}
	return nil
}

// Next returns the offset after everything that was added.
func (p *Partition) Next() topology.Offset { return p.next }

// Committed returns the offset after everything that was flushed.
func (p *Partition) Committed() topology.Offset { return p.committed }

// LastAppend returns the append time of the last batch that the log had when p was opened, or zero if it
// had none. It fails if no replica could supply that batch.
func (p *Partition) LastAppend() (time.Time, error) { return p.lastAppend.UTC(), p.lastAppendErr }

// Err returns the error of Flush that ended p, or nil.
func (p *Partition) Err() error { return p.err }

// SkipTo leaves the offsets from Next up to to without records. It ignores a lower offset.
func (p *Partition) SkipTo(to topology.Offset) error {
	if to-p.buffered > maxHole {
		return fmt.Errorf("cannot skip from offset %d to %d; the limit is 2^48 offsets: %w", p.buffered, to, topology.ErrTooLarge)
	}
	p.next = max(p.next, to)
	return nil
}

// Drop is SkipTo for the end of a batch that is empty, aborted or a marker. If no record follows before
// the flush, its offsets get its time, as records would (M5). A batch without a time counts as new.
func (p *Partition) Drop(h recordbatch.Header) error {
	if h.Next() <= p.next {
		return nil
	}
	written := time.Now().UnixMilli()
	if h.MaxTimestamp > 0 {
		written = min(written, h.MaxTimestamp)
	}
	p.droppedAt = max(p.droppedAt, written)
	return p.SkipTo(h.Next())
}

// bufferHole turns the skipped offsets into empty batches with the append time p.newest.
func (p *Partition) bufferHole() {
	for p.buffered < p.next {
		from := p.buffered
		p.buffered += min(p.next-from, recordbatch.MaxSpan)
		p.buf = recordbatch.AppendHole(p.buf, from, p.buffered, p.newest)
	}
	p.droppedAt = 0
}

// SkipToNow is SkipTo for offsets after the last record. They get the current append time, so that
// retention does not remove them at once and strand a consumer that has read up to them.
func (p *Partition) SkipToNow(to topology.Offset) error {
	if p.next < to {
		p.newest = max(p.newest, time.Now().UnixMilli())
	}
	return p.SkipTo(to)
}

// Add adds a batch as a Skein log stored it, with its append time and hidden headers. It ignores a
// batch below Next, and one without records. The caller must have resolved transactions (M4).
func (p *Partition) Add(batch []byte) error {
	h, err := recordbatch.Check(batch)
	switch {
	case err != nil || h.Next() <= p.next:
		return err
	case h.Transactional():
		return fmt.Errorf("%w batch at offset %d: it belongs to a transaction", topology.ErrInvalid, h.BaseOffset)
	case h.Records == 0:
		return p.Drop(h)
	case h.BaseOffset < p.next:
		return p.AddKafka(h, batch)
	}
	p.newest = h.AppendTime()
	if err := p.SkipTo(h.BaseOffset); err != nil {
		return err
	}
	p.bufferHole()
	p.buf = append(p.buf, batch[:h.Size()]...)
	p.next = h.Next()
	p.buffered = p.next
	return nil
}

// AddKafka validates and adds a committed batch from a Kafka cluster, without its records below Next.
// h is the result of recordbatch.Check.
func (p *Partition) AddKafka(h recordbatch.Header, batch []byte) error {
	if h.Records == 0 || h.Next() <= p.next {
		return p.Drop(h)
	}
	now := time.Now().UnixMilli()
	p.newest = max(p.newest, min(h.MaxTimestamp, now))
	if err := p.SkipTo(h.BaseOffset); err != nil {
		return err
	}
	p.bufferHole()
	d := <-p.im.decoders
	buf, stored, err := d.Mirror(p.buf, h, batch, p.next, p.newest, now, p.observe)
	p.im.release(d)
	if p.buf = buf; err != nil {
		return fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	}
	p.next = stored.Next()
	p.buffered = p.next
	p.newest = max(p.newest, min(stored.AppendTime(), now))
	return nil
}

// AddSkein is like AddKafka for a batch from a Skein cluster. It keeps the append time, from which delays
// count, and the hidden headers, which prove that a dead letter is genuine. It may modify batch.
func (p *Partition) AddSkein(h recordbatch.Header, batch []byte) error {
	err := p.Decode(h, batch, p.observe)
	if err != nil {
		return fmt.Errorf("batch at offset %d: %w", h.BaseOffset, err)
	}
	if h.Transactional() {
		recordbatch.ClearTransactional(h, batch)
	}
	return p.Add(batch)
}

func (p *Partition) observe(records []recordbatch.Record) {
	if p.Observe != nil {
		p.Observe(records)
	}
}

// Decode calls inspect with the records of a batch, as AddKafka would see them, and adds nothing.
func (p *Partition) Decode(h recordbatch.Header, batch []byte, inspect func([]recordbatch.Record)) error {
	if h.Records == 0 {
		return nil
	}
	d := <-p.im.decoders
	defer p.im.release(d)
	_, _, err := d.Mirror(nil, h, batch, h.BaseOffset, 0, 0, inspect)
	return err
}

func (im *Importer) release(d *recordbatch.Decoder) {
	if d.Held() > flushBytes {
		d = new(recordbatch.Decoder)
	}
	im.decoders <- d
}

// AdvanceStart deletes the records below start, or below Committed if that is lower.
func (p *Partition) AdvanceStart(ctx context.Context, start topology.Offset) error {
	if start = min(start, p.committed); start <= p.im.logs.Info(p.Topic.Log(p.Index)).Start {
		return nil
	}
	return p.im.logs.AdvanceStart(ctx, &p.Topic, p.Index, start)
}

// Flush writes what the partitions have buffered, and returns the first error. Err reports each one's.
func (im *Importer) Flush(ctx context.Context, partitions ...*Partition) (failed error) {
	for _, p := range partitions {
		p.newest = max(p.newest, p.droppedAt) // no record follows the last hole yet
		p.bufferHole()
	}
	for {
		var imports []core.Import
		var owners []*Partition
		var ends []topology.Offset
		room := flushBytes
		for _, p := range partitions {
			if p.err != nil || len(p.buf) == 0 || room <= 0 {
				continue
			}
			n, end := 0, p.committed
			for n < len(p.buf) && n < room {
				h, _ := recordbatch.ParseHeader(p.buf[n:]) // p wrote it
				n, end = n+h.Size(), h.Next()
			}
			imports = append(imports, core.Import{Topic: &p.Topic, Partition: p.Index, Generation: p.Generation, Batches: p.buf[:n], IsMargin: p.IsMargin})
			owners, ends, room = append(owners, p), append(ends, end), room-n
		}
		if len(imports) == 0 {
			break
		}
		im.flushing <- struct{}{} // its holders wait for a bounded time
		im.logs.Import(ctx, imports)
		<-im.flushing
		for i, p := range owners {
			if err := imports[i].Err; err != nil {
				p.err = fmt.Errorf("import into %s/%d at offset %d: %w", p.Topic.Name, p.Index, p.committed, err)
			} else {
				p.buf, p.committed = p.buf[len(imports[i].Batches):], ends[i]
			}
		}
	}
	for _, p := range partitions {
		if p.buf = nil; failed == nil {
			failed = p.err
		}
	}
	return failed
}
