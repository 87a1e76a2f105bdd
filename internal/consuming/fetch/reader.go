package fetch

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/anycopy"
	"github.com/skeinmq/skein/internal/data/committed"
)

// Logs is the record store. Reads stop at the high watermark. An unwritten log has a zero LogInfo.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	// HighWatermark is the highest one known. It exceeds that of Info while the local write lags the quorum.
	HighWatermark(log topology.LogID) topology.Offset
	// Read returns whole record batches, starting with the one that contains from: up to maxBytes
	// but at least one, or none at the end of the log. It grows and returns buf. An offset outside
	// the log yields *topology.OutOfRange.
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// Locate is like Read, but pins a run of batches instead of reading and verifying them. It may
	// fail where Read would not.
	Locate(log topology.LogID, from, to topology.Offset, maxBytes int, pins *data.Pins) (data.Batch, bool)
	// ReadHeaders is like Read, but returns pinnable batches without reading their records. It may
	// return none where Read would.
	ReadHeaders(log topology.LogID, r data.HeaderRead) []data.Batch
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
}

// Config configures a Reader.
type Config struct {
	Logs           Logs
	Remote         Remote
	Archive        Archive      // nil if no records are evicted
	Transactions   Transactions // nil if no log has any
	Times          TimeIndex    // nil if logs have none
	Memory         int64        // budget for responses, in bytes
	MaxRecordBytes int          // of topics without their own limit

	// Replicates reports whether new records of a log reach this broker. Nil means that they always do.
	Replicates func(topology.LogID) bool
}

// Reader reads committed records into responses. It is safe for concurrent use.
type Reader struct {
	Memory     *Budget
	CatchUp    Semaphore
	KeyFilters *KeyFilters

	cfg           Config
	cache         remoteCache
	reading       chan struct{} // semaphore for ReadEvents
	sharedReading chan struct{} // the same for shared readers, so that they do not wait for streams that are behind
	watches       watchSet
	logWaiters    waiters[topology.LogID]
	topicWaiters  waiters[uuid.UUID]
	settled       settledLogs
}

// streamReads is the number of streams per processor that may read at once. Many streams that
// read by themselves would otherwise starve producers.
const streamReads = 4

// NewReader returns a Reader. The caller must report new records to Advanced.
func NewReader(cfg Config) *Reader {
	if cfg.Transactions == nil {
		cfg.Transactions = noTransactions{}
	}
	if cfg.Archive == nil {
		cfg.Archive = NoArchive{}
	}
	if cfg.Times == nil {
		cfg.Times = noTimeIndex{}
	}
	if cfg.Replicates == nil {
		cfg.Replicates = func(topology.LogID) bool { return true }
	}
	return &Reader{
		Memory:  NewBudget(cfg.Memory),
		CatchUp: newSemaphore(),
		cfg:     cfg,
		reading: make(chan struct{}, streamReads*runtime.GOMAXPROCS(0)),

		KeyFilters:    newKeyFilters(cfg.Memory / 4),
		sharedReading: make(chan struct{}, streamReads*runtime.GOMAXPROCS(0)),
		watches:       watchSet{open: map[*Watch]struct{}{}, byLog: map[topology.LogID][]watcher{}},
	}
}

// ReadLog reads an internal log, outside the memory budget and the catch-up limit.
func (rd *Reader) ReadLog(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	var r Result
	err := rd.withDownload(ctx, log, from, func() (err error) {
		r, buf, err = rd.read(ctx, log, layout, from, maxBytes, buf, &Slot{})
		return err
	})
	return r.ReadResult, buf, err
}

// ForgetTopic drops what rd knows of a deleted topic and wakes its readers.
func (rd *Reader) ForgetTopic(topic uuid.UUID) {
	rd.WakeAll()
	rd.KeyFilters.forgetTopic(topic)
	for log := range rd.settled.Range {
		if log.(topology.LogID).Topic == topic {
			rd.settled.Delete(log)
		}
	}
}

// KeepRemote caches batches from another replica that did not fit into a response.
func (rd *Reader) KeepRemote(log topology.LogID, from topology.Offset, batches []data.Batch) {
	rd.cache.keep(log, from, batches)
}

