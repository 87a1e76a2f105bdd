package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// ErrCorrupt means that a record is torn or damaged.
var ErrCorrupt = errors.New("journal record is damaged")

// Record is a record that Scan found. Only its header is verified.
type Record struct {
	recordHeader
	File    *File
	pos     int64 // of the header
	Carried bool  // from a carry-over file, so its LSN may be released
}

// Scan returns the records above LSN after and all carried ones, in order, and the highest LSN in any
// file. It searches past a corrupt header for the records that follow.
func (j *Journal) Scan(after uint64) (list []Record, highest uint64, err error) {
	for i, f := range slices.Concat(j.files, j.carried) {
		if f.unreadable {
			continue
		}
		found, err := scanFile(f)
		if err != nil {
			return nil, 0, fmt.Errorf("read journal %s: %w", f.Name, err)
		}
		for _, r := range found {
			highest = max(highest, r.LSN)
			if r.Carried = i >= len(j.files); r.Carried || r.LSN > after {
				list = append(list, r)
			}
		}
	}
	sort.SliceStable(list, func(a, b int) bool { return list[a].LSN < list[b].LSN })
	return list, highest, nil
}

func scanFile(f *File) (list []Record, _ error) {
	for pos := int64(FileStart); pos >= 0 && pos+RecordHeaderSize <= f.size; {
		h, ok, err := headerAt(f, pos)
		if err != nil {
			return nil, err
		}
		if next := pos + RecordHeaderSize + int64(h.Length); ok && next <= f.size {
			list = append(list, Record{recordHeader: h, File: f, pos: pos})
			if _, ok, _ := headerAt(f, next); ok {
				pos = next
				continue
			} // otherwise older records follow, or this one is torn and its length covers them
		}
		if pos, err = findMagic(f, pos+1); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// headerAt returns the record header at pos, and whether it is valid.
func headerAt(f *File, pos int64) (_ recordHeader, ok bool, _ error) {
	var head [RecordHeaderSize]byte
	if pos+RecordHeaderSize > f.size {
		return recordHeader{}, false, nil
	}
	n, err := f.ReadAt(head[:], pos)
	h, ok := decodeRecordHeader(head[:], f.salt)
	return h, ok && n == RecordHeaderSize, vfs.IgnoreEOF(err)
}

// findMagic returns the next position from pos on that may begin a record, or -1.
func findMagic(f *File, pos int64) (int64, error) {
	magic := binary.BigEndian.AppendUint32(nil, recordMagic)
	window := make([]byte, min(256<<10, f.size))
	for pos+RecordHeaderSize <= f.size {
		n, err := f.ReadAt(window[:min(int64(len(window)), f.size-pos)], pos)
		if err != nil && !errors.Is(err, io.EOF) {
			return -1, err
		}
		if i := bytes.Index(window[:n], magic); i >= 0 {
			return pos + int64(i), nil
		}
		if n < len(window) {
			break
		}
		pos += int64(n - len(magic) + 1)
	}
	return -1, nil
}

// Item is an entry with its batches, which are nil for a direct commit.
type Item struct {
	Entry
	Batches []byte
}

// Read returns a record's items, which alias the returned buffer. It detects a torn or damaged record
// by its checksum, and then returns ErrCorrupt.
func (r Record) Read(buf []byte) ([]Item, []byte, error) {
	if cap(buf) < r.Length {
		buf = make([]byte, r.Length)
	}
	buf = buf[:r.Length]
	if n, err := r.File.ReadAt(buf, r.pos+RecordHeaderSize); n < len(buf) {
		return nil, buf, cmp.Or(vfs.IgnoreEOF(err), ErrCorrupt)
	}
	if crc32c.Checksum(buf) != r.crc {
		return nil, buf, ErrCorrupt
	}
	items, batches := make([]Item, r.Count), buf[r.Count*EntrySize:]
	for i := range items {
		e, ok := DecodeEntry(buf[i*EntrySize:])
		if !ok || r.Kind == KindBatches && int(e.Size) > len(batches) {
			return nil, buf, ErrCorrupt
		}
		if items[i].Entry = e; r.Kind == KindBatches {
			items[i].Batches, batches = batches[:e.Size], batches[e.Size:]
		}
	}
	if len(batches) > 0 {
		return nil, buf, ErrCorrupt
	}
	return items, buf, nil
}

// HasHoles reports whether a record above LSN after is missing, or corrupt without being the last.
func HasHoles(list []Record, after uint64) bool {
	var buf []byte
	for i, r := range list {
		if r.Carried {
			continue
		}
		if r.LSN > after+1 {
			return true
		}
		after = r.LSN
		_, b, err := r.Read(buf)
		if buf = b; err != nil && i < len(list)-1 {
			return true
		}
	}
	return false
}

// CopyBatches fills b, a segment's bytes from pos on, with the batches that the journal has for it.
func (j *Journal) CopyBatches(id topology.LogID, base topology.Offset, pos int64, b []byte) error {
	list, _, err := j.Scan(j.Released.Load())
	if err != nil {
		return err
	}
	var buf []byte
	for _, r := range list {
		var items []Item
		if items, buf, err = r.Read(buf); err != nil && !errors.Is(err, ErrCorrupt) {
			return err
		}
		for _, e := range items {
			if at := e.Pos - pos; e.Log == id && e.Segment == base && at >= 0 && at+int64(e.Size) <= int64(len(b)) {
				copy(b[at:], e.Batches)
			}
		}
	}
	return nil
}
