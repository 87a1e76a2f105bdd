// Package journal implements the commit journal: two preallocated files that are filled in turn with
// one record per group commit. LSNs increase and are never reused, and a file is overwritten only once
// all its records are released. Each record is synced before the next is written, so only the last one
// can be torn; Record.Read detects that.
package journal

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// Journal is the commit journal. The store's commit lock serializes its writers.
type Journal struct {
	fs       vfs.FS
	dir      string
	size     int64
	files    []*File
	carried  []*File // see carryover.go
	active   int
	LSN      uint64        // of the last record written or attempted
	Released atomic.Uint64 // records up to here are covered by checkpoints

	kind  byte     // of the record being built
	meta  []byte   // its header and entries
	bufs  [][]byte // a slot for meta, then its batches
	stage staging
}

// File is one journal file. last is the LSN of its last record, or 0.
type File struct {
	vfs.File
	Name       string
	w          blockWriter
	salt       uint32
	size       int64
	pos        int64 // where the next record goes
	last       uint64
	written    int64 // this run has written the blocks below; see zeroAhead
	unreadable bool  // its header is corrupt; the file is left alone until recovery ends
}

// limit returns the position up to which records may be written: the end of the last full block.
func (f *File) limit() int64 { return alignDown(f.size) }

// MaxRecord returns the size limit of a record with batches. Larger commits must be direct.
func (j *Journal) MaxRecord() int64 { return j.Capacity() / 2 }

// Capacity returns the space for records in the smallest file.
func (j *Journal) Capacity() int64 { return min(j.files[0].limit(), j.files[1].limit()) - FileStart }

// Available returns the size of the largest record that fits into the active file.
func (j *Journal) Available() int64 {
	return min(j.MaxRecord(), j.files[j.active].limit()-j.files[j.active].pos)
}

// Reserve makes space for a record of n bytes, switching files if necessary. It fails if the next file
// has unreleased records: the caller must checkpoint first.
func (j *Journal) Reserve(n int64) (ok, switched bool) {
	if f := j.files[j.active]; f.pos+n <= f.limit() {
		return true, false
	}
	if j.NextInUse() {
		return false, false
	}
	j.active = (j.active + 1) % len(j.files)
	j.files[j.active].pos, j.files[j.active].last = FileStart, 0
	return true, true
}

// Begin starts a record of the given kind.
func (j *Journal) Begin(kind byte) {
	j.kind = kind
	j.meta = append(j.meta[:0], make([]byte, RecordHeaderSize)...)
	j.bufs = append(j.bufs[:0], nil)
}

// AddEntry adds an entry to the record.
func (j *Journal) AddEntry(e Entry) { j.meta = appendEntry(j.meta, e) }

// AddBatch adds a batch of the last entry. The record refers to it until Commit returns.
func (j *Journal) AddBatch(batch []byte) { j.bufs = append(j.bufs, batch) }

// Commit durably writes the record, unless it is empty. After an error the outcome is unknown, and the
// caller must Recreate the journal.
func (j *Journal) Commit() error {
	if len(j.meta) == RecordHeaderSize {
		return nil
	}
	j.LSN++
	err := j.files[j.active].write(j.kind, j.LSN, j.meta, j.bufs)
	clear(j.bufs)
	return err
}

// write durably appends a record. meta has space for the header, then the entries. bufs has a free
// slot for meta, then the batches.
func (f *File) write(kind byte, lsn uint64, meta []byte, bufs [][]byte) error {
	h := recordHeader{Kind: kind, Count: (len(meta) - RecordHeaderSize) / EntrySize, LSN: lsn}
	bufs[0] = meta
	h.crc = crc32c.Checksum(meta[RecordHeaderSize:])
	h.Length = len(meta) - RecordHeaderSize
	for _, b := range bufs[1:] {
		h.crc = crc32c.Update(h.crc, b)
		h.Length += len(b)
	}
	h.put(meta, f.salt)
	size := RecordHeaderSize + int64(h.Length)
	err := f.zeroAhead(size)
	if err == nil {
		err = f.w.append(bufs, size, f.pos)
	}
	if err != nil {
		return fmt.Errorf("journal record %d: %w", lsn, err)
	}
	f.pos += size
	f.last = lsn
	return nil
}

// zeroAhead writes zeros behind a small record that reaches new blocks. The first write to a block
// that is only allocated also changes file metadata, which doubles the time of a sync. This way one
// commit in a thousand pays for that. Zeroing the whole file in the background was rejected, because
// commits then queue behind 32 MiB of writes.
func (f *File) zeroAhead(size int64) error {
	end := alignUp(f.pos + size)
	n := min(alignUp(f.size/128), maxStaged, f.limit()-end)
	if end <= f.written || size > n/8 {
		f.written = max(f.written, end)
		return nil
	}
	f.written = end + n
	zeros := f.w.stage.get(n)[:n]
	clear(zeros)
	return f.w.out.WriteV([][]byte{zeros}, end)
}

