package data

import (
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/data/journal"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
	"golang.org/x/sync/errgroup"
)

// committer runs group commits, one at a time under commitMu:
//
//  1. Reserve journal space. If both files are full, run a checkpoint first.
//  2. Group the batches into one part for each log, and check disk space (P5).
//  3. Choose each part's segment, assign offsets, and write the batches to the page cache.
//  4. With FlushAlways, write one journal record with all batches, and sync only that. A direct
//     commit instead syncs its segments and journals their locations.
//  5. Publish the batches to readers, and mark their logs dirty for the next checkpoint.
//
// Readers see a batch only after step 4, and the batches of one log succeed or fail together. A
// failed segment write fails its log alone; a failed journal write fails all, with unknown outcome.
// Syncing each segment was rejected because it costs one fsync per log: see
// docs/internals/adr/0001-commit-journal.md.
type committer struct {
	*env
	events      *logEvents
	logs        *logTable
	writes      *writeState
	checkpoints *checkpointer

	parts     []part // of the commit in progress
	journaled bool   // its journal record holds the batches
}

// Append is one chunk of a round. Commit sets Base, the offset that its first record has got, and Err.
//
// A placed chunk comes with its Base, as the leader gave it (P2). Where that is above the end of the log, a gap is left:
// only the first chunk of a log in a round may leave one, and only in a store with Config.Replicated.
type Append struct {
	Log      topology.LogID
	Version  topology.Version // generation that appends; never below that of what the log holds
	Batch    []byte           // one whole, sealed batch; Commit writes offset and version into it
	Internal bool             // may use the room that produce must leave: positions, topics, and what has an offset already (P1, P5)
	Placed   bool             // Base is given

	Base topology.Offset
	Err  error
}

// part is the share of one log in a round.
type part struct {
	log     *log
	seg     *segment.Segment
	handle  *segment.Handle // acquired; nil if the batches go to the write buffer
	isNew   bool            // seg is not part of the log yet
	flushed bool            // seg is durable with these chunks
	pos     int64           // where the chunks go in seg
	size    int64
	gap     OffsetRange     // left before the first chunk; empty for none
	next    topology.Offset // behind the last chunk
	hw      topology.Offset // what readers see has moved to here; 0: it did not
	appends []*Append
	headers []recordbatch.Header
	bufs    [][]byte
	err     error
}

var errClosed = errors.New("the store is closed")

// Commit appends the chunks of a round, each log's in the order given, and returns when they are durable by the flush
// policy. The high watermarks have moved then. Err of each is nil or wraps
//
//   - topology.ErrDiskFull: not written, there is no room (P5);
//   - topology.ErrUnavailable: not written, the log or the store cannot be written to now and is being repaired;
//   - topology.ErrUnknownTopic: not written, the topic was dropped;
//   - topology.ErrOutcomeUnknown: a write or flush failed midway. The chunk is not served in this run; whether a later
//     one finds it is open.
//   - recordbatch.ErrCorrupt: not written, Batch is no batch;
//   - ErrMisplaced: not written, a placed chunk does not follow.
//
// Chunks of one log stand or fall together. Commit does not keep round or the batches.
func (s *Store) Commit(round []*Append) { s.committer.commit(round) }

// commit runs the steps of a group commit.
func (c *committer) commit(round []*Append) {
	if len(round) == 0 {
		return
	}
	began := time.Now()
	c.writes.commitMu.Lock()
	if err := c.reserveJournal(round); err != nil {
		c.writes.commitMu.Unlock()
		for _, a := range round {
			a.Err = err
		}
		return
	}
	c.gather(round)
	c.admit()
	// The kernel reports a writeback error to only one fsync, so a checkpoint must not run meanwhile.
	direct := c.journaled && c.preferDirect() && c.checkpoints.flushMu.TryLock()
	c.journaled = c.journaled && !direct
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			p.err = c.prepare(p)
		}
	}
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			p.err = c.write(p)
		}
	}
	if c.cfg.Flush == FlushAlways {
		c.writeJournal()
	}
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			c.publish(p)
		}
	}
	moved := c.finish()
	if direct {
		c.checkpoints.flushMu.Unlock()
	}
	c.writes.commitMu.Unlock()
	c.metrics.commits.Observe(time.Since(began).Seconds())
	if c.cfg.Replicated {
		for _, m := range moved {
			c.events.notify(m.log, m.to)
		}
		return
	}
	c.notifyListeners(round)
}

