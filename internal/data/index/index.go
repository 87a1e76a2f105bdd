// Package index implements the sparse index of a segment. Entries ascend in offset, position and time.
// The file is only a cache: it is checksummed, normally not synced, and rebuilt from the segment as
// needed. It never has an entry for a batch that is not durable.
package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"math"
	"os"
	"sort"
	"sync"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// NoTime marks an unknown append time.
const NoTime = int64(-1 << 62)

// Entry locates a batch within its segment.
type Entry struct {
	Offset topology.Offset // of its first record
	Pos    int64           // in the segment file
	Time   int64           // highest append time of the segment up to this batch, ms
}

// Index is the index of one open segment. Slow work happens under build; commits take only the
// embedded lock. Entries are never modified, so a returned slice stays valid.
type Index struct {
	build sync.Mutex // taken before the embedded lock

	sync.Mutex
	loaded  bool
	entries []Entry // until loaded, only those of newly appended batches
	saved   int     // entries in the file; guarded by build
}

// Entries returns the entries, and whether the index is loaded.
func (x *Index) Entries() ([]Entry, bool) {
	x.Lock()
	defer x.Unlock()
	return x.entries, x.loaded
}

// install sets the entries for the first size bytes, and keeps those that were appended meanwhile.
func (x *Index) install(entries []Entry, size int64) []Entry {
	x.Lock()
	defer x.Unlock()
	k := sort.Search(len(x.entries), func(i int) bool { return x.entries[i].Pos >= size })
	last := Last(entries)
	for _, e := range x.entries[k:] {
		e.Time = max(e.Time, last.Time)
		entries = append(entries, e)
	}
	x.entries, x.loaded = entries, true
	return entries
}

// Last returns the last entry, or one at position 0 if there is none.
func Last(entries []Entry) Entry {
	if n := len(entries); n > 0 {
		return entries[n-1]
	}
	return Entry{Time: NoTime}
}

// Append adds e if it is at least interval bytes after the last entry.
func Append(entries []Entry, e Entry, interval int64) []Entry {
	last := Last(entries)
	e.Time = max(e.Time, last.Time)
	if e.Pos-last.Pos < interval {
		return entries
	}
	return append(entries, e)
}

// SearchOffset returns the index of the last entry at or before offset, or -1.
func SearchOffset(entries []Entry, offset topology.Offset) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Offset > offset }) - 1
}

// SearchTime returns the index of the last entry whose time is before t, or -1.
func SearchTime(entries []Entry, t int64) int {
	return sort.Search(len(entries), func(i int) bool { return entries[i].Time >= t }) - 1
}

// Add records a batch if it is at least interval bytes after the last entry. The caller holds the lock.
func (x *Index) Add(e Entry, interval int64) { x.entries = Append(x.entries, e, interval) }

// Len returns the number of entries in memory. The index must not be in use.
func (x *Index) Len() int { return len(x.entries) }

// MarkLoaded declares that a new segment has no index file to load.
func (x *Index) MarkLoaded() {
	x.Lock()
	defer x.Unlock()
	x.loaded = true
}

// Load returns the entries of a segment of size bytes that ends at offset until. Unless they are in
// memory, it reads the valid part of the file and passes the outcome to extend, which adds the rest
// from the segment. synced returns the durable size of the segment.
func (x *Index) Load(file File, size int64, until topology.Offset,
	extend func([]Entry, error) ([]Entry, error), synced func() int64) ([]Entry, error) {
	x.build.Lock()
	defer x.build.Unlock()
	if entries, loaded := x.Entries(); loaded {
		return entries, nil
	}
	entries, err := file.read(size, until, false)
	x.saved = len(entries)
	if entries, err = extend(entries, err); err != nil {
		return nil, err
	}
	worthSaving := len(entries)-x.saved > 8 // the segment may be closed again soon
	if entries = x.install(entries, size); worthSaving {
		_ = x.save(file, synced())
	}
	return entries, nil
}

// Rebuild deletes the file, and replaces the entries of the first size bytes with the result of scan.
func (x *Index) Rebuild(file File, size int64, scan func() ([]Entry, error)) ([]Entry, error) {
	x.build.Lock()
	defer x.build.Unlock()
	if err := vfs.RemoveIfExists(file.FS, file.Name); err != nil {
		return nil, err
	}
	x.saved = 0
	entries, err := scan()
	if err != nil {
		return nil, err
	}
	return x.install(entries, size), nil
}

