package records

import (
	"context"
	"io"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// interruptGrace is how long the reader of a pipe gets after Ctrl-C to take what was written.
const interruptGrace = time.Second

// awaitPipeReader waits until the reader of out has taken all that was written, if out is a pipe. A write
// shows only that the kernel had room. The error is EPIPE if the reader has left without the data.
//
// Like a write to a full pipe, it waits as long as the reader lives, or until ctx ends.
func awaitPipeReader(ctx context.Context, out io.Writer) error {
	pipe, isFile := out.(*os.File)
	if !isFile {
		return nil
	}
	info, err := pipe.Stat()
	if err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return err
	}

	// No event signals an empty pipe. The poll ends early only when the reader leaves.
	fds := []unix.PollFd{{Fd: int32(pipe.Fd())}}
	var sinceInterrupt time.Duration
	for delay := 20 * time.Microsecond; sinceInterrupt < interruptGrace; delay = min(2*delay, 20*time.Millisecond) {
		unread, err := unix.IoctlGetUint32(int(fds[0].Fd), unix.TIOCINQ)
		if err != nil || unread == 0 {
			return err
		}
		if fds[0].Revents&unix.POLLERR != 0 {
			return unix.EPIPE
		}
		_, err = unix.Ppoll(fds, new(unix.NsecToTimespec(delay.Nanoseconds())), nil)
		if err != nil && err != unix.EINTR {
			return err
		}
		if ctx.Err() != nil {
			sinceInterrupt += delay
		}
	}
	return ctx.Err()
}
