package data

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
)

// committer runs group commits, one at a time under commitMu:
//
//  1. Reserve journal space. If both files are full, run a checkpoint first.
//  2. Verify the batches, group them into one part for each log, and check disk space (P5).
//  3. Choose each part's segment, assign offsets, and write the batches to the page cache.
//  4. With FlushAlways, write one journal record with all batches, and sync only that. A large,
//     "direct" commit instead syncs its segments and journals their locations.
//  5. Publish the batches to readers, and mark their logs dirty for the next checkpoint.
//
// Readers see a batch only after step 4, and the batches of one log succeed or fail together. A
// failed segment write fails its log alone; a failed journal write fails all, with unknown outcome.
// A large commit verifies, writes and syncs on several goroutines: see commit_parallel.go.
// Syncing each segment was rejected because it costs one fsync per log: see
// docs/internals/adr/0001-commit-journal.md.
type committer struct {
	*env
	logs        *logTable
	writes      *writeState
	checkpoints *checkpointer

	headers   []recordbatch.Header // of the commit in progress, by append
	parts     []part
	journaled bool // its journal record holds the batches
}

// Append is one record batch of a group commit. Commit sets Err, and Base to its first offset.
//
// A placed batch already has the Base that its leader assigned (P2). The first batch of a log in a
// commit may be placed above the log's end, which leaves a gap.
type Append struct {
	Log      topology.LogID
	Version  topology.Version // of the appending generation; at least that of the log
	Batch    []byte           // one sealed batch; Commit writes its offset and version
	Internal bool             // may use the disk reserve: internal logs and batches that have offsets (P1, P5)
	Placed   bool             // Base is given
	// Finishing lets a leader admit the batch within the allowance of a full disk. The store ignores it.
	Finishing bool

	Base topology.Offset
	Err  error
}

// part is one log's share of a group commit.
type part struct {
	log     *log
	seg     *segment.Segment
	handle  *segment.Handle // acquired; nil if the batches go to the write buffer
	isNew   bool            // seg is not part of the log yet
	flushed bool            // seg is durable with these batches
	pos     int64           // where the batches go in seg
	size    int64
	gap     OffsetRange     // before the first batch; may be empty
	next    topology.Offset // offset after the last batch
	hw      topology.Offset // the new read limit, or 0 if unchanged
	appends []*Append
	headers []recordbatch.Header
	bufs    [][]byte
	err     error
	damage  error // why the log needs a repair, after a failed write or sync
}

var errClosed = errors.New("the store is closed")

// Commit appends the batches, in order within each log, and returns once they are durable by the flush
// policy. It retains neither the slice nor the batches. Each Err is nil or wraps:
//
//   - topology.ErrDiskFull: not written, for lack of space (P5).
//   - topology.ErrUnavailable: not written, because the log or the journal is being repaired.
//   - topology.ErrUnknownTopic: not written, because the topic was dropped.
//   - recordbatch.ErrCorrupt or ErrMisplaced: not written, because the request is invalid.
//   - topology.ErrOutcomeUnknown: a write or sync failed. Only a later run may serve the batch.
func (s *Store) Commit(appends []*Append) { s.committer.commit(appends) }

func (c *committer) commit(appends []*Append) {
	if len(appends) == 0 {
		return
	}
	began := time.Now()
	c.writes.commitMu.Lock()
	if err := c.reserveJournal(appends); err != nil {
		c.writes.commitMu.Unlock()
		for _, a := range appends {
			a.Err = err
		}
		return
	}
	c.gather(appends)
	c.admit()
	locked := false
	if c.journaled && c.preferDirect() {
		// A direct commit excludes the holders of flushMu, except a checkpoint. Journaling large commits
		// while one runs would fill the journal, and so keep checkpoints running.
		locked = c.checkpoints.flushMu.TryLock()
		c.journaled = !locked && !c.writes.checkpointing
	}
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			p.err = c.prepare(p)
		}
	}
	c.writeParts()
	if c.cfg.Flush == FlushAlways {
		c.writeJournal()
	}
	var unflushed []*log
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			if c.publish(p); p.log.needsFlush(p.next) {
				unflushed = append(unflushed, p.log)
			}
		}
	}
	moved := c.finish()
	if locked {
		c.checkpoints.flushMu.Unlock()
	}
	c.writes.commitMu.Unlock()
	if len(unflushed) > 0 {
		c.checkpoints.flushAppends(unflushed, appends)
	}
	c.metrics.commits.Observe(time.Since(began).Seconds())
	for _, m := range moved {
		c.events.notify(m.log, m.to)
	}
}

