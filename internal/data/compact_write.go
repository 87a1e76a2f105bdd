package data

import (
	"errors"
	"path/filepath"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// tempFile is a buffered file in a log's directory, created at the first flush. Names are fixed, so
// the repetition of interrupted work reuses and removes what a crash left.
type tempFile struct {
	s    *Store
	name string
	file File
	buf  []byte
	size int64 // including buf
}

func (s *Store) newTempFile(l *log, name string) *tempFile {
	return &tempFile{s: s, name: s.paths.temp(l.id, name)}
}

func (p paths) temp(id topology.LogID, name string) string {
	return filepath.Join(p.log(id), name+".tmp")
}

// Write implements io.Writer.
func (t *tempFile) Write(b []byte) (int, error) {
	t.buf, t.size = append(t.buf, b...), t.size+int64(len(b))
	if len(t.buf) < compactionIOBytes {
		return len(b), nil
	}
	return len(b), t.flush()
}

func (t *tempFile) flush() error {
	b := t.buf
	if t.buf = b[:0]; len(b) == 0 {
		return nil
	}
	err := t.s.room.ensureScratch(int64(len(b)))
	if err == nil && t.file == nil {
		t.file, err = t.s.files.openFile(t.name, anew)
	}
	if err != nil {
		return err
	}
	t.s.metrics.compactionBytes.Add(float64(len(b)))
	return t.file.WriteV([][]byte{b}, t.size-int64(len(b)))
}

// finish makes a non-empty file durable and closes it.
func (t *tempFile) finish() error {
	if err := t.flush(); err != nil {
		return err
	}
	f := t.file
	t.file = nil
	return errors.Join(f.Sync(), f.Close(), t.s.fs.SyncDir(filepath.Dir(t.name)))
}

// remove closes and deletes the file, if there is one. A failure only wastes space.
func (t *tempFile) remove() {
	if t.file != nil {
		_ = t.file.Close()
	}
	_ = t.s.fs.Remove(t.name)
}

// segmentWriter writes a compacted segment. It merges adjacent empty batches of one generation that
// have no producer.
type segmentWriter struct {
	file      *tempFile
	seg       *segment
	stretches stretches
	written   topology.Offset // end of the batches in the file
	next      topology.Offset // [written, next) is empty and not written yet
	emptyTime int64           // its last append time
	removed   int             // records
}

const compactedName = "segment"

func (s *Store) newSegmentWriter(l *log, base topology.Offset) *segmentWriter {
	l.mu.Lock()
	defer l.mu.Unlock()
	return &segmentWriter{
		file: s.newTempFile(l, compactedName), seg: &segment{base: base, first: noTime, max: noTime},
		stretches: l.stretches, written: base, next: base,
	}
}

func (w *segmentWriter) append(h recordbatch.Header, batch []byte) error {
	if w.seg.first == noTime { // offsets before the first batch are below the log start
		w.seg.first, w.next, w.emptyTime = h.AppendTime(), h.BaseOffset, h.AppendTime()
	}
	w.seg.max = max(w.seg.max, h.AppendTime())
	mergeable := h.Records == 0 && h.ProducerID < 0
	if !mergeable || h.Version != w.stretches.at(w.written) || h.Next()-w.written > recordbatch.MaxSpan {
		if err := w.writeEmpty(); err != nil {
			return err
		}
	}
	if w.next, w.emptyTime = h.Next(), h.AppendTime(); mergeable {
		return nil
	}
	w.written = w.next
	_, err := w.file.Write(batch)
	return err
}

func (w *segmentWriter) writeEmpty() error {
	for w.written < w.next {
		h := recordbatch.Header{Version: w.stretches.at(w.written), BaseTimestamp: w.emptyTime, MaxTimestamp: w.emptyTime}
		batch, h := new(recordbatch.Builder).Rebuild(nil, h.Covering(w.written, min(w.next, w.written+recordbatch.MaxSpan)), nil)
		if _, err := w.file.Write(batch); err != nil {
			return err
		}
		w.written = h.Next()
	}
	return nil
}

// finish makes the segment durable under its temporary name.
func (w *segmentWriter) finish() error {
	if err := w.writeEmpty(); err != nil {
		return err
	}
	w.seg.size, w.seg.synced = w.file.size, w.file.size
	return w.file.finish()
}

// clipEmpty narrows an empty batch to [from, to), in place. Replicas merge empty batches
// differently, so a peer may ask for a range that begins or ends within one.
func clipEmpty(c Chunk, from, to topology.Offset) Chunk {
	h := c.Header
	if from, to = max(from, h.BaseOffset), min(to, h.Next()); from < to && to-from < topology.Offset(h.Span()) {
		c.Bytes, c.Header = new(recordbatch.Builder).Rebuild(c.Bytes[:0], h.Covering(from, to), nil)
	}
	return c
}
