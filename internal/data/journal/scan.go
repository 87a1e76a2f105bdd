package journal

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"sort"

	"github.com/skeinmq/skein/internal/topology"
)

var ErrCorrupt = errors.New("journal record is damaged")

// Record is a journal record found in a file.
type Record struct {
	recordHeader
	File    *File
	pos     int64 // of the header
	Carried bool  // copied for logs that had failed; its number may be one that is done with
}

// Scan finds the headers of all records in the journal whose lsn is above after, and of those that were carried, by lsn,
// and the highest lsn of all.
// A header that cannot be read does not hide the records behind it: they are searched for.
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

func scanFile(f *File) ([]Record, error) {
	var list []Record
	var head [RecordHeaderSize]byte
	for pos := int64(FileStart); pos+RecordHeaderSize <= f.size; {
		n, err := f.ReadAt(head[:], pos)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		h, ok := recordHeader{}, false
		if n == RecordHeaderSize {
			h, ok = decodeRecordHeader(head[:], f.salt)
		}
		if ok && pos+RecordHeaderSize+int64(h.Length) <= f.size {
			list = append(list, Record{recordHeader: h, File: f, pos: pos})
			if next := pos + RecordHeaderSize + int64(h.Length); headerAt(f, next) {
				pos = next
				continue
			}
			// The last record of its time: what follows is older, or this one is torn and its length covers older ones.
			pos++
		} else {
			pos++
		}
		if pos, err = findMagic(f, pos); err != nil {
			return nil, err
		}
		if pos < 0 {
			break
		}
	}
	return list, nil
}

// headerAt says whether a record header is at pos.
func headerAt(f *File, pos int64) bool {
	var head [RecordHeaderSize]byte
	if pos+RecordHeaderSize > f.size {
		return false
	}
	if n, _ := f.ReadAt(head[:], pos); n < RecordHeaderSize {
		return false
	}
	_, ok := decodeRecordHeader(head[:], f.salt)
	return ok
}

// findMagic finds the next place at or behind pos that may begin a record, -1 if none.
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

// Read returns the entries of a record and the bytes of their chunks. buf is reused. errRotten if its checksum fails.
func (r Record) Read(buf []byte) ([]Entry, []byte, []byte, error) {
	if cap(buf) < r.Length {
		buf = make([]byte, r.Length)
	}
	buf = buf[:r.Length]
	if n, err := r.File.ReadAt(buf, r.pos+RecordHeaderSize); n < len(buf) {
		if errors.Is(err, io.EOF) {
			err = ErrCorrupt
		}
		return nil, nil, buf, err
	}
	if crc32.Checksum(buf, castagnoli) != r.crc {
		return nil, nil, buf, ErrCorrupt
	}
	entries := make([]Entry, r.Count)
	var total int64
	for i := range entries {
		e, ok := DecodeEntry(buf[i*EntrySize:])
		if !ok {
			return nil, nil, buf, ErrCorrupt
		}
		entries[i] = e
		total += int64(e.Size)
	}
	chunks := buf[r.Count*EntrySize:]
	if r.Kind == KindBatches && total != int64(len(chunks)) || r.Kind == KindExtents && len(chunks) != 0 {
		return nil, nil, buf, ErrCorrupt
	}
	return entries, chunks, buf, nil
}

// HasHoles says whether the journal has holes, so that rounds may be missing in it that are in the segments.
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
		_, _, b, err := r.Read(buf)
		if buf = b; err != nil && i < len(list)-1 {
			return true
		}
	}
	return false
}

// CopyBatches fills b, the bytes of seg behind the durable ones, from the journal as far as it holds them.
func (j *Journal) CopyBatches(id topology.LogID, base topology.Offset, pos int64, b []byte) error {
	list, _, err := j.Scan(j.Released.Load())
	if err != nil {
		return err
	}
	var buf []byte
	for _, r := range list {
		entries, chunks, kept, err := r.Read(buf)
		buf = kept
		if errors.Is(err, ErrCorrupt) {
			continue
		}
		if err != nil {
			return err
		}
		for _, e := range entries {
			if r.Kind != KindBatches {
				continue
			}
			at := e.Pos - pos
			if e.Log == id && e.Segment == base && at >= 0 && at+int64(e.Size) <= int64(len(b)) {
				copy(b[at:], chunks[:e.Size])
			}
			chunks = chunks[e.Size:]
		}
	}
	return nil
}