// reserveJournal checks that the store is writable, and reserves space for the journal record. The
// caller holds commitMu, which is released while a checkpoint frees the journal.
func (c *committer) reserveJournal(appends []*Append) error {
	var need, entries int64 = journal.RecordHeaderSize, 0
	for i, a := range appends {
		need += int64(len(a.Batch))
		if i > 0 && appends[i-1].Log == a.Log {
			continue // batches of one log share an entry
		}
		entries++
		if a.Placed {
			entries++ // for a possible gap
		}
	}
	need += entries * journal.EntrySize
	for {
		switch {
		case c.writes.closed:
			return fmt.Errorf("%w: %w", topology.ErrUnavailable, errClosed)
		case c.writes.journalErr != nil:
			return fmt.Errorf("%w: the commit journal has failed: %w", topology.ErrUnavailable, c.writes.journalErr)
		}
		if c.cfg.Flush != FlushAlways {
			return nil
		}
		n := need // an upper bound
		if n > c.writes.journal.MaxRecord() {
			n = journal.RecordHeaderSize + entries*journal.EntrySize // a direct commit journals only locations
		}
		if n > c.writes.journal.Capacity() {
			return fmt.Errorf("%w: group commit of %d batches exceeds the commit journal size", topology.ErrUnavailable, len(appends))
		}
		if ok, switched := c.writes.journal.Reserve(n); ok {
			c.journaled = need <= c.writes.journal.Available()
			if switched {
				wait.Signal(c.checkpoints.due)
			}
			return nil
		}
		c.metrics.journalWaits.Inc()
		c.writes.commitMu.Unlock()
		err := c.checkpoints.run(false)
		c.writes.commitMu.Lock()
		if err == nil || c.writes.journalErr != nil {
			continue
		}
		if ok, _ := c.writes.journal.Reserve(n); !ok {
			return fmt.Errorf("%w: the commit journal is full and cannot be checkpointed: %w", topology.ErrUnavailable, err)
		}
	}
}

func (c *committer) gather(appends []*Append) {
	c.verify(appends)
	c.parts = c.parts[:0]
	for i, a := range appends {
		if !a.Placed {
			a.Base = 0
		}
		if a.Err != nil {
			continue
		}
		l := c.logs.getOrCreate(a.Log)
		if l == nil || l.dropped {
			a.Err = fmt.Errorf("append to %s: %w", a.Log, topology.ErrUnknownTopic)
			continue
		}
		if l.slot == 0 {
			c.addPart(l)
		}
		p := &c.parts[l.slot-1]
		p.appends = append(p.appends, a)
		p.headers = append(p.headers, c.headers[i])
		p.size += int64(len(a.Batch))
	}
}

// checkBatch verifies that b is exactly one batch.
func checkBatch(b []byte) (recordbatch.Header, error) {
	h, err := recordbatch.Check(b)
	if err == nil && h.Size() != len(b) {
		err = fmt.Errorf("%w: batch has %d bytes, but its header declares %d", recordbatch.ErrCorrupt, len(b), h.Size())
	}
	return h, err
}

// addPart starts the part of a log, and reuses the slices of an earlier commit.
func (c *committer) addPart(l *log) {
	l.slot = len(c.parts) + 1
	c.parts = slices.Grow(c.parts, 1)[:l.slot]
	p := &c.parts[l.slot-1]
	*p = part{log: l, appends: p.appends[:0], headers: p.headers[:0], bufs: p.bufs[:0]}
}

// admit rejects the parts that do not fit on the disk (P5). Only internal ones may use the reserve.
func (c *committer) admit() {
	var produce, internal int64
	for i := range c.parts {
		if p := &c.parts[i]; p.internal() {
			internal += p.size
		} else {
			produce += p.size
		}
	}
	var noProduce, noInternal error
	if produce > 0 {
		noProduce = c.reserve.Admit(produce + internal)
	}
	if internal > 0 && c.reserve.Admit(internal) != nil { // Admit usually needs no system call
		noInternal = c.reserve.Ensure(internal)
	}
	for i := range c.parts {
		p := &c.parts[i]
		switch {
		case !p.internal():
			p.err = noProduce
		case noInternal != nil && c.cfg.freesSpace(p.log.id):
			p.err = c.reserve.EnsureLast(p.size)
		default:
			p.err = noInternal
		}
	}
}