// Open opens the journal. Unless create is set, a missing journal stays missing and has no records.
// Existing files keep their size if they cannot grow.
func Open(fsys vfs.FS, dir string, size int64, create bool) (*Journal, error) {
	j := &Journal{fs: fsys, dir: dir, size: size}
	if !create {
		if _, err := fsys.Stat(j.name(0)); errors.Is(err, fs.ErrNotExist) {
			return j, nil
		}
	}
	for i := range fileCount {
		f, err := j.open(j.name(i), size, false, &j.stage)
		if err != nil {
			return nil, errors.Join(err, j.Close())
		}
		j.files = append(j.files, f)
	}
	err := j.findCarried()
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return j, nil
}

func (j *Journal) name(i int) string { return filepath.Join(j.dir, strconv.Itoa(i)+".journal") }

// open opens or creates one file. With replace, it removes an existing one first.
func (j *Journal) open(name string, size int64, replace bool, stage *staging) (*File, error) {
	if replace {
		if err := vfs.RemoveIfExists(j.fs, name); err != nil {
			return nil, err
		}
	}
	file, err := j.fs.Open(name, os.O_RDWR|os.O_CREATE)
	if err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	f := &File{File: file, Name: name, pos: FileStart, w: blockWriter{out: file, stage: stage}}
	if err = f.openDirect(j.fs); err == nil {
		err = j.loadHeader(f, size)
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("open journal %s: %w", name, err)
	}
	return f, nil
}

// loadHeader verifies the file header. A file without one was never finished, and is formatted.
func (j *Journal) loadHeader(f *File, size int64) error {
	have, err := f.Size()
	if err != nil {
		return err
	}
	var start [headerCopyAt + fileHeaderSize]byte
	if have >= FileStart {
		if _, err := f.ReadAt(start[:], 0); err != nil {
			return err
		}
	}
	blank := true
	for _, head := range [][]byte{start[:fileHeaderSize], start[headerCopyAt:]} {
		blank = blank && [fileHeaderSize]byte(head) == [fileHeaderSize]byte{}
		if binary.BigEndian.Uint32(head) != fileMagic || binary.BigEndian.Uint32(head[12:]) != crc32c.Checksum(head[:12]) {
			continue
		}
		if v := binary.BigEndian.Uint32(head[4:]); v != version {
			return fmt.Errorf("unsupported version %d (supported: %d)", v, version)
		}
		f.size, f.salt = have, binary.BigEndian.Uint32(head[8:])
		if have < size && f.Allocate(size) == nil {
			f.size = size
		}
		// After a failed sync the header may be visible but not durable, so write it again (F21).
		return f.writeHeader([fileHeaderSize]byte(head))
	}
	f.size = have
	if f.unreadable = !blank; f.unreadable {
		return nil
	}
	return f.format(size)
}

// format gives the file a new salt, which invalidates all its records.
func (f *File) format(size int64) error {
	if err := f.Allocate(size); err != nil {
		return err
	}
	var head [fileHeaderSize]byte
	binary.BigEndian.PutUint32(head[:], fileMagic)
	binary.BigEndian.PutUint32(head[4:], version)
	_, _ = rand.Read(head[8:12]) // never fails
	binary.BigEndian.PutUint32(head[12:], crc32c.Checksum(head[:12]))
	f.size, f.salt = max(size, f.size), binary.BigEndian.Uint32(head[8:])
	f.unreadable = false
	return f.writeHeader(head)
}

// writeHeader durably writes two copies of the header, because no record is readable without it.
// It is the first write to a file, and so finds out whether direct I/O works.
func (f *File) writeHeader(head [fileHeaderSize]byte) error {
	var start [headerCopyAt + fileHeaderSize]byte
	copy(start[:], head[:])
	copy(start[headerCopyAt:], head[:])
	write := func() error { return f.w.append([][]byte{start[:]}, int64(len(start)), 0) }
	if err := write(); !f.w.direct || !rejectsDirect(err) {
		return err
	}
	f.closeDirect()
	return write()
}

// Unreadable reports whether the header of a file is corrupt.
func (j *Journal) Unreadable() bool {
	return slices.ContainsFunc(slices.Concat(j.files, j.carried), func(f *File) bool { return f.unreadable })
}

// FormatUnreadable makes the files with corrupt headers usable, once recovery no longer needs them.
func (j *Journal) FormatUnreadable() error {
	for _, f := range j.files {
		if f.unreadable {
			if err := f.format(j.size); err != nil {
				return fmt.Errorf("open journal %s: %w", f.Name, err)
			}
		}
	}
	return nil
}

// Recreate replaces the files after a failure. All records must be released. LSNs continue.
func (j *Journal) Recreate() error {
	for i, old := range j.files {
		f, err := j.open(old.Name, j.size, true, &j.stage)
		if err != nil {
			return err
		}
		_ = old.Close()
		j.files[i] = f
	}
	j.active = 0
	return j.fs.SyncDir(j.dir)
}

// Close closes all files.
func (j *Journal) Close() error {
	var errs []error
	for _, f := range append(j.files, j.carried...) {
		errs = append(errs, f.Close())
	}
	return errors.Join(errs...)
}

// Dir returns the directory of the journal within a data directory.
func Dir(root string) string { return filepath.Join(root, "journal") }

// NextInUse reports whether the next file in rotation has unreleased records.
func (j *Journal) NextInUse() bool {
	return j.files[(j.active+1)%len(j.files)].last > j.Released.Load()
}
