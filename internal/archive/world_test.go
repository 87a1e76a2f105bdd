package archive

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

var testLog = topology.LogID{Topic: uuid.MustParse("11111111-2222-4333-8444-555555555555"), Partition: 7}

// world is one replicated log and an object store, in a synctest bubble. It keeps every batch, so that
// it can tell what any read should return.
type world struct {
	t     *testing.T
	store *storetest.Memory

	mu         sync.Mutex
	settings   Log
	batches    []stored
	end        topology.Offset
	aborted    []core.AbortedTxn
	open       *topology.Offset // the first offset of the open transaction
	generation topology.Version
	start      topology.Offset // the local start on a quorum
	starts     topology.Offset // the end of the log of logical starts
	compaction topology.Compaction
	evictable  topology.Offset // the limit of MayEvict, or -1
	unknown    bool            // SetLogicalStart takes effect, but reports an error
	cuts       []Cut           // oldest first; nil if backups are off
	deleted    []topology.Topic
	leaders    []*leader
	foreign    error // the verdict of the claim
	unshared   error
	epoch      int64
}

type stored struct {
	data.Batch
	visible bool // committed, and no marker
}

// leader implements Logs and Cluster for one generation. Once deposed, it works on with what it knew.
type leader struct {
	*world
	*Archiver
	term        topology.Version
	local       topology.Offset
	knownEnd    topology.Offset
	knownStarts topology.Offset
	stop        func()
}

// inWorld runs a test with a log whose records leave the disks after a second.
func inWorld(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, store: storetest.NewMemory(), settings: Log{ID: testLog, Tiered: true, Local: Limits{Age: time.Second}}, evictable: -1}
		defer func() {
			for _, l := range w.leaders {
				l.stop()
			}
		}()
		test(w)
	})
}

// elect starts the Archiver of a new generation. The previous one keeps running until it is stopped.
func (w *world) elect(change ...func(*Config)) *leader {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.generation++
	l := &leader{world: w, term: w.generation, local: w.start, knownEnd: w.end, knownStarts: w.starts}
	cfg := Config{Store: w.store, Claim: leaderLogs{l}, Logs: leaderLogs{l}, Cluster: leaderLogs{l}, Arrived: func(topology.LogID) {}, UploadBytes: 4 << 10, CleanInterval: 5 * time.Second}
	for _, f := range change {
		f(&cfg)
	}
	l.Archiver = New(cfg)
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = l.Run(ctx) })
	l.stop = func() { cancel(); running.Wait() }
	w.leaders = append(w.leaders, l)
	return l
}

func (w *world) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *world) fail(op storetest.Op, f storetest.Fault) {
	w.store.SetFaults(func(o storetest.Op, _ string) storetest.Fault {
		if o == op {
			return f
		}
		return storetest.None
	})
}

func (w *world) append(batch []byte, visible bool) {
	recordbatch.SetPosition(batch, w.end, max(w.generation, 1))
	h, err := recordbatch.Check(batch)
	if err != nil {
		w.t.Fatal(err)
	}
	w.batches, w.end = append(w.batches, stored{data.Batch{Header: h, Bytes: batch}, visible}), h.Next()
	if n := len(w.leaders); n > 0 {
		w.leaders[n-1].knownEnd = w.end
	}
}

func (w *world) newBatch(size int, timestamp int64) []byte {
	var b recordbatch.Builder
	b.Reset(timestamp)
	b.SetCodec(recordbatch.Uncompressed)
	for i := range 3 {
		value := fmt.Appendf(make([]byte, 0, size), "%d/%d/%d", w.generation, w.end, i)
		b.Append(&recordbatch.Record{Value: value[:max(len(value), size/3)], Timestamp: timestamp})
	}
	batch := b.Seal(nil)
	recordbatch.SetAppendTime(batch, time.Now().UnixMilli(), 0)
	return batch
}

// produce appends batches of three records and about size bytes.
func (w *world) produce(batches, size int) {
	w.locked(func() {
		for range batches {
			w.append(w.newBatch(size, time.Now().UnixMilli()), true)
		}
	})
}

// begin opens a transaction with one batch, and returns the function that ends it.
func (w *world) begin(commit bool) (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	first, batch := w.end, w.newBatch(100, time.Now().UnixMilli())
	recordbatch.SetProducer(batch, 9, 0, 0)
	batch[22] |= 0x10 // transactional
	binary.BigEndian.PutUint32(batch[17:], crc32c.Checksum(batch[21:]))
	w.open = &first
	w.append(batch, commit)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.open = nil; !commit {
			w.aborted = append(w.aborted, core.AbortedTxn{ProducerID: 9, First: first, Last: w.end})
		}
		w.append(recordbatch.AppendMarker(nil, 9, 0, commit, time.Now().UnixMilli()), false)
	}
}

