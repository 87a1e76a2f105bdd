package localdb

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
)

// DirLock is the exclusive lock of a database directory. The operating system releases it when the
// process ends.
type DirLock struct{ file *os.File }

// Lock creates dir if necessary and locks it. If the lock is held, Lock changes nothing and returns
// an ErrLocked that names the holder.
func Lock(dir string) (*DirLock, error) {
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	path := filepath.Join(dir, "LOCK")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o640)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	if err := tryLock(f); err != nil {
		defer f.Close()
		if !errors.Is(err, syscall.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", path, err)
		}
		return nil, fmt.Errorf("%w: %s is locked by %s; stop that process or use another data directory", ErrLocked, dir, lockHolder(path))
	}
	host, _ := os.Hostname()
	// The text is informational. Its fixed width lets it be overwritten on a full disk.
	_, _ = f.WriteAt(fmt.Appendf(nil, "%-80s\n", fmt.Sprintf("process %d on host %s", os.Getpid(), host)), 0)
	return &DirLock{f}, nil
}

// AwaitLock repeats Lock while the lock is held, until timeout has passed or ctx ends.
func AwaitLock(ctx context.Context, dir string, timeout time.Duration) (*DirLock, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		if lock, err := Lock(dir); !errors.Is(err, ErrLocked) || !wait.Sleep(ctx, 100*time.Millisecond) {
			return lock, err
		}
	}
}

// share returns a second handle. The lock is held until both are closed.
func (l *DirLock) share() (*DirLock, error) {
	fd, err := duplicate(l.file)
	if err != nil {
		return nil, fmt.Errorf("duplicate %s: %w", l.file.Name(), err)
	}
	return &DirLock{os.NewFile(uintptr(fd), l.file.Name())}, nil
}

// Close releases the lock.
func (l *DirLock) Close() error { return l.file.Close() }

// lockHolder is what the holder of the lock wrote about itself.
func lockHolder(path string) string {
	text, err := os.ReadFile(path)
	if who := strings.TrimSpace(string(text)); err == nil && who != "" {
		return who
	}
	return "another process"
}
