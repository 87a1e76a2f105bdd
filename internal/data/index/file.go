package index

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"os"
	"sort"

	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/topology"
)

// The layout of index files. Source: docs/internals/formats.md, "Index".
const (
	magic      = 0x534b4958 // "SKIX"
	version    = 1
	headerSize = 16
	entrySize  = 28
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errCorrupt = errors.New("damaged index")

// appendEntry appends the 28 bytes of e:
//
//	offset:8 | position:8 | time:8 | crc32c:4
//
// Integers are big-endian, the checksum covers the 24 bytes before it.
func appendEntry(b []byte, e Entry) []byte {
	at := len(b)
	b = binary.BigEndian.AppendUint64(b, uint64(e.Offset))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Pos))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Time))
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b[at:], castagnoli))
}

// decodeEntry reads the entry at the front of b, which has at least 28 bytes. errIndex if its checksum fails.
func decodeEntry(b []byte) (Entry, error) {
	_ = b[entrySize-1]
	if crc32.Checksum(b[:24], castagnoli) != binary.BigEndian.Uint32(b[24:]) {
		return Entry{}, errCorrupt
	}
	return Entry{
		Offset: topology.Offset(binary.BigEndian.Uint64(b)),
		Pos:    int64(binary.BigEndian.Uint64(b[8:])),
		Time:   int64(binary.BigEndian.Uint64(b[16:])),
	}, nil
}

// appendHeader appends the header of the index file of the segment that begins at base.
func appendHeader(b []byte, base topology.Offset) []byte {
	b = binary.BigEndian.AppendUint32(b, magic)
	b = binary.BigEndian.AppendUint32(b, version)
	return binary.BigEndian.AppendUint64(b, uint64(base))
}

// decode reads an index file of the segment that begins at base, has size bytes and ends at offset until. It returns
// the entries up to the first that is damaged or does not fit, and how many bytes of b they take with the header (0:
// write it from the start).
func decode(b []byte, base topology.Offset, size int64, until topology.Offset) ([]Entry, int) {
	if len(b) < headerSize || binary.BigEndian.Uint32(b) != magic || binary.BigEndian.Uint32(b[4:]) != version ||
		topology.Offset(binary.BigEndian.Uint64(b[8:])) != base {
		return nil, 0
	}
	used := headerSize
	var entries []Entry
	last := Entry{Offset: base - 1, Pos: -1, Time: NoTime}
	for len(b)-used >= entrySize {
		e, err := decodeEntry(b[used:])
		if err != nil || e.Offset <= last.Offset || e.Pos <= last.Pos || e.Time < last.Time || e.Pos >= size || e.Offset >= until {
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

// read reads the index file of a segment as far as it is good, and cuts off the rest: entries for positions that a
// power cut took from the segment must not become true again when those are used for other chunks.
func (file File) read(size int64, until topology.Offset) ([]Entry, error) {
	f, err := file.FS.Open(file.Name, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := readAll(f)
	if err != nil {
		return nil, err
	}
	entries, used := decode(b, file.Base, size, until)
	if used < len(b) {
		_ = f.Truncate(int64(used)) // a hint only: what is read through the index is verified
	}
	return entries, nil
}

// Truncate durably drops the entries at or beyond position size. Those positions will be reused,
// so a crash must not bring the entries back.
func (file File) Truncate(size int64) error {
	f, err := file.FS.Open(file.Name, os.O_RDWR)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := readAll(f)
	if err != nil {
		return err
	}
	_, used := decode(b, file.Base, size, math.MaxInt64)
	if err := f.Truncate(int64(used)); err != nil {
		return err
	}
	return f.Sync()
}

// readAll reads a whole file.
func readAll(f vfs.File) ([]byte, error) {
	n, err := f.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, n)
	got, err := f.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return b[:got], nil
}

// Save writes the unsaved entries for the first size bytes of the segment. Those bytes must be
// durable: an entry must not outlive its batch, whose position may be reused.
func (x *Index) Save(file File, size int64) error {
	x.build.Lock()
	defer x.build.Unlock()
	return x.save(file, size)
}

// save writes the entries that the file does not hold yet, as far as they name chunks in the first size bytes, which are
// flushed: an entry must never outlive its chunk, whose place may be used again. Index files are not flushed: what a power
// cut takes is found missing by the checksums and made again from the segment. The caller holds build.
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
