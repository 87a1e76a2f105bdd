package interbroker

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// tryWriter writes to a socket what it takes without a wait. Not for concurrent use.
type tryWriter struct {
	rc  syscall.RawConn
	run func(fd uintptr) bool // once, as a method value is allocated each time that it is made

	iov   []unix.Iovec
	n     int
	errno syscall.Errno
}

// newTryWriter is nil for connections that are no sockets.
func newTryWriter(nc net.Conn) *tryWriter {
	sc, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	rc, err := sc.SyscallConn()
	if err != nil {
		return nil
	}
	w := &tryWriter{rc: rc}
	w.run = w.writev
	return w
}

// write writes from the front of bufs, and takes off what it has written: the rest waits for space.
func (w *tryWriter) write(bufs *net.Buffers) error {
	for len(*bufs) > 0 {
		w.iov = w.iov[:0]
		for _, b := range (*bufs)[:min(len(*bufs), maxParts)] {
			if len(b) == 0 {
				continue
			}
			v := unix.Iovec{Base: &b[0]}
			v.SetLen(len(b))
			w.iov = append(w.iov, v)
		}
		w.n, w.errno = 0, 0
		if len(w.iov) > 0 {
			err := w.rc.Write(w.run)
			clear(w.iov)
			switch {
			case err != nil:
				return err
			case w.errno == unix.EAGAIN:
				return nil
			case w.errno != 0:
				return fmt.Errorf("write: %w", os.NewSyscallError("writev", w.errno))
			}
		}
		consume(bufs, w.n)
	}
	return nil
}

// writev makes one non-blocking attempt. It always returns true, so that RawConn does not wait.
func (w *tryWriter) writev(fd uintptr) bool {
	for {
		n, _, errno := syscall.RawSyscall(unix.SYS_WRITEV, fd, uintptr(unsafe.Pointer(&w.iov[0])), uintptr(len(w.iov)))
		if errno == unix.EINTR {
			continue
		}
		if errno == 0 {
			w.n = int(n)
		}
		w.errno = errno
		return true
	}
}
