package data

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data/checkpoint"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// logFlush is the state of one log that a checkpoint makes durable.
type logFlush struct {
	log    *log
	state  checkpoint.Log
	segs   []segmentFlush
	newDir bool
	err    error
}

// segmentFlush is a segment with unflushed bytes.
type segmentFlush struct {
	seg       *segment.Segment
	size      int64
	fresh     bool
	saveIndex bool // its index is due to be saved
}

func (f *logFlush) freshFiles() bool {
	for _, fs := range f.segs {
		if fs.fresh {
			return true
		}
	}
	return false
}

// capture returns the state of l to flush. Its dirty segments are always its last ones.
func (l *log) capture() *logFlush {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := &logFlush{log: l, state: l.state(), newDir: l.newDir}
	for i := len(l.segs) - 1; i >= 0 && (l.segs[i].Dirty() || l.segs[i].Direct); i-- {
		seg, interval := l.segs[i], int64(l.cfg.IndexInterval)
		// An index gains one entry per interval, so it is saved no more often than that.
		save := seg.Size/interval > seg.Synced/interval || i < len(l.segs)-1 || seg.Direct
		seg.Direct = false
		f.segs = append(f.segs, segmentFlush{seg: seg, size: seg.Size, fresh: seg.Fresh, saveIndex: save})
	}
	return f
}

const (
	flushWorkers = 4   // segments that are flushed at the same time
	fewSegments  = 8   // up to here one after the other
	manySegments = 256 // beyond, the whole file system is flushed at once
)

// flushAll flushes the segments of all logs of a checkpoint and the directories of new files. Each log has its own outcome.
func (c *checkpointer) flushAll(list []*logFlush) {
	segments := 0
	for _, f := range list {
		segments += len(f.segs)
	}
	all := segments > manySegments && c.fs.CanSyncAll()
	workers := 1
	if segments > fewSegments && !all {
		workers = c.cfg.workers
	}
	var next atomic.Int64
	var wg sync.WaitGroup
	for range workers {
		wg.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(list)); i = next.Add(1) - 1 {
				c.flushLog(list[i], !all)
			}
		})
	}
	wg.Wait()
	if all {
		c.syncFileSystem(list)
		return
	}
	c.syncTopicDirs(list)
}

// flushLog saves the indexes of a log, and with flush its segments and the directory they lie in.
func (c *checkpointer) flushLog(f *logFlush, flush bool) {
	for _, fs := range f.segs {
		if f.err == nil {
			f.err = c.flushSegment(f.log, fs, flush)
		}
	}
	if f.err == nil && flush && f.freshFiles() {
		f.err = c.fs.SyncDir(c.dir.LogPath(f.log.id))
	}
}

// syncFileSystem flushes everything at once: with very many logs that is far cheaper than one by one.
func (c *checkpointer) syncFileSystem(list []*logFlush) {
	err := c.fs.SyncAll(c.cfg.Dir)
	if err == nil {
		return
	}
	for _, f := range list {
		f.log.mu.Lock()
		f.log.markSuspect()
		f.log.mu.Unlock()
		f.err = errors.Join(f.err, err)
	}
}

// syncTopicDirs makes the entries of new logs and topics durable.
func (c *checkpointer) syncTopicDirs(list []*logFlush) {
	topics := make(map[uuid.UUID]error)
	var root error
	for _, f := range list {
		if !f.newDir {
			continue
		}
		if _, done := topics[f.log.id.Topic]; !done {
			topics[f.log.id.Topic] = c.fs.SyncDir(c.dir.TopicPath(f.log.id.Topic))
		}
	}
	if len(topics) > 0 {
		root = c.fs.SyncDir(c.dir.LogsPath())
	}
	for _, f := range list {
		if f.newDir && f.err == nil {
			f.err = errors.Join(topics[f.log.id.Topic], root)
		}
	}
}

// keepCached is how much of the newest bytes all logs together leave in the page cache for their readers.
const keepCached = 256 << 20

// flushSegment writes a segment's buffer and, if flush is set, syncs the file. When the index is
// due, it saves that and drops all but the segment's tail from the page cache.
func (c *checkpointer) flushSegment(l *log, fs segmentFlush, flush bool) error {
	if !flush && !fs.saveIndex && !fs.seg.Buffered() {
		return nil
	}
	h, err := c.files.Acquire(l.id, fs.seg, segment.MustExist)
	if err != nil {
		return fmt.Errorf("flush segment %d of %s: %w", fs.seg.Base, l.id, err)
	}
	defer c.files.Release(h)
	if err := h.FlushBuffer(); err != nil {
		return fmt.Errorf("write segment %d of %s: %w", fs.seg.Base, l.id, err)
	}
	if flush {
		if err := h.Sync(); err != nil {
			l.mu.Lock()
			l.markSuspect()
			l.mu.Unlock()
			return fmt.Errorf("flush segment %d of %s: %w", fs.seg.Base, l.id, err)
		}
	}
	if !fs.saveIndex {
		return nil
	}
	if err := l.saveIndex(h, fs); err != nil && !vfs.IsNoSpace(err) {
		withLog(c.logger.Warn().Err(err), l.id).Msg("failed to save index")
	}
	keep := max(1<<20, keepCached/int64(max(1, c.logs.count())))
	if cold := min(fs.size-keep, c.files.FirstPinned(fs.seg)); cold > 0 && fs.seg.Synced < cold {
		h.DontNeed(0, cold)
	}
	return nil
}

// saveIndex saves the entries of the chunks that are flushed. An index that is not loaded yet is loaded, so that the file
// goes on as the segment does.
func (l *log) saveIndex(h *segment.Handle, fs segmentFlush) error {
	l.mu.Lock()
	v := view{log: l, seg: fs.seg, base: fs.seg.Base, handle: h, size: fs.seg.Size, until: l.segmentEnd(l.segmentFor(fs.seg.Base)), end: l.end, spans: l.spans, rewrites: l.rewrites}
	l.mu.Unlock()
	if _, err := v.indexEntries(); err != nil {
		return err
	}
	return h.Index.Save(l.dir.IndexFile(l.id, fs.seg.Base), fs.size)
}
