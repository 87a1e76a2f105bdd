package data

import (
	"sort"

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
	l := s.lookup(id)
	if l == nil || !canSendFile {
		return Chunk{}, false
	}
	v, err := s.viewTo(l, from, throughWatermark)
	if err != nil || v.handle == nil {
		return Chunk{}, false
	}
	defer s.files.release(v.handle)
	start, version := v.near, v.stretches.at(from)
	if start.offset != from || v.synced-start.pos < minPinnedRead {
		return Chunk{}, false
	}
	entries, err := s.entries(l, v)
	if err != nil {
		return Chunk{}, false
	}
	to = min(to, v.limit, from+recordbatch.MaxRecords)
	last := min(v.synced, start.pos+int64(min(maxBytes, recordbatch.MaxSize)))
	i := sort.Search(len(entries), func(i int) bool {
		e := &entries[i]
		return e.pos > last || e.offset > to || e.offset > from && v.stretches.at(e.offset-1) != version
	})
	if i == 0 || entries[i-1].offset <= from {
		return Chunk{}, false
	}
	end := cursor{offset: entries[i-1].offset, base: v.base, pos: entries[i-1].pos}
	// The next read starts at the entry, which is only a hint until a header confirms it.
	w := v.walk(end, nil, recordbatch.HeaderSize)
	if h, err := w.header(end.pos); err != nil || !w.fits(h, end.pos, end.offset, false) {
		return Chunk{}, false
	}
	if !l.isNative(v, start, end) {
		return Chunk{}, false
	}
	run := []Chunk{{Header: recordbatch.RunHeader(from, end.offset, version, int(end.pos-start.pos)), pos: start.pos}}
	s.allowPins(l, v, run)
	if !l.intact() {
		return Chunk{}, false
	}
	if pin, _ := pins.Add(&run[0]); pin == nil {
		return Chunk{}, false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.cuts == v.cuts {
		l.remember(start, end)
	}
	return run[0], true
}

// nativeRange is the latest run of appended batches in native codecs. It is valid until the log is cut.
type nativeRange struct {
	OffsetRange
	cuts uint32
}

func (r *nativeRange) add(h recordbatch.Header, cuts uint32) {
	switch {
	case !h.Native():
		r.From = h.Next()
	case r.To != h.BaseOffset || r.cuts != cuts:
		r.From = h.BaseOffset
	}
	r.To, r.cuts = h.Next(), cuts
}

// isNative reports whether all batches from start to end are known to have a native codec.
func (l *log) isNative(v view, start, end cursor) bool {
	l.mu.Lock()
	known := l.native
	l.mu.Unlock()
	if known.cuts == v.cuts && known.From <= start.offset && end.offset <= known.To {
		return true
	}
	const step = 4 << 10 // one read serves the headers of several small batches
	for w := v.walk(start, nil, step); w.pos < end.pos; {
		h, err := w.header(w.pos)
		if err != nil || !w.fits(h, w.pos, w.next, false) || !h.Native() {
			return false
		}
		w.skip(h)
	}
	return true
}

// intact reports whether l has no known or suspected damage.
func (l *log) intact() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.damaged) == 0 && !l.suspect && !l.loadFailed && l.ioErrors == 0
}