// Remote reads whole committed batches in [from, to) from other replicas, starting with the one
// that contains from. Next is the offset to resume at, and equals from if no replica with the
// records responds. Ranges that no replica has are reported as Damaged.
type Remote interface {
	ReadRemote(ctx context.Context, log topology.LogID, layout topology.Layout, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	// HasOnlyCopy reports whether this broker leads a log that no other broker has ever replicated.
	HasOnlyCopy(log topology.LogID) bool
}

// Read reads committed batches into the buffer of w, filling gaps from other replicas. It skips
// markers and aborted batches, and stops at an open transaction. Its errors include ErrGap,
// ErrPending and ErrNoMemory.
func (rd *Reader) Read(ctx context.Context, w *Scratch, t *topology.Topic, p topology.Partition, from topology.Offset, maxBytes int, turn *Slot) (Result, error) {
	r, err := rd.readStored(ctx, w, t, p, from, maxBytes, turn)
	if err == nil {
		err = rd.filter(ctx, t.Log(p), &r, false, turn)
		w.expanded += r.Removed
	}
	if err == nil && len(r.Batches) > 0 && r.Batches[0].Header.BaseOffset < from && from == rd.cfg.Logs.Info(t.Log(p)).Start {
		r.Batches, err = w.trimFirst(r.Batches, from)
		r.Bytes = nil
	}
	return r, err
}

// readStored is like Read, but returns every batch as it is stored.
func (rd *Reader) readStored(ctx context.Context, w *Scratch, t *topology.Topic, p topology.Partition, from topology.Offset, maxBytes int, turn *Slot) (Result, error) {
	before := w.readBytes
	w.readBytes = max(before, maxBytes, rd.largestBatch(t))
	if !w.Reserve(0, 0) {
		return Result{}, ErrNoMemory
	}
	r, buf, err := rd.read(ctx, t.Log(p), t.Layout(), from, maxBytes, w.read, turn)
	w.read, w.readBytes = buf, max(before, len(buf), cap(buf)-maxPooledRead)
	return r, err
}

// Locate is like Read, but leaves the batches in their file, unverified, if the client of b verifies
// them. It returns them as one (see data.Store.Locate). If ok is false, the caller must use Read.
func (rd *Reader) Locate(b *Response, log topology.LogID, from topology.Offset, maxRecords, maxBytes int) (r Result, ok bool) {
	if !b.sendFile || !b.clientVerifies {
		return r, false
	}
	run, ok := rd.cfg.Logs.Locate(log, from, from+topology.Offset(maxRecords), maxBytes, &b.pins)
	if ok {
		r.Batches, r.Next = []data.Batch{run}, run.Header.Next()
	}
	return r, ok
}

// trimFirst removes the records below start from the first batch. A client that asks for the earliest
// record, a time or the last records does not know the offset, so it would deliver them.
func (w *Scratch) trimFirst(batches []data.Batch, start topology.Offset) ([]data.Batch, error) {
	first := data.Batch{Header: batches[0].Header, Bytes: batches[0].Bytes}              // not pinnable
	w.readBytes += len(first.Bytes) + recordbatch.DecodedSize(first.Header, first.Bytes) // for Rebuild
	records, err := w.Decode(&first)
	if errors.Is(err, ErrNoMemory) {
		return nil, err
	} else if err != nil {
		return batches, nil // the next decode of the batch reports the error
	}
	records = slices.DeleteFunc(records, func(r recordbatch.Record) bool { return r.Offset < start })
	first.Bytes, first.Header = new(recordbatch.Builder).Rebuild(nil, first.Header.Covering(start, first.Header.Next()), records)
	return append([]data.Batch{first}, batches[1:]...), nil // the remote cache may share batches
}

// largestBatch returns the least memory to reserve for a read. A read returns at least one batch,
// which can be as large as the topic's largest record.
func (rd *Reader) largestBatch(t *topology.Topic) int {
	largest := rd.cfg.MaxRecordBytes
	if t.Config.MaxRecordBytes != nil {
		largest = *t.Config.MaxRecordBytes
	}
	return min(largest, int(rd.Memory.Limit/5))
}

// ErrGap means that records are missing locally and cannot be fetched now (P19).
var ErrGap = anycopy.ErrGap

// Result is a read of a log, and whether it came from another replica.
type Result struct {
	data.ReadResult
	committed.Filtered
	Remote   bool
	Archived bool  // markers and aborted batches have become empty batches (A1)
	Omitted  int64 // records that a read by key has skipped
}

// read is like Logs.Read, but fetches missing (P2), damaged or unreadable ranges from other replicas. It
// skips such a range only if there are no other replicas, or they confirm that it is lost (P4). Until
// then it returns ErrGap.
func (rd *Reader) read(ctx context.Context, log topology.LogID, layout topology.Layout, from topology.Offset, maxBytes int, buf []byte, turn *Slot) (Result, []byte, error) {
	r, buf, err := rd.cfg.Logs.Read(log, from, maxBytes, buf)
	if out, ok := errors.AsType[*topology.OutOfRange](err); ok {
		if _, tiered := rd.cfg.Archive.LocalStart(log); tiered {
			r, err = rd.readEvicted(ctx, log, from, *out, maxBytes)
			return Result{ReadResult: r, Archived: true}, buf, err
		}
		return Result{ReadResult: r}, buf, err
	}
	if data.IsDiskError(err) && !rd.cfg.Remote.HasOnlyCopy(log) {
		unread := data.OffsetRange{From: from, To: rd.cfg.Logs.Info(log).HighWatermark}
		return rd.readRemote(ctx, log, layout, unread, maxBytes, buf, turn)
	}
	if err != nil {
		return Result{ReadResult: r}, buf, err
	}
	hole, ok := firstHole(&r)
	switch {
	case !ok, rd.cfg.Remote.HasOnlyCopy(log):
		return Result{ReadResult: r}, buf, nil
	case hole.From > from:
		return Result{ReadResult: upTo(r, hole.From)}, buf, nil
	}
	return rd.readRemote(ctx, log, layout, data.OffsetRange{From: from, To: hole.To}, maxBytes, buf, turn)
}

// readRemote reads the beginning of a hole in the local copy from another replica.
//
// It releases the slot while it waits, requests at least ReadBytes, and caches the excess over maxBytes.
func (rd *Reader) readRemote(ctx context.Context, log topology.LogID, layout topology.Layout, hole data.OffsetRange, maxBytes int, buf []byte, turn *Slot) (Result, []byte, error) {
	from := hole.From
	if r := rd.cache.read(log, from, hole.To, maxBytes); len(r.Batches) > 0 {
		return Result{ReadResult: r, Remote: true}, buf, nil
	}
	held := turn.held
	turn.Release()
	r, buf, err := rd.cfg.Remote.ReadRemote(ctx, log, layout, from, hole.To, max(maxBytes, ReadBytes), buf)
	if err == nil {
		err = turn.Acquire(ctx, held)
	}
	switch {
	case ctx.Err() != nil:
		return Result{ReadResult: r, Remote: true}, buf, ctx.Err()
	case err != nil:
		return Result{ReadResult: r, Remote: true}, buf, fmt.Errorf("%w: %v", ErrGap, err) // hides the bounds of a peer's copy
	case r.Next <= from:
		return Result{ReadResult: r, Remote: true}, buf, ErrGap
	}
	r.Missing = nil
	if some := fit(r.Batches, hole.To, maxBytes); len(some) > 0 && len(some) < len(r.Batches) {
		rd.cache.keep(log, from, r.Batches) // all of them: a poll may take only part of a batch
		r.Batches, r.Next = some, some[len(some)-1].Header.Next()
	}
	return Result{ReadResult: r, Remote: true}, buf, nil
}

// firstHole returns the first missing or damaged range in r.
func firstHole(r *data.ReadResult) (hole data.OffsetRange, ok bool) {
	for _, list := range [][]data.OffsetRange{r.Missing, r.Damaged} {
		for _, h := range list {
			if !ok || h.From < hole.From {
				hole, ok = h, true
			}
		}
	}
	return hole, ok
}

// upTo is the part of r below end.
func upTo(r data.ReadResult, end topology.Offset) data.ReadResult {
	cut := data.ReadResult{Next: end}
	for _, c := range r.Batches {
		if c.Header.BaseOffset < end {
			cut.Batches = append(cut.Batches, c)
		}
	}
	for _, d := range r.Damaged {
		if d.From < end {
			cut.Damaged = append(cut.Damaged, d)
		}
	}
	return cut
}

// A FIFO semaphore limits catch-up reads so that they do not delay tail reads. A large response
// holds a slot for one read at a time. Small responses need none, so CPU and disk stay available to
// them however many consumers are catching up.

// CatchUpBytes is the response size from which reads need a slot. If the previous response was this
// large, they need one from the start.
const CatchUpBytes = 128 << 10

// ReadBytes is the size of one log read.
const ReadBytes = 256 << 10

// Semaphore limits concurrent catch-up reads.
type Semaphore chan struct{}

// newSemaphore leaves one processor for other work, if there are several.
func newSemaphore() Semaphore { return make(Semaphore, max(1, runtime.GOMAXPROCS(0)-1)) }

// Slot is one response's hold on a Semaphore. The zero value never blocks.
type Slot struct {
	Semaphore Semaphore
	held      bool
}

// Acquire waits for a slot if far is set, which marks a catch-up read.
func (t *Slot) Acquire(ctx context.Context, far bool) error {
	if !far || t.Semaphore == nil {
		return nil
	}
	select {
	case t.Semaphore <- struct{}{}:
		t.held = true
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Release frees the slot if it is held.
func (t *Slot) Release() {
	if t.held {
		t.held = false
		<-t.Semaphore
	}
}
