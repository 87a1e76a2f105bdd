package fetch

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// batchReadBytes is the largest log read of ReadBatches, and Kafka's default limit per partition.
const batchReadBytes = 1 << 20

// maxFilteredBytes is how many bytes of aborted batches one response skips.
const maxFilteredBytes = 16 << 20

// BatchRead is one partition of a ReadBatches call.
type BatchRead struct {
	Topic     *topology.Topic
	Partition topology.Partition
	From, To  topology.Offset // To is above From, and at most the high watermark
	MaxBytes  int
	SendFile  bool // the result may have Files
	Committed bool // skip aborted batches, and lower To to an open transaction
	AsStored  bool // keep hidden headers and codecs
	// MaySkipCheck allows Files that another read has verified recently, or any with ClientVerifies.
	MaySkipCheck, ClientVerifies bool
	BatchResult
}

// BatchResult is the outcome of a BatchRead.
type BatchResult struct {
	Files   core.FileRanges    // these precede Runs
	Runs    [][]byte           // whole batches
	Next    topology.Offset    // below To if a limit or an error ended the read
	Damaged []data.OffsetRange // skipped because no replica can read them
	Err     error              // set only without batches
	Blocked bool               // To was lowered
	Pending bool               // there are no batches, because they are being fetched from the archive

	size     int
	filtered bool // aborted batches or markers may have been skipped
	advances bool // the result certainly has a record at or above From
}

// Batches is a response of whole record batches from several partitions.
//
// The store reads into a pooled block and verifies each checksum there. Batches that can go out as
// stored are pinned in their file (see data.Pin), and the next read reuses the block. Failing that,
// the response keeps the block if they fill a quarter of it. Anything else is copied into smaller
// blocks, so that a slow client holds little memory. Batches that need no verification are pinned
// without a read (see data.Store.ReadHeaders).
type Batches struct {
	Size, Records int

	rd       *Reader
	buffers  batchBuffers
	pins     data.Pins
	lacks    recordbatch.CodecSet
	maxBytes int
	full     bool
	unsent   int // bytes of first batches that were read, but exceeded their partition's limit
	filtered int // bytes of aborted batches
}

// ReadBatches fills in the results of reads, up to maxBytes but at least one batch. It serves them
// in the given order. If the broker's limit is below maxBytes, which a client does not expect, the
// order is random, so that a backlog in one partition cannot starve another. Batches in the
// codecs that the client lacks are converted. The results are valid until the response is released.
// Errors: ErrNoMemory and those of ctx.
func (rd *Reader) ReadBatches(ctx context.Context, reads []*BatchRead, maxBytes int, lacks recordbatch.CodecSet) (*Batches, error) {
	b := new(Batches)
	if len(reads) == 0 {
		return b, nil
	}
	err := rd.Memory.Run(ctx, func(mem *Reservation) bool {
		*b = Batches{rd: rd, buffers: batchBuffers{mem: mem}, lacks: lacks, maxBytes: mem.ResponseBytes(maxBytes)}
		if b.maxBytes < maxBytes {
			Shuffle(reads)
		}
		for _, r := range reads {
			b.readPartition(ctx, r)
		}
		if mem.Starved() && b.Size == 0 {
			b.Release()
			return false
		}
		mem.Resize(b.buffers.size)
		return true
	})
	if err != nil {
		return nil, err
	}
	return b, nil
}

// Shuffle puts reads in random order.
func Shuffle(reads []*BatchRead) {
	rand.Shuffle(len(reads), func(i, j int) { reads[i], reads[j] = reads[j], reads[i] })
}

// Release frees the memory of b. It may be called repeatedly.
func (b *Batches) Release() {
	b.pins.Release()
	b.buffers.release()
}