// between returns the batches that overlap [from, to). The caller holds mu.
func (w *world) between(from, to topology.Offset) []stored {
	after := func(at topology.Offset) int {
		i, _ := slices.BinarySearchFunc(w.batches, at+1, func(b stored, next topology.Offset) int { return int(b.Header.Next() - next) })
		return i
	}
	if from >= to {
		return nil
	}
	return w.batches[after(from):min(after(to-1)+1, len(w.batches))]
}

// checkBatch fails unless an archived batch is a committed one of the log, or replaces none. The caller
// holds mu.
func (w *world) checkBatch(h recordbatch.Header, batch []byte) error {
	if w.open != nil && h.BaseOffset <= *w.open && h.Next() > *w.open {
		return fmt.Errorf("the undecided batch at offset %d is archived", *w.open)
	}
	for _, b := range w.between(h.BaseOffset, h.Next()) {
		if b.Header.Next() <= w.compaction.Target {
			continue
		}
		if b.visible != (h.Records > 0) || b.visible && !bytes.Equal(batch[recordbatch.HeaderSize:], b.Bytes[recordbatch.HeaderSize:]) {
			return fmt.Errorf("the archive has %d records at offset %d, where the log's batch has visible=%t", h.Records, b.Header.BaseOffset, b.visible)
		}
	}
	return nil
}

// checkArchived fails unless the store alone can supply the offsets [from, to). The caller holds mu.
func (w *world) checkArchived(what string, base, from, to topology.Offset) {
	ctx, store := context.Background(), w.store.Snapshot()
	listing, err := List(ctx, store, testLog)
	var cover []Object
	if err == nil {
		cover, err = listing.Cover(base, from, to)
	}
	for i := 0; err == nil && i < len(cover); i++ {
		_, err = readBlocks(ctx, store, testLog, cover[i], cover[i].First, w.checkBatch)
	}
	if err != nil {
		w.t.Errorf("%s [%d, %d): %v", what, from, to, err)
	}
}

// bounds returns the logical and the local start that consumers see.
func (l *leader) bounds() (start, local topology.Offset) { return l.Archiver.bounds(testLog) }

// readAll reads the evicted records, and compares them with the log.
func (l *leader) readAll() error {
	at, local := l.bounds()
	for at < local {
		r, err := l.Read(context.Background(), testLog, at, local, 1<<20, true)
		if err != nil {
			return err
		}
		for _, b := range r.Batches {
			if l.locked(func() { err = l.checkBatch(b.Header, b.Bytes) }); err != nil || b.Header.BaseOffset > at {
				l.t.Errorf("a read at %d returned a batch at %d: %v", at, b.Header.BaseOffset, err)
			}
			at = b.Header.Next()
		}
		if len(r.Batches) == 0 {
			l.t.Fatalf("a read at %d returned nothing", at)
		}
	}
	return nil
}

func (l *leader) wantBounds(start, local topology.Offset) {
	l.t.Helper()
	if s, lo := l.bounds(); s != start || lo != local {
		l.t.Fatalf("logical start %d and local start %d, want %d and %d", s, lo, start, local)
	}
}

// deleteRecords does what a broker does for a client.
func (l *leader) deleteRecords(start topology.Offset) error {
	err := l.DeleteRecords(context.Background(), testLog, l.term, start)
	if err == nil {
		err = leaderLogs{l}.ConfirmStart(context.Background(), testLog, start)
	}
	return err
}

type leaderLogs struct{ l *leader }

func (v leaderLogs) lock() (*leader, func()) {
	v.l.world.mu.Lock()
	return v.l, v.l.world.mu.Unlock
}

func (v leaderLogs) Led() []Log {
	l, unlock := v.lock()
	defer unlock()
	log := l.settings
	log.Generation = l.term
	return []Log{log}
}

func (v leaderLogs) Generation(topology.LogID) topology.Version { return v.Led()[0].Generation }

func (v leaderLogs) Info(topology.LogID) data.LogInfo {
	l, unlock := v.lock()
	defer unlock()
	info := data.LogInfo{Start: l.local, End: l.knownEnd, HighWatermark: l.knownEnd}
	info.Bytes, info.Oldest = l.backlog(l.local)
	return info
}

func (l *leader) backlog(from topology.Offset) (bytes int64, since time.Time) {
	for i, b := range l.between(from, l.knownEnd) {
		if bytes += int64(len(b.Bytes)); i == 0 {
			since = time.UnixMilli(b.Header.AppendTime())
		}
	}
	return bytes, since
}

func (v leaderLogs) Backlog(_ topology.LogID, from topology.Offset) (int64, time.Time, error) {
	l, unlock := v.lock()
	defer unlock()
	bytes, since := l.backlog(max(from, l.local))
	return bytes, since, nil
}

func (v leaderLogs) Expired(_ context.Context, _ topology.LogID, p data.Policy) (data.OffsetRange, bool, error) {
	l, unlock := v.lock()
	defer unlock()
	expired := data.OffsetRange{From: l.local, To: l.local}
	rest, _ := l.backlog(l.local)
	for _, b := range l.between(l.local, l.knownEnd) {
		rest -= int64(len(b.Bytes))
		if !(p.RetentionAge > 0 && time.Since(time.UnixMilli(b.Header.AppendTime())) > p.RetentionAge || p.RetentionBytes > 0 && rest >= p.RetentionBytes) {
			break
		}
		expired.To = b.Header.Next()
	}
	return expired, true, nil
}

