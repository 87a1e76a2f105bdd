// Package vfs is the store's only access to files, so that memfs can replace it in tests. File contents
// are durable only after Sync, and directory entries only after SyncDir.
package vfs

import (
	"errors"
	"io"
	"io/fs"
	"syscall"
)

// FS is a file system that is safe for concurrent use. Names and errors are those of package os.
type FS interface {
	// Open opens a file with os.O_RDONLY or os.O_RDWR, and optionally os.O_CREATE or Direct.
	Open(name string, flag int) (File, error)
	// MkdirAll creates a directory and its parents. Each is durable after SyncDir of its parent.
	MkdirAll(name string) error
	// ReadDir lists a directory in any order.
	ReadDir(name string) ([]Entry, error)
	// Stat returns the size of a file in bytes.
	Stat(name string) (int64, error)
	Remove(name string) error
	RemoveAll(name string) error
	// Rename atomically renames a file within its directory, replacing any file at the new name.
	Rename(from, to string) error
	// SyncDir makes the entries of a directory durable.
	SyncDir(name string) error
	// SyncAll makes all writes to the file system that holds name durable (syncfs).
	SyncAll(name string) error
	// CanSyncAll reports whether SyncAll can replace syncing each file: it is a single operation and
	// reports write errors.
	CanSyncAll() bool
	// Space describes the file system that holds name.
	Space(name string) (Space, error)
	// BootID identifies the machine's boot. It changes when unsynced bytes may have been lost.
	BootID() (string, error)
}

// File is an open file. It is safe for concurrent use, except for overlapping writes.
type File interface {
	io.ReaderAt
	io.Closer
	// WriteV writes bufs consecutively at off, in one system call if possible. It may modify bufs, but
	// not their bytes. After an error, any part may have been written.
	WriteV(bufs [][]byte, off int64) error
	// WriteSync is WriteV and Sync.
	WriteSync(bufs [][]byte, off int64) error
	// Sync makes the bytes and the size durable (fdatasync). After an error, all bytes since the last
	// Sync must be written again, even if a later Sync succeeds (F21).
	Sync() error
	Truncate(size int64) error
	// Allocate grows the file to size, and reserves its disk blocks.
	Allocate(size int64) error
	// DiscardPrefix frees the disk space of the first n bytes, which then read as zeros. The size is
	// unchanged. The error wraps errors.ErrUnsupported if the file system cannot punch holes.
	DiscardPrefix(n int64) error
	Size() (int64, error)
	// StartWriteback hints that n bytes from off are about to be synced. It neither waits for the disk
	// nor hides an error from Sync.
	StartWriteback(off, n int64)
	// DontNeed hints that n bytes from off will not be read soon.
	DontNeed(off, n int64)
}

// Entry is an entry of a directory.
type Entry struct {
	Name string
	Dir  bool
}

// Space describes a file system, in bytes.
type Space struct {
	Total      int64
	Free       int64 // available to an unprivileged process
	Privileged int64 // available in addition, because this process runs as root

	// CopyOnWrite is set for btrfs. An overwrite needs new space there, and truncation frees only whole
	// extents, at the next SyncAll.
	CopyOnWrite bool
}

// Usable returns how many bytes this process can still write.
func (s Space) Usable() int64 { return s.Free + s.Privileged }

// ExtentBytes is the size of the extents that OSFile.Allocate creates on a copy-on-write file system.
const ExtentBytes = 64 << 10

// RemoveIfExists removes a file, if there is one.
func RemoveIfExists(fsys FS, name string) error {
	if err := fsys.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// IsNoSpace reports whether err means that the disk or a quota is full.
func IsNoSpace(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// IgnoreEOF returns err, or nil if it is io.EOF.
func IgnoreEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// ZeroBadBlocks returns a reader that yields zeros for the blocks of r that fail with EIO.
func ZeroBadBlocks(r io.ReaderAt) io.ReaderAt { return badBlockReader{r} }

type badBlockReader struct{ io.ReaderAt }

// ReadAt implements io.ReaderAt.
func (r badBlockReader) ReadAt(b []byte, off int64) (int, error) {
	const block = 4096
	n, err := r.ReaderAt.ReadAt(b, off)
	if !errors.Is(err, syscall.EIO) {
		return n, err
	}
	for n = 0; n < len(b); {
		end := min(len(b), n+block-int((off+int64(n))%block))
		got, err := r.ReaderAt.ReadAt(b[n:end], off+int64(n))
		if errors.Is(err, syscall.EIO) {
			clear(b[n:end])
			got, err = end-n, nil
		}
		n += got
		if err != nil {
			return n, err
		}
	}
	return n, nil
}