func (b *Batches) readPartition(ctx context.Context, r *BatchRead) {
	r.BatchResult = BatchResult{Next: r.From}
	for more := true; more && r.Next < r.To && !b.full && !b.buffers.mem.Starved(); {
		more, r.Err = b.readOnce(ctx, r)
	}
	if errors.Is(r.Err, ErrPending) {
		r.Pending, r.Err = r.size == 0, nil
	}
	switch {
	case r.size > 0:
		r.Err = nil // the next fetch reports it
	case r.filtered && r.Next > r.From:
		// A marker moves every client past the aborted batches, also before the real one is in reach.
		marker := recordbatch.AppendMarker(nil, -1, -1, false, 0)
		recordbatch.SetPosition(marker, r.Next-1, math.MaxUint32) // leader epoch -1
		r.Runs, r.Err = [][]byte{marker}, nil
	case r.Next >= r.To && r.Next > r.From:
		// Only removed or lost records remain, and a consumer must still be able to reach the end.
		// No other empty batch is sent, because kafkajs does not advance over one.
		r.Runs = [][]byte{recordbatch.SkipTo(r.Next)}
	}
}

// readOnce adds the batches of one log read to r and reports whether another read is worthwhile.
func (b *Batches) readOnce(ctx context.Context, r *BatchRead) (more bool, _ error) {
	slot := Slot{Semaphore: b.rd.CatchUp}
	if err := slot.Acquire(ctx, b.Size >= CatchUpBytes); err != nil {
		return false, err
	}
	defer slot.Release()
	sendFile := r.SendFile && len(r.Runs) == 0
	if sendFile && r.MaySkipCheck {
		if batches := b.readHeaders(r); len(batches) > 0 && pin(&b.pins, &batches[0]).File != nil {
			return b.addPinned(r, batches), nil
		}
	}
	limit := min(max(b.capacity(r), 1), batchReadBytes)
	if sendFile || b.lacks != 0 {
		// A small read stays in the CPU cache, and decompressed batches fill the response sooner.
		limit = min(limit, ReadBytes)
	}
	capacity := max(limit, b.rd.largestBatch(r.Topic))
	if !b.buffers.reserve(blockSize(capacity), b.Size > SmallResponse) {
		return false, nil
	}
	k, from := b.buffers.take(min(capacity, 1<<maxBlockBits)), r.Next
	res, buf, err := b.rd.read(ctx, r.Topic.Log(r.Partition), r.Topic.Layout(), from, limit, k.bytes, &slot)
	b.buffers.update(k, buf)
	if res.Batches = fit(res.Batches, r.To, recordbatch.MaxSize); err == nil && r.Committed {
		err = b.rd.filter(ctx, r.Topic.Log(r.Partition), &res, true, &slot)
	}
	if err != nil {
		b.buffers.free(k)
		return false, err
	}
	r.Damaged = append(r.Damaged, res.Damaged...)
	if res.Blocked {
		r.To, r.Blocked = max(from, res.Next), true
	}
	if res.Removed > 0 || res.Archived {
		r.filtered, b.filtered = true, b.filtered+res.Removed
		b.full = b.filtered >= maxFilteredBytes
	}
	batches := res.Batches
	asStored := len(batches) > 0 && !slices.ContainsFunc(batches, func(c data.Batch) bool { return b.needsChange(r, c.Header) })
	switch {
	case asStored && sendFile && pin(&b.pins, &batches[0]).File != nil:
		more = b.addPinned(r, batches)
		b.buffers.free(k)
	case asStored && len(res.Bytes) >= cap(buf)/4:
		b.buffers.keep(k)
		more = b.addInPlace(r, batches, res.Bytes)
	default:
		more = b.addCopies(r, batches)
		b.buffers.free(k)
	}
	if !more {
		return false, nil
	}
	r.Next = max(r.Next, min(res.Next, r.To))
	if n := len(batches); n > 0 && !b.fits(r, len(batches[n-1].Bytes)) {
		return false, nil // the next batch is probably as large
	}
	return r.Next > from, nil
}