// SetStart checks A4 at the moment of each eviction.
func (v leaderLogs) SetStart(_ topology.LogID, start topology.Offset) error {
	l, unlock := v.lock()
	defer unlock()
	if l.local = max(l.local, start); l.term != l.generation {
		return nil
	}
	if l.world.starts == 0 {
		l.t.Errorf("the Archiver moved the local start to %d without a logical start", start)
	}
	l.checkArchived("evicted records", 0, max(l.world.starts-1, l.start), start)
	l.start = l.local
	return nil
}

func (v leaderLogs) ReadRange(_ context.Context, _ topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (r data.ReadResult, _ []byte, _ error) {
	l, unlock := v.lock()
	defer unlock()
	if from < l.local {
		return r, buf, &topology.OutOfRange{Start: l.local, End: l.knownEnd}
	}
	for _, b := range l.between(from, min(to, l.knownEnd)) {
		if r.Batches, r.Next = append(r.Batches, b.Batch), b.Header.Next(); len(r.Batches)*len(b.Bytes) >= maxBytes {
			break
		}
	}
	return r, buf, nil
}

func (v leaderLogs) Outcomes(_ context.Context, _ topology.LogID, _, to topology.Offset) (core.TxnOutcomes, error) {
	l, unlock := v.lock()
	defer unlock()
	if l.open != nil {
		to = min(to, *l.open)
	}
	return core.TxnOutcomes{End: to, Aborted: l.aborted}, nil
}

func (v leaderLogs) TimestampBound(topology.LogID, recordbatch.Header) (int64, bool) { return 0, false }

func (v leaderLogs) Compaction(topology.LogID) topology.Compaction {
	l, unlock := v.lock()
	defer unlock()
	return l.compaction
}

func (v leaderLogs) LogicalStart(topology.LogID) (topology.Offset, bool) {
	l, unlock := v.lock()
	defer unlock()
	return max(l.knownStarts-1, 0), l.knownStarts > 0
}

func (v leaderLogs) SetLogicalStart(_ context.Context, _ topology.LogID, generation topology.Version, start topology.Offset) error {
	l, unlock := v.lock()
	defer unlock()
	if generation != l.generation {
		return topology.ErrNotLeader
	}
	if start+1 < l.world.starts || l.world.starts == 0 && start < l.local {
		l.t.Errorf("logical start %d, after %d and with the local start %d", start, l.world.starts-1, l.local)
	}
	if l.world.starts, l.knownStarts = start+1, start+1; l.unknown {
		return topology.ErrOutcomeUnknown
	}
	return nil
}

func (v leaderLogs) ConfirmStart(_ context.Context, _ topology.LogID, start topology.Offset) error {
	l, unlock := v.lock()
	defer unlock()
	if l.term != l.generation {
		return topology.ErrNotLeader
	}
	l.start, l.local = max(l.start, start), max(l.local, start)
	return nil
}

func (v leaderLogs) MayExpire(_ topology.LogID, want topology.Offset) topology.Offset { return want }

func (v leaderLogs) MayEvict(_ context.Context, _ Log, want topology.Offset) (topology.Offset, error) {
	l, unlock := v.lock()
	defer unlock()
	if l.evictable >= 0 {
		want = min(want, l.evictable)
	}
	return want, nil
}

func (v leaderLogs) ID() uuid.UUID { return uuid.Max }
func (v leaderLogs) Sweeps() bool  { return true }

func (v leaderLogs) Confirm(context.Context) error {
	l, unlock := v.lock()
	defer unlock()
	return l.foreign
}

func (v leaderLogs) Shared([]topology.Replica) error {
	l, unlock := v.lock()
	defer unlock()
	return l.unshared
}

func (v leaderLogs) Epoch() int64 {
	l, unlock := v.lock()
	defer unlock()
	return l.world.epoch
}

func (v leaderLogs) NewestCut() (newest time.Time) {
	l, unlock := v.lock()
	defer unlock()
	for _, c := range l.cuts {
		newest = c.Time
	}
	return newest
}

func (v leaderLogs) Deleted() []topology.Topic {
	l, unlock := v.lock()
	defer unlock()
	return l.deleted
}

func (v leaderLogs) OldestCut(context.Context) (Cut, error) {
	l, unlock := v.lock()
	defer unlock()
	switch {
	case l.cuts == nil:
		return Cut{Last: &Cut{}}, nil
	case len(l.cuts) == 0:
		return Cut{}, errors.New("no cut yet")
	}
	return l.cuts[0], nil
}

// cut adds a backup, if the leader knows its archive.
func (l *leader) cut() {
	if s, ok := l.State(testLog); ok {
		l.locked(func() { l.cuts = append(l.cuts, Cut{Time: time.Now(), Logs: map[topology.LogID]State{testLog: s}}) })
	}
}
