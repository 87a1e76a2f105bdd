package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxVector is the most buffers one system call takes (IOV_MAX).
const maxVector = 1024

// openRegular is os.OpenFile without the five system calls that try to add the file to the poller.
func openRegular(name string, flag int, perm os.FileMode) (*os.File, error) {
	if flag&Direct != 0 {
		flag = flag&^Direct | unix.O_DIRECT
	}
	for {
		fd, err := unix.Open(name, flag|unix.O_CLOEXEC, uint32(perm))
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if err != unix.EINTR {
			return nil, &os.PathError{Op: "open", Path: name, Err: err}
		}
	}
}

// BootID implements FS.
func (OS) BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// SyncAll implements FS.
func (OS) SyncAll(name string) error {
	d, err := os.Open(name)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := unix.Syncfs(int(d.Fd())); err != nil {
		return fmt.Errorf("syncfs %s: %w", name, err)
	}
	return nil
}

// CanSyncAll implements FS.
func (OS) CanSyncAll() bool {
	var name unix.Utsname
	return unix.Uname(&name) == nil && syncfsReportsErrors(unix.ByteSliceToString(name.Release[:]))
}

// syncfsReportsErrors reports whether a kernel release is at least 5.8. On older kernels syncfs
// succeeds even if writeback failed.
func syncfsReportsErrors(release string) bool {
	var major, minor int
	_, err := fmt.Sscanf(release, "%d.%d", &major, &minor)
	return err == nil && (major > 5 || major == 5 && minor >= 8)
}

func (o *OSFile) Sync() error { return o.retry("fdatasync", unix.Fdatasync) }

// retry repeats a system call while signals interrupt it, as they do on tmpfs.
func (o *OSFile) retry(op string, call func(fd int) error) error {
	for {
		if err := call(int(o.f.Fd())); err == nil {
			return nil
		} else if err != unix.EINTR {
			return fmt.Errorf("%s %s: %w", op, o.f.Name(), err)
		}
	}
}

func (o *OSFile) WriteV(bufs [][]byte, off int64) error {
	if len(bufs) == 1 {
		_, err := o.f.WriteAt(bufs[0], off)
		return err
	}
	for len(bufs) > 0 {
		n, err := unix.Pwritev(int(o.f.Fd()), bufs[:min(len(bufs), maxVector)], off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return fmt.Errorf("pwritev %s: %w", o.f.Name(), err)
		}
		if n == 0 {
			return fmt.Errorf("pwritev %s: %w", o.f.Name(), io.ErrShortWrite)
		}
		off += int64(n)
		bufs = advance(bufs, n)
	}
	return nil
}

// advance drops the first n bytes of bufs.
func advance(bufs [][]byte, n int) [][]byte {
	for len(bufs) > 0 && n >= len(bufs[0]) {
		n -= len(bufs[0])
		bufs = bufs[1:]
	}
	if n > 0 {
		bufs[0] = bufs[0][n:]
	}
	return bufs
}

func (o *OSFile) Allocate(size int64) error {
	err := o.retry("fallocate", func(fd int) error { return Fallocate(fd, size) })
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return o.fill(size)
	}
	return err
}

func (o *OSFile) DiscardPrefix(n int64) error {
	const mode = unix.FALLOC_FL_PUNCH_HOLE | unix.FALLOC_FL_KEEP_SIZE
	return o.retry("punch hole in", func(fd int) error { return unix.Fallocate(fd, mode, 0, n) })
}

func (o *OSFile) StartWriteback(off, n int64) {
	_ = unix.SyncFileRange(int(o.f.Fd()), off, n, unix.SYNC_FILE_RANGE_WRITE)
}

func (o *OSFile) DontNeed(off, n int64) {
	_ = unix.Fadvise(int(o.f.Fd()), off, n, unix.FADV_DONTNEED)
}

// CanSendFile reports whether OSFile.SendFile is implemented.
const CanSendFile = true

// SendFile makes one attempt to write n bytes at pos to a non-blocking socket.
func (o *OSFile) SendFile(socket uintptr, pos int64, n int) (int, error) {
	for {
		if sent, err := syscall.Sendfile(int(socket), int(o.f.Fd()), &pos, n); err != syscall.EINTR {
			return sent, err
		}
	}
}
