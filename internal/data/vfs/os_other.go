//go:build !linux

package vfs

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"path/filepath"
)

// CanSyncAll implements FS.
func (OS) CanSyncAll() bool { return false }

// SyncAll implements FS by syncing each file below name.
func (OS) SyncAll(name string) error {
	return filepath.WalkDir(name, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		return f.Sync()
	})
}

// Space implements FS. Without statfs the disk counts as never full.
func (OS) Space(string) (Space, error) {
	return Space{Total: math.MaxInt64 / 4, Free: math.MaxInt64 / 4}, nil
}

func (o *OSFile) Sync() error { return o.f.Sync() }

func (o *OSFile) WriteV(bufs [][]byte, off int64) error {
	for _, b := range bufs {
		if _, err := o.f.WriteAt(b, off); err != nil {
			return err
		}
		off += int64(len(b))
	}
	return nil
}

func (o *OSFile) Allocate(size int64) error   { return o.fill(size) }
func (o *OSFile) DiscardPrefix(int64) error   { return errors.ErrUnsupported }
func (o *OSFile) DontNeed(int64, int64)       {}
func (o *OSFile) StartWriteback(int64, int64) {}

func openRegular(name string, flag int, perm os.FileMode) (*os.File, error) {
	if flag&Direct != 0 {
		return nil, errors.ErrUnsupported
	}
	return os.OpenFile(name, flag, perm)
}

// CanSendFile reports whether OSFile.SendFile is implemented.
const CanSendFile = false

// SendFile is not implemented on this platform.
func (o *OSFile) SendFile(uintptr, int64, int) (int, error) { return 0, errors.ErrUnsupported }
