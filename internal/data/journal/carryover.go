package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// A log that cannot be synced would keep its records from being released, and so stop all logs. Its
// entries are therefore carried over to a separate file, with their LSNs. The log's checkpoint shows
// which of them it already has, even if it was repaired or truncated since.

// carriedFiles is the number of carry-over files: the old one is needed while the new one is written.
const carriedFiles = 2

// findCarried opens the files that an earlier run left.
func (j *Journal) findCarried() error {
	for i := fileCount; i < fileCount+carriedFiles; i++ {
		if _, err := j.fs.Stat(j.name(i)); errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return err
		}
		f, err := j.open(j.name(i), FileStart, false, new(staging))
		if err != nil {
			return err
		}
		j.carried = append(j.carried, f)
	}
	return nil
}

// DropCarried durably removes all carry-over files but one, so that no dropped topic can return.
func (j *Journal) DropCarried(but *File) error {
	if len(j.carried) == 0 || len(j.carried) == 1 && j.carried[0] == but {
		return nil
	}
	var errs []error
	j.carried = slices.DeleteFunc(j.carried, func(f *File) bool {
		if f == but {
			return false
		}
		if err := vfs.RemoveIfExists(j.fs, f.Name); err != nil {
			errs = append(errs, err)
			return false
		}
		_ = f.Close()
		return true
	})
	return errors.Join(append(errs, j.fs.SyncDir(j.dir))...)
}

// CarryOver copies the failed logs' entries in unreleased records up to lsn, except record skip, to a
// new file. failed maps each log to its last committed LSN. The file is nil if nothing was copied.
func (j *Journal) CarryOver(lsn, skip uint64, failed map[topology.LogID]uint64, ensureSpace func(int64) error) (*File, error) {
	list, _, err := j.Scan(j.Released.Load())
	if err != nil {
		return nil, err
	}
	var needed []Record
	size := int64(FileStart)
	for _, r := range list {
		if r.LSN > lsn || r.LSN == skip {
			continue
		}
		meta, bufs, err := r.extract(failed)
		if err != nil {
			return nil, err
		}
		if len(meta) == RecordHeaderSize {
			continue
		}
		needed = append(needed, r)
		for _, b := range append(bufs, meta) {
			size += int64(len(b))
		}
	}
	if len(needed) == 0 {
		return nil, nil
	}
	size = alignUp(size)
	if err := ensureSpace(size); err != nil {
		return nil, err
	}
	f, err := j.newCarried(size)
	if err != nil {
		return nil, err
	}
	for _, r := range needed {
		meta, bufs, err := r.extract(failed)
		if err == nil {
			err = f.write(r.Kind, r.LSN, meta, bufs)
		}
		if err != nil {
			return nil, errors.Join(err, j.dropLast())
		}
	}
	if err := j.fs.SyncDir(j.dir); err != nil {
		return nil, errors.Join(err, j.dropLast())
	}
	return f, nil
}

// newCarried creates a file under an unused name, and tracks it until it is removed.
func (j *Journal) newCarried(size int64) (*File, error) {
	for i := fileCount; i < fileCount+carriedFiles; i++ {
		name := j.name(i)
		if slices.ContainsFunc(j.carried, func(f *File) bool { return f.Name == name }) {
			continue
		}
		f, err := j.open(name, size, true, new(staging)) // commits continue meanwhile
		if err != nil {
			return nil, err
		}
		j.carried = append(j.carried, f)
		return f, nil
	}
	return nil, errors.New("all journal carry-over files are in use")
}

// dropLast removes the newest file, which could not be finished.
func (j *Journal) dropLast() error {
	last := len(j.carried) - 1
	if err := vfs.RemoveIfExists(j.fs, j.carried[last].Name); err != nil {
		return err
	}
	_ = j.carried[last].Close()
	j.carried = j.carried[:last]
	return j.fs.SyncDir(j.dir)
}

// extract returns the failed logs' share of a record, in the form that File.write takes.
func (r Record) extract(failed map[topology.LogID]uint64) (meta []byte, bufs [][]byte, err error) {
	items, _, err := r.Read(nil)
	if err != nil {
		return nil, nil, fmt.Errorf("read journal record %d: %w", r.LSN, err)
	}
	meta, bufs = make([]byte, RecordHeaderSize), [][]byte{nil}
	for _, e := range items {
		if last, ok := failed[e.Log]; ok && r.LSN <= last { // later records were not committed
			if meta = appendEntry(meta, e.Entry); e.Batches != nil {
				bufs = append(bufs, e.Batches)
			}
		}
	}
	return meta, bufs, nil
}

// HasCarried reports whether a carry-over file exists.
func (j *Journal) HasCarried() bool { return len(j.carried) > 0 }