// internal reports whether all batches of p may use the reserve.
func (p *part) internal() bool {
	return !slices.ContainsFunc(p.appends, func(a *Append) bool { return !a.Internal })
}

func (c *committer) writeJournal() {
	kind := byte(journal.KindBatches)
	if !c.journaled {
		kind = journal.KindExtents
	}
	j := c.writes.journal
	j.Begin(kind)
	for i := range c.parts {
		p := &c.parts[i]
		if p.err != nil {
			continue
		}
		if p.gap.To > 0 {
			j.AddEntry(journal.GapEntry(p.log.id, p.gap.From, p.gap.To, p.appends[0].Version))
		}
		j.AddEntry(journal.Entry{
			Log: p.log.id, Segment: p.seg.Base, Pos: p.pos, First: p.appends[0].Base, Next: p.next, Version: p.appends[0].Version, Size: int32(p.size),
		})
		if kind == journal.KindBatches {
			for _, a := range p.appends {
				j.AddBatch(a.Batch)
			}
		}
	}
	if err := j.Commit(); err != nil {
		c.failJournal(err)
	}
}

// failJournal gives the commit an unknown outcome, and rejects appends until the journal is repaired.
func (c *committer) failJournal(err error) {
	c.metrics.failures.Inc()
	c.logger.Error().Err(err).Msg("commit journal failed; rejecting appends until it is repaired")
	c.writes.journalErr = err
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			c.writes.fail(p.log, err)
			p.err = fmt.Errorf("append to %s: %w: %w", p.log.id, topology.ErrOutcomeUnknown, err)
		}
	}
	wait.Signal(c.events.repairDue)
}

type movedWatermark struct {
	log topology.LogID
	to  topology.Offset
}

// finish reports each part's outcome and releases its files. It returns the read limits that moved,
// which happens on followers because they learn the high watermark before they have the records.
func (c *committer) finish() (moved []movedWatermark) {
	for i := range c.parts {
		p := &c.parts[i]
		p.log.slot = 0
		if p.handle != nil {
			c.files.Release(p.handle)
			p.handle = nil
		}
		if p.isNew && p.err != nil {
			// The next append removes the leftover file, so that it never lies between valid segments.
			c.files.Drop(p.seg)
			p.log.roll, p.log.strayFiles = true, true
		}
		for _, a := range p.appends {
			if a.Err = p.err; a.Err != nil && !a.Placed {
				a.Base = 0
			}
		}
		clear(p.appends)
		clear(p.bufs)
		if p.err == nil {
			c.metrics.records.Add(float64(p.next - p.headers[0].BaseOffset))
			c.metrics.bytes.Add(float64(p.size))
			if p.hw > 0 {
				moved = append(moved, movedWatermark{p.log.id, p.hw})
			}
		}
	}
	return moved
}

// ErrMisplaced means that a batch cannot be stored at its given offset. Nothing was written.
var ErrMisplaced = errors.New("record batch is misplaced")

// defaultDirectBytes is the size from which a commit is direct, if its logs average a quarter of it.
// At that size, one fsync per log is cheaper than writing every byte twice.
const defaultDirectBytes = 512 << 10

// DirectBytesPerLog is how much the logs of a large commit must average for it to be written only once.
const DirectBytesPerLog = defaultDirectBytes / 4

// preferDirect reports whether the gathered commit is cheaper without the journal.
// During a checkpoint its syncs would queue behind the checkpoint's, so it must be four times larger.
func (c *committer) preferDirect() bool {
	total := c.size()
	if c.writes.checkpointing {
		total /= 4
	}
	return total >= c.cfg.directBytes/4*int64(max(4, len(c.parts)))
}

// isDirect reports whether the commit is made durable by syncing its segments.
func (c *committer) isDirect() bool { return c.cfg.Flush == FlushAlways && !c.journaled }

// size returns the bytes of all parts.
func (c *committer) size() (total int64) {
	for i := range c.parts {
		total += c.parts[i].size
	}
	return total
}
