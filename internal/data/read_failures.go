package data

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/skeinmq/skein/internal/core/topology"
)

// IsDiskError reports whether err comes from the operating system, so that another copy may not have it.
func IsDiskError(err error) bool {
	_, ok := errors.AsType[syscall.Errno](err)
	return ok
}

// ReadFailure returns the error of a read that failed and still fails, or nil. It does not wait for
// the disk.
func (s *Store) ReadFailure() error {
	failed := s.events.unreadable.list()
	if len(failed) == 0 {
		return nil
	}
	first := slices.MinFunc(failed, func(a, b failedRead) int { return topology.CompareLogs(a.log, b.log) })
	return first.err
}

// retryFailedReads forgets the failed reads that succeed now, or whose records are gone. A failure
// thus lasts as long as its cause, whether or not a client keeps reading.
func (s *Store) retryFailedReads() {
	for _, failed := range s.events.unreadable.list() {
		_, _, err := s.ReadTo(failed.log, failed.at, maxOffset, 1, nil)
		if !IsDiskError(err) {
			s.events.unreadable.forget(failed)
		}
	}
}

type failedRead struct {
	log topology.LogID
	at  topology.Offset
	err error
}

// failedReads holds the latest failed read of each log. It is safe for concurrent use.
type failedReads struct {
	mu    sync.Mutex
	byLog map[topology.LogID]failedRead
}

// observe records err if it is a disk error.
func (f *failedReads) observe(log topology.LogID, at topology.Offset, err error) {
	if !IsDiskError(err) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byLog == nil {
		f.byLog = map[topology.LogID]failedRead{}
	}
	f.byLog[log] = failedRead{log, at, err}
}

func (f *failedReads) forget(read failedRead) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byLog[read.log].at == read.at {
		delete(f.byLog, read.log)
	}
}

func (f *failedReads) list() []failedRead {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Collect(maps.Values(f.byLog))
}