// reserveJournal refuses a round while the store cannot write, and makes sure that the journal takes it. The caller holds
// commitMu, which is given up while a checkpoint makes room.
func (c *committer) reserveJournal(round []*Append) error {
	var need, entries int64 = journal.RecordHeaderSize, 0
	for i, a := range round {
		need += int64(len(a.Batch))
		if i > 0 && round[i-1].Log == a.Log {
			continue // chunks of one log share an entry
		}
		entries++
		if a.Placed {
			entries++ // there may be a gap before them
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
		n := need // the record may be a little smaller, where the chunks of a log do not follow each other
		if n > c.writes.journal.MaxRecord() {
			n = journal.RecordHeaderSize + entries*journal.EntrySize // only places go into the journal
		}
		if n > c.writes.journal.Capacity() {
			return fmt.Errorf("%w: group commit of %d batches exceeds the commit journal size", topology.ErrUnavailable, len(round))
		}
		if ok, switched := c.writes.journal.Reserve(n); ok {
			c.journaled = need <= c.writes.journal.Available()
			if switched {
				signal(c.checkpoints.due)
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

// gather sorts the chunks by log into parts.
func (c *committer) gather(round []*Append) {
	c.parts = c.parts[:0]
	for _, a := range round {
		if a.Err = nil; !a.Placed {
			a.Base = 0
		}
		h, err := recordbatch.Check(a.Batch)
		if err == nil && h.Size() != len(a.Batch) {
			err = fmt.Errorf("%w: batch has %d bytes, but its header declares %d", recordbatch.ErrCorrupt, len(a.Batch), h.Size())
		}
		if err != nil {
			a.Err = fmt.Errorf("append to %s: %w", a.Log, err)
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
		p.headers = append(p.headers, h)
		p.size += int64(len(a.Batch))
	}
}

// addPart begins the part of a log, reusing what an earlier round left.
func (c *committer) addPart(l *log) {
	if n := len(c.parts); n < cap(c.parts) {
		c.parts = c.parts[:n+1]
		p := &c.parts[n]
		*p = part{appends: p.appends[:0], headers: p.headers[:0], bufs: p.bufs[:0]}
	} else {
		c.parts = append(c.parts, part{})
	}
	c.parts[len(c.parts)-1].log = l
	l.slot = len(c.parts)
}

// admit refuses what there is no room for (P5): produce below the reserve, anything when not even the reserve helps.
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
	if internal > 0 && c.reserve.Admit(internal) != nil { // which mostly knows without a look at the disk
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

// internal says whether all chunks of a part may use the reserve.
func (p *part) internal() bool {
	for _, a := range p.appends {
		if !a.Internal {
			return false
		}
	}
	return true
}

// writeJournal writes the round to the journal and flushes it.
func (c *committer) writeJournal() {
	kind := byte(journal.KindBatches)
	if !c.journaled {
		kind = journal.KindExtents
		c.syncParts()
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

// failJournal ends the round whose journal record failed: its outcome is unknown, and the store takes no more until Repair
// has cut the round off and made the journal anew.
func (c *committer) failJournal(err error) {
	c.metrics.failures.Inc()
	c.logger.Error().Err(err).Msg("commit journal failed; rejecting appends until it is repaired")
	c.writes.journalErr = err
	for i := range c.parts {
		p := &c.parts[i]
		if p.err == nil {
			c.writes.fail(p.log, err)
			p.err = fmt.Errorf("append to %s: %w: %w", p.log.id, topology.ErrOutcomeUnknown, err)
		}
	}
	signal(c.events.repairDue)
}

// movedWatermark is a high watermark that has moved.
type movedWatermark struct {
	log topology.LogID
	to  topology.Offset
}

// finish hands the outcome of each part to its chunks and lets go of what the round held. It returns what readers of a
// replicated store see now that they did not see before: followers know the high watermark before they hold the records.
func (c *committer) finish() (moved []movedWatermark) {
	for i := range c.parts {
		p := &c.parts[i]
		p.log.slot = 0
		if p.handle != nil {
			c.files.Release(p.handle)
			p.handle = nil
		}
		if p.isNew && p.err != nil {
			// A file may be left behind. The next append removes it, so that it never lies between good segments.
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

// notifyListeners tells the listeners. Chunks of one log may be announced in several steps, each with the end so far.
func (c *committer) notifyListeners(round []*Append) {
	for i, a := range round {
		if a.Err != nil || i+1 < len(round) && round[i+1].Log == a.Log && round[i+1].Err == nil {
			continue
		}
		if h, err := recordbatch.ParseHeader(a.Batch); err == nil {
			c.events.notify(a.Log, h.Next())
		}
	}
}

// ErrMisplaced means that a placed chunk does not go where the caller says: below the end of the log, or apart from the chunk
// before it in its round. Nothing was written.
var ErrMisplaced = errors.New("record batch is misplaced")

// The journal turns one fsync per log into one per commit, at the price of writing every byte
// twice. A direct commit instead syncs its segments, and journals only the locations. That is
// required if it does not fit into the journal, and cheaper if it is large for each log.

// defaultDirectBytes is the size from which a commit is direct, if its logs average a quarter of it.
const defaultDirectBytes = 512 << 10

// preferDirect reports whether the gathered commit is cheaper without the journal.
func (c *committer) preferDirect() bool {
	var total int64
	for i := range c.parts {
		total += c.parts[i].size
	}
	return total >= c.cfg.directBytes/4*int64(max(4, len(c.parts)))
}

// syncParts makes the written batches durable in their segments. After a failure they count as not
// written, since no journal record names them, and the log is repaired.
func (c *committer) syncParts() {
	errs := make([]error, len(c.parts))
	var workers errgroup.Group
	workers.SetLimit(c.cfg.workers)
	for i := range c.parts {
		if p := &c.parts[i]; p.err == nil {
			workers.Go(func() error {
				if errs[i] = p.handle.Sync(); errs[i] == nil && p.seg.Fresh {
					errs[i] = c.dir.SyncDirs(p.log.id, p.log.newDir)
				}
				p.flushed = errs[i] == nil
				return nil
			})
		}
	}
	_ = workers.Wait()
	for i, err := range errs {
		if p := &c.parts[i]; err != nil {
			c.metrics.failures.Inc()
			c.writes.fail(p.log, err)
			p.err = notWritten(p.log, err)
		}
	}
}
