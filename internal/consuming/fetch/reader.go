package fetch

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/topology"
)

// Logs is the store of records. Reads see what lies below the high watermark. A log never written has a zero LogInfo.
type Logs interface {
	Info(log topology.LogID) data.LogInfo
	// HighWatermark is the highest one known. It exceeds that of Info while the local write lags the quorum.
	HighWatermark(log topology.LogID) topology.Offset
	// Read returns whole chunks, the first of which holds from, up to maxBytes but at least one, and nothing at the end.
	// buf is grown as needed and handed back. A from outside the log gives *topology.OutOfRange.
	Read(log topology.LogID, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
	OffsetForTime(log topology.LogID, t time.Time) (topology.Offset, error)
}

// Config configures a Reader.
type Config struct {
	Logs           Logs
	Remote         Remote // nil if there are no other replicas
	Memory         int64  // budget for responses, in bytes
	MaxRecordBytes int    // of topics without their own limit
}

// Reader reads committed records into responses. It is safe for concurrent use.
type Reader struct {
	Memory  *Budget
	CatchUp Semaphore

	cfg          Config
	logs         logReader
	reading      chan struct{} // semaphore for ReadEvents
	logWaiters   waiters[topology.LogID]
	topicWaiters waiters[uuid.UUID]
}

// streamReads is the number of streams per processor that may read at once. A record wakes all
// streams of its topic, which would otherwise starve producers.
const streamReads = 4

// NewReader returns a Reader. The caller must report new records to Advanced.
func NewReader(cfg Config) *Reader {
	return &Reader{
		Memory:  NewBudget(cfg.Memory),
		CatchUp: newSemaphore(),
		cfg:     cfg,
		logs:    logReader{logs: cfg.Logs, remote: cfg.Remote, cache: &remoteCache{}},
		reading: make(chan struct{}, streamReads*runtime.GOMAXPROCS(0)),
	}
}

// ReadLog reads an internal log, outside the memory budget and the catch-up limit.
func (rd *Reader) ReadLog(ctx context.Context, log topology.LogID, partitions int, from topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	r, buf, err := rd.logs.read(ctx, log, partitions, from, maxBytes, buf, &Slot{})
	return r.ReadResult, buf, err
}

// KeepRemote caches batches from another replica that did not fit into a response.
func (rd *Reader) KeepRemote(log topology.LogID, from topology.Offset, batches []data.Chunk) {
	rd.logs.cache.keep(log, from, batches)
}

// Remote reads chunks of a log that other replicas hold: whole ones in [from, to), below the high watermark, the first of
// which holds from. Next is where to go on; it is from when nobody who holds it answers now. What nobody holds any more is
// Damaged.
type Remote interface {
	ReadRemote(ctx context.Context, log topology.LogID, partitions int, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error)
}

// Read is readLog into the buffer of w. It also fails with ErrNoMemory.
func (rd *Reader) Read(ctx context.Context, w *Scratch, t *topology.Topic, p topology.Partition, from topology.Offset, maxBytes int, turn *Slot) (Result, error) {
	// A read returns at least one batch, which can be as large as the topic's largest record.
	largest := rd.cfg.MaxRecordBytes
	if t.Config.MaxRecordBytes != nil {
		largest = *t.Config.MaxRecordBytes
	}
	before := w.readBytes
	w.readBytes = max(before, maxBytes, min(largest, int(rd.Memory.Limit/5)))
	if !w.Reserve(0, 0) {
		return Result{}, ErrNoMemory
	}
	r, buf, err := rd.logs.read(ctx, t.Log(p), t.Partitions, from, maxBytes, w.read, turn)
	w.read, w.readBytes = buf, max(before, len(buf), cap(buf)-maxPooledRead)
	return r, err
}

// ErrGap means that records are not on this broker, and no replica that has them answers now. They are not lost.
var ErrGap = fmt.Errorf("a part of the log is not on this broker and no other one sends it now: %w", topology.ErrUnavailable)

// Result is a read of a log, and whether it came from another replica.
type Result struct {
	data.ReadResult
	Remote bool
}

// logReader reads logs, and takes what this broker never held (P2) or what its disk has damaged from other replicas.
type logReader struct {
	logs   Logs
	remote Remote // nil: there are none
	cache  *remoteCache
}

// read is Logs.Read. What this broker lacks is passed over only where the others say that nobody has it (P4); ErrGap while
// they do not. The turn is given up while it waits for another broker.
//
// What comes from others comes in pieces of ReadBytes at least. What maxBytes leaves of one is kept for the next read.
func (l logReader) read(ctx context.Context, log topology.LogID, partitions int, from topology.Offset, maxBytes int, buf []byte, turn *Slot) (Result, []byte, error) {
	r, buf, err := l.logs.Read(log, from, maxBytes, buf)
	if err != nil || l.remote == nil {
		return Result{r, false}, buf, err
	}
	hole, ok := firstHole(&r)
	switch {
	case !ok:
		return Result{r, false}, buf, nil
	case hole.From > from:
		return Result{upTo(r, hole.From), false}, buf, nil
	}
	if r = l.cache.read(log, from, hole.To, maxBytes); len(r.Chunks) > 0 {
		return Result{r, true}, buf, nil
	}
	held := turn.held
	turn.Release()
	r, buf, err = l.remote.ReadRemote(ctx, log, partitions, from, hole.To, max(maxBytes, ReadBytes), buf)
	if err == nil {
		err = turn.Acquire(ctx, held)
	}
	switch {
	case ctx.Err() != nil:
		return Result{r, true}, buf, ctx.Err()
	case err != nil:
		return Result{r, true}, buf, fmt.Errorf("%w: %w", ErrGap, err)
	case r.Next <= from:
		return Result{r, true}, buf, ErrGap
	}
	r.Missing = nil
	if some := fit(r.Chunks, hole.To, maxBytes); len(some) > 0 && len(some) < len(r.Chunks) {
		l.cache.keep(log, from, r.Chunks) // the first ones too: a poll may take a part of a chunk
		r.Chunks, r.Next = some, some[len(some)-1].Header.Next()
	}
	return Result{r, true}, buf, nil
}

// firstHole is the first range that a read went past.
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
	for _, c := range r.Chunks {
		if c.Header.BaseOffset < end {
			cut.Chunks = append(cut.Chunks, c)
		}
	}
	for _, d := range r.Damaged {
		if d.From < end {
			cut.Damaged = append(cut.Damaged, d)
		}
	}
	return cut
}

// Those that are far behind get large answers, one after the other, and what is at the tail is small. So whoever reads much is
// worked on in turns: few at a time, a piece of a log each, first come first served. What is small never waits for a turn, and
// finds a processor and the disk free soon, however many drain.

// CatchUpBytes is how large an answer is of a consumer that counts as far behind. An answer is gathered without turns up to there,
// unless the one before it was as large.
const CatchUpBytes = 128 << 10

// ReadBytes is how much is read of a log at a time.
const ReadBytes = 256 << 10

// Semaphore are the pieces that may be worked on at one time.
type Semaphore chan struct{}

// newSemaphore leaves a processor to the others, where there are several.
func newSemaphore() Semaphore { return make(Semaphore, max(1, runtime.GOMAXPROCS(0)-1)) }

// Slot is the turn of one answer. The zero value has none and needs none.
type Slot struct {
	Semaphore Semaphore
	held      bool
}

// Acquire waits for a turn when far says that one is needed.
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
