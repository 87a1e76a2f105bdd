package data

import (
	"errors"
	"io/fs"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// ScrubResult is the result of Scrub.
type ScrubResult struct {
	Next    topology.Offset // where the next call starts; unchanged at the high watermark
	Bytes   int             // that were verified
	Damaged []OffsetRange   // Store.Gaps lists them until they are repaired
}

// Scrub verifies about maxBytes of committed batches from offset from on, or from the log start if
// that is higher. Errors are those of Read, except *OutOfRange.
//
// It bypasses the page cache where the file system allows. A cached page would hide damage on the
// disk, and filling the cache would evict data that consumers need. Anything unexpected is left to an
// ordinary read, which tells damage from a concurrent rewrite and reports it.
func (s *Store) Scrub(id topology.LogID, from topology.Offset, maxBytes int) (ScrubResult, error) {
	l := s.logs.lookup(id)
	if l == nil {
		return ScrubResult{Next: from}, nil
	}
	for {
		res, err := l.scrub(from, maxBytes)
		out, ok := errors.AsType[*OutOfRange](err)
		if !ok {
			return res, err
		}
		if from >= out.Start {
			return ScrubResult{Next: from}, nil
		}
		from = out.Start
	}
}

func (l *log) scrub(from topology.Offset, maxBytes int) (ScrubResult, error) {
	v, err := l.viewTo(from, throughWatermark)
	if err != nil {
		return ScrubResult{Next: from}, err
	}
	if v.handle != nil {
		res, err := v.scrubDisk(from, maxBytes)
		l.files.Release(v.handle)
		if err != nil || res.Next > from {
			return res, err
		}
	}
	read, _, err := l.read(from, v.limit, maxBytes, nil) // an explicit limit bypasses the tail cache
	return ScrubResult{Next: read.Next, Bytes: len(read.Bytes), Damaged: read.Damaged}, err
}

// scrubDisk verifies flushed batches with direct I/O, up to the first one that fails. Its only error is
// a missing file, which an ordinary read through an open handle would not notice.
func (v view) scrubDisk(from topology.Offset, maxBytes int) (ScrubResult, error) {
	res := ScrubResult{Next: from}
	start, _, err := v.seekUnverified(from)
	if err != nil || start.pos >= v.synced {
		return res, nil
	}
	file, err := vfs.OpenUncached(v.log.dir.FS, v.log.dir.SegmentPath(v.log.id, v.base), v.synced)
	if errors.Is(err, fs.ErrNotExist) {
		return res, err
	} else if err != nil {
		return res, nil
	}
	defer file.Close()
	w := v.scanner(start, nil, 4<<10)
	w.File, w.Size = file, v.synced
	for w.Pos < w.Size && w.Next < min(v.limit, v.until) && res.Bytes < maxBytes {
		h, _, err := w.Peek(true)
		if err != nil {
			// Evict the batch, so that the ordinary read sees the disk too. Only whole folios are evicted.
			first := w.Pos - w.Pos%maxFolioBytes
			v.handle.DontNeed(first, w.Pos-first+int64(max(h.Size(), 0))+maxFolioBytes)
			break
		}
		if h.Next() > from {
			res.Next, res.Bytes = min(h.Next(), v.limit), res.Bytes+h.Size()
		}
		w.Skip(h)
	}
	return res, nil
}