// readHeaders returns the next batches of r that can go out as stored without being read. The last one
// may exceed the capacity, which ends the partition's result without a further read.
func (b *Batches) readHeaders(r *BatchRead) []data.Batch {
	return b.rd.cfg.Logs.ReadHeaders(r.Topic.Log(r.Partition), data.HeaderRead{
		From: r.Next, MaxBytes: max(0, min(b.capacity(r), batchReadBytes)), ClientVerifies: r.ClientVerifies,
		Accept: func(h recordbatch.Header) bool {
			return h.BaseOffset < r.To && !h.Transactional() && !b.needsChange(r, h)
		},
	})
}

func (b *Batches) needsChange(r *BatchRead, h recordbatch.Header) bool {
	if r.AsStored {
		return h.Records == 0
	}
	return h.Records == 0 || h.Idempotent() || b.lacks.Has(h.Codec())
}

// addPinned adds batches, whose first is pinned, and reports whether all of them fit.
func (b *Batches) addPinned(r *BatchRead, batches []data.Batch) bool {
	for i := range batches {
		c := &batches[i]
		size := c.Header.Size()
		if !b.fits(r, size) || !b.buffers.reserve(size, b.Size+size > SmallResponse) {
			return false
		}
		b.buffers.size += size
		r.Files.Add(pin(&b.pins, c))
		b.count(r, &c.Header, size)
	}
	return true
}

// addInPlace adds batches, which lie back to back in run, and reports whether all of them fit.
func (b *Batches) addInPlace(r *BatchRead, batches []data.Batch, run []byte) bool {
	if !b.buffers.reserve(0, len(run) > SmallResponse) {
		return false
	}
	before := r.size
	for ; len(batches) > 0 && b.fits(r, len(batches[0].Bytes)); batches = batches[1:] {
		b.count(r, &batches[0].Header, len(batches[0].Bytes))
	}
	if r.size > before {
		r.Runs = append(r.Runs, run[:r.size-before])
	}
	return len(batches) == 0
}

// addCopies adds batches, converting them as necessary, and reports whether all of them fit.
func (b *Batches) addCopies(r *BatchRead, batches []data.Batch) bool {
	for _, c := range batches {
		if c.Header.Records > 0 && !b.addCopy(r, c) {
			return false
		}
	}
	return true
}

func (b *Batches) addCopy(r *BatchRead, c data.Batch) (ok bool) {
	if b.needsChange(r, c.Header) {
		size := recordbatch.ExportSize(c.Header, c.Bytes)
		if !b.buffers.reserve(blockSize(size), false) {
			return false
		}
		k := b.buffers.take(min(size, 1<<maxBlockBits))
		defer b.buffers.free(k)
		exported, err := recordbatch.Export(k.bytes, c.Header, c.Bytes)
		b.buffers.update(k, exported)
		if err != nil { // the checksum is valid, so every replica stored it corrupt
			r.Damaged = append(r.Damaged, data.OffsetRange{From: c.Header.BaseOffset, To: c.Header.Next()})
			return true
		}
		c.Bytes = exported
	}
	if !b.fits(r, len(c.Bytes)) {
		return false
	}
	if r.Runs, ok = b.buffers.appendCopy(r.Runs, c.Bytes); ok {
		b.count(r, &c.Header, len(c.Bytes))
	}
	return ok
}

func (b *Batches) capacity(r *BatchRead) int { return min(r.MaxBytes-r.size, b.maxBytes-b.Size) }

// fits reports whether r may take a batch of the given size, and notes when the response is full.
// It also counts as full once maxBytes were read in vain, which bounds the work of a request.
func (b *Batches) fits(r *BatchRead, size int) bool {
	if first := r.size == b.Size; first && !r.advances {
		return true
	}
	if r.size == 0 && size > r.MaxBytes {
		b.unsent += size
	}
	b.full = b.full || size > b.maxBytes-b.Size || b.unsent > b.maxBytes
	return size <= b.capacity(r)
}

func (b *Batches) count(r *BatchRead, h *recordbatch.Header, size int) {
	if b.Size += size; !h.Control() {
		b.Records += int(h.Records)
	}
	r.size, r.Next = r.size+size, h.Next()
	// In a compacted batch, all remaining records may lie below From.
	r.advances = h.BaseOffset+topology.Offset(h.Records) > r.From
}