// The layout of index files. Source: docs/internals/formats.md, "Index".
const (
	magic      = 0x534b4958 // "SKIX"
	version    = 1
	headerSize = 16
	entrySize  = 28
)

// appendEntry appends offset:8 | position:8 | time:8 | crc32c:4, all big-endian.
func appendEntry(b []byte, e Entry) []byte {
	at := len(b)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Offset))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Pos))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Time))
	return binary.BigEndian.AppendUint32(b, crc32c.Checksum(b[at:]))
}

// decodeEntry decodes the first entrySize bytes of b, and reports whether their checksum matches.
func decodeEntry(b []byte) (Entry, bool) {
	return Entry{
		Offset: topology.Offset(binary.BigEndian.Uint64(b)),
		Pos:    int64(binary.BigEndian.Uint64(b[8:])),
		Time:   int64(binary.BigEndian.Uint64(b[16:])),
	}, crc32c.Checksum(b[:24]) == binary.BigEndian.Uint32(b[24:])
}

func appendHeader(b []byte, base topology.Offset) []byte {
	b = binary.BigEndian.AppendUint32(b, magic)
	b = binary.BigEndian.AppendUint32(b, version)
	return binary.BigEndian.AppendUint64(b, uint64(base))
}

// decode returns the valid prefix of an index file, as entries and in bytes, for a segment that begins
// at base, has size bytes and ends at offset until.
func decode(b []byte, base topology.Offset, size int64, until topology.Offset) ([]Entry, int) {
	if !bytes.HasPrefix(b, appendHeader(nil, base)) {
		return nil, 0
	}
	used := headerSize
	var entries []Entry
	last := Entry{Offset: base - 1, Pos: -1, Time: NoTime}
	for len(b)-used >= entrySize {
		e, ok := decodeEntry(b[used:])
		if !ok || e.Offset <= last.Offset || e.Pos <= last.Pos || e.Time < last.Time || e.Pos >= size || e.Offset >= until {
			break
		}
		entries = append(entries, e)
		last = e
		used += entrySize
	}
	return entries, used
}

// File names the index file of the segment that begins at Base.
type File struct {
	FS   vfs.FS
	Name string
	Base topology.Offset
}

// read returns the valid entries and truncates the rest. A stale entry must not become plausible again
// when its position is reused after a power loss.
func (file File) read(size int64, until topology.Offset, durably bool) ([]Entry, error) {
	f, err := file.FS.Open(file.Name, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	length, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, length)
	n, err := f.ReadAt(b, 0)
	if vfs.IgnoreEOF(err) != nil {
		return nil, err
	}
	entries, used := decode(b[:n], file.Base, size, until)
	if durably {
		if err := f.Truncate(int64(used)); err != nil {
			return nil, err
		}
		return entries, f.Sync()
	}
	if used < n {
		_ = f.Truncate(int64(used)) // best effort: reads verify what an entry points to
	}
	return entries, nil
}

// Truncate durably drops the entries at or beyond position size. Those positions will be reused,
// so a crash must not bring the entries back.
func (file File) Truncate(size int64) error {
	_, err := file.read(size, math.MaxInt64, true)
	return err
}

// Save writes the unsaved entries for the first size bytes of the segment. Those bytes must be
// durable: an entry must not outlive its batch, whose position may be reused.
func (x *Index) Save(file File, size int64) error {
	x.build.Lock()
	defer x.build.Unlock()
	return x.save(file, size)
}

// save is Save for a caller that holds build.
func (x *Index) save(file File, size int64) error {
	entries, loaded := x.Entries()
	upTo := sort.Search(len(entries), func(i int) bool { return entries[i].Pos >= size })
	if !loaded || x.saved >= upTo {
		return nil
	}
	f, err := file.FS.Open(file.Name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return err
	}
	defer f.Close()
	at := int64(headerSize + x.saved*entrySize)
	var b []byte
	if x.saved == 0 {
		at, b = 0, appendHeader(nil, file.Base)
	}
	for _, e := range entries[x.saved:upTo] {
		b = appendEntry(b, e)
	}
	if err := f.WriteV([][]byte{b}, at); err != nil {
		return err
	}
	if have, err := f.Size(); err != nil || have > at+int64(len(b)) {
		if err := f.Truncate(at + int64(len(b))); err != nil {
			return err
		}
	}
	x.saved = upTo
	return nil
}
