package data

import (
	"sort"

	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Locate is like Read for a client that verifies batches itself. It finds a run of whole batches of
// one version that holds offsets from from on and below to, and adds it to pins. The result stands
// for the whole run: it has no Bytes, and its header has only the offsets, version and size.
//
// The run has only batches in a native codec, because the client decodes no others. It ends at an
// index entry, so its cost does not depend on the number of batches if they were appended since the
// store opened. If ok is false the caller must use Read, which also finds and reports any damage.
func (s *Store) Locate(id topology.LogID, from, to topology.Offset, maxBytes int, pins *Pins) (_ Chunk, ok bool) {
	l := s.logs.lookup(id)
	if l == nil || !vfs.CanSendFile {
		return Chunk{}, false
	}
	v, err := l.viewTo(from, throughWatermark)
	if err != nil || v.handle == nil {
		return Chunk{}, false
	}
	defer s.files.Release(v.handle)
	start, version := v.near, v.spans.At(from)
	if start.offset != from || v.synced-start.pos < minPinnedRead {
		return Chunk{}, false
	}
	entries, err := v.indexEntries()
	if err != nil {
		return Chunk{}, false
	}
	to = min(to, v.limit, from+recordbatch.MaxRecords)
	last := min(v.synced, start.pos+int64(min(maxBytes, recordbatch.MaxSize)))
	i := sort.Search(len(entries), func(i int) bool {
		e := &entries[i]
		return e.Pos > last || e.Offset > to || e.Offset > from && v.spans.At(e.Offset-1) != version
	})
	if i == 0 || entries[i-1].Offset <= from {
		return Chunk{}, false
	}
	end := cursor{offset: entries[i-1].Offset, base: v.base, pos: entries[i-1].Pos}
	// The next read starts at the entry, which is only a hint until a header confirms it.
	w := v.scanner(end, nil, recordbatch.HeaderSize)
	if h, err := w.Header(end.pos); err != nil || !w.Fits(h, end.pos, end.offset, false) {
		return Chunk{}, false
	}
	if !v.isNative(start, end) {
		return Chunk{}, false
	}
	run := []Chunk{{Header: recordbatch.RunHeader(from, end.offset, version, int(end.pos-start.pos)), pos: start.pos}}
	v.allowPins(run)
	if !l.intact() {
		return Chunk{}, false
	}
	if pin, _ := pins.Add(&run[0]); pin == nil {
		return Chunk{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rewrites == v.rewrites {
		l.cursors.remember(start, end)
	}
	return run[0], true
}

// nativeRange is the latest run of appended batches in native codecs. It is valid until the log is cut.
type nativeRange struct {
	OffsetRange
	rewrites uint32
}

func (r *nativeRange) add(h recordbatch.Header, cuts uint32) {
	switch {
	case !h.Native():
		r.From = h.Next()
	case r.To != h.BaseOffset || r.rewrites != cuts:
		r.From = h.BaseOffset
	}
	r.To, r.rewrites = h.Next(), cuts
}

// isNative reports whether all batches from start to end are known to have a native codec.
func (v view) isNative(start, end cursor) bool {
	v.log.mu.Lock()
	known := v.log.native
	v.log.mu.Unlock()
	if known.rewrites == v.rewrites && known.From <= start.offset && end.offset <= known.To {
		return true
	}
	const step = 4 << 10 // one read serves the headers of several small batches
	for w := v.scanner(start, nil, step); w.Pos < end.pos; {
		h, err := w.Header(w.Pos)
		if err != nil || !w.Fits(h, w.Pos, w.Next, false) || !h.Native() {
			return false
		}
		w.Skip(h)
	}
	return true
}
