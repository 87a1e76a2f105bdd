package data

import (
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/segment"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

const maxCursors = 4

// cursorCache remembers where recent reads ended, so that sequential reads need no index.
type cursorCache struct {
	list []cursor // at most maxCursors
	turn uint8    // the next one to replace
}

// cursor is the place of a chunk.
type cursor struct {
	offset topology.Offset
	base   topology.Offset // of its segment
	pos    int64
}

// seek returns the place of the chunk that begins at offset, if an earlier read ended there.
func (cc *cursorCache) seek(base, offset topology.Offset) (cursor, bool) {
	for _, c := range cc.list {
		if c.offset == offset && c.base == base && c.pos > 0 {
			return c, true
		}
	}
	return cursor{}, false
}

// remember keeps the place of a chunk for the read that follows.
func (cc *cursorCache) remember(used, next cursor) {
	for i := range cc.list {
		if cc.list[i] == used || cc.list[i] == next {
			cc.list[i] = next
			return
		}
	}
	if len(cc.list) < maxCursors {
		cc.list = append(cc.list, next)
		return
	}
	cc.list[cc.turn%maxCursors] = next
	cc.turn++
}

// seekUnverified finds a place at or not far before offset: where an earlier read ended, or that of an index entry, which was not
// held against the segment: then hint is true.
func (v view) seekUnverified(offset topology.Offset) (c cursor, hint bool, err error) {
	if v.near.pos > 0 || v.size <= int64(v.log.cfg.IndexInterval) {
		return v.near, false, nil
	}
	entries, err := v.indexEntries()
	if err != nil {
		return cursor{}, false, err
	}
	i := index.SearchOffset(entries, offset)
	if i < 0 {
		return v.near, false, nil
	}
	return cursor{offset: entries[i].Offset, base: v.base, pos: entries[i].Pos}, true, nil
}

// seek is the same with an index that was held against the segment.
func (v view) seek(offset topology.Offset) (cursor, error) {
	if v.near.pos > 0 || v.size <= int64(v.log.cfg.IndexInterval) {
		return v.near, nil
	}
	return v.seekEntry(func(entries []index.Entry) int { return index.SearchOffset(entries, offset) })
}

// seekEntry is the place of the index entry that find chooses, or the start of the segment when it answers -1. An index that
// does not fit its segment is made again.
func (v view) seekEntry(find func([]index.Entry) int) (cursor, error) {
	entries, err := v.indexEntries()
	if err != nil {
		return cursor{}, err
	}
	i := find(entries)
	ok, err := v.verifyEntry(entries, i)
	if err != nil {
		return cursor{}, err
	}
	if !ok {
		if entries, err = v.rebuildIndex(); err != nil {
			return cursor{}, err
		}
		i = find(entries)
	}
	if i < 0 {
		return cursor{offset: v.base, base: v.base}, nil
	}
	return cursor{offset: entries[i].Offset, base: v.base, pos: entries[i].Pos}, nil
}

// verifyEntry checks that entry i of an index names a chunk. Where no good chunk is there, either it is damaged or the index is
// wrong: the chunks before it tell.
func (v view) verifyEntry(entries []index.Entry, i int) (bool, error) {
	if i < 0 {
		return true, nil
	}
	at := func(i int) cursor {
		if i < 0 {
			return cursor{offset: v.base, base: v.base}
		}
		return cursor{offset: entries[i].Offset, base: v.base, pos: entries[i].Pos}
	}
	probe := v.scanner(at(i), nil, recordbatch.HeaderSize)
	if _, _, err := probe.Peek(true); !errors.Is(err, segment.ErrDamaged) {
		return true, vfs.IgnoreEOF(err)
	}
	for from := i - 1; from >= -1; from-- {
		w := v.scanner(at(from), nil, v.log.cfg.IndexInterval)
		h, _, err := w.Peek(true)
		if errors.Is(err, segment.ErrDamaged) {
			continue // this one is damaged too, or the index is wrong here too
		}
		for err == nil && w.Pos < entries[i].Pos {
			w.Skip(h)
			h, _, err = w.Peek(true)
		}
		if err != nil && !errors.Is(err, segment.ErrDamaged) && !errors.Is(err, io.EOF) {
			return false, err
		}
		if w.Pos == entries[i].Pos {
			return w.Next == entries[i].Offset, nil
		}
		// A damage in between hides the way; if the way led past the entry, the index is wrong.
		return w.Pos < entries[i].Pos, nil
	}
	return true, nil
}

// indexEntries returns the index of the segment, and loads it at the first use.
func (v view) indexEntries() ([]index.Entry, error) {
	if entries, loaded := v.handle.Index.Entries(); loaded {
		return entries, nil
	}
	extend := func(entries []index.Entry, readErr error) ([]index.Entry, error) {
		if readErr != nil {
			withLog(v.log.logger.Warn().Err(readErr), v.log.id).Int64("segment", int64(v.base)).Msg("index is unreadable; rebuilding")
		}
		return v.extendIndex(entries)
	}
	entries, err := v.handle.Index.Load(v.log.dir.IndexFile(v.log.id, v.base), v.size, v.until, extend, func() int64 {
		v.log.mu.Lock()
		defer v.log.mu.Unlock()
		if v.log.rewrites != v.rewrites {
			return 0
		}
		return min(v.seg.Synced, v.size)
	})
	if err != nil {
		return nil, fmt.Errorf("index segment %d of %s: %w", v.base, v.log.id, err)
	}
	return entries, nil
}

// extendIndex adds the entries that are missing at the end. It stops at damage: what lies behind is found by walking on from
// the last entry.
func (v view) extendIndex(entries []index.Entry) ([]index.Entry, error) {
	interval := int64(v.log.cfg.IndexInterval)
	last := index.Last(entries)
	if v.size-last.Pos <= 2*interval {
		return entries, nil
	}
	c := cursor{offset: v.base, base: v.base}
	if len(entries) > 0 {
		c.offset, c.pos = last.Offset, last.Pos
	}
	w := v.scanner(c, nil, max(v.log.cfg.IndexInterval, 256<<10))
	highest := last.Time
	for {
		h, _, err := w.Peek(true)
		if errors.Is(err, io.EOF) {
			return entries, nil
		}
		if errors.Is(err, segment.ErrDamaged) {
			if _, err = w.Resync(entries); err != nil {
				return nil, err
			}
			continue
		}
		if err != nil {
			return nil, err
		}
		highest = max(highest, h.AppendTime())
		entries = index.Append(entries, index.Entry{Offset: h.BaseOffset, Pos: w.Pos, Time: highest}, interval)
		w.Skip(h)
	}
}

// rebuildIndex throws the index of a segment away and makes it again.
func (v view) rebuildIndex() ([]index.Entry, error) {
	withLog(v.log.logger.Warn(), v.log.id).Int64("segment", int64(v.base)).Msg("index does not match its segment; rebuilding")
	return v.handle.Index.Rebuild(v.log.dir.IndexFile(v.log.id, v.base), v.size, func() ([]index.Entry, error) { return v.extendIndex(nil) })
}
