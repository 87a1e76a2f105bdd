package data

import "syscall"

const canSendFile = true

// sendFile makes one attempt to write n bytes at pos to a non-blocking socket.
func (o *osFile) sendFile(socket uintptr, pos int64, n int) (int, error) {
	for {
		if sent, err := syscall.Sendfile(int(socket), int(o.f.Fd()), &pos, n); err != syscall.EINTR {
			return sent, err
		}
	}
}
