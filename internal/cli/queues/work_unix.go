//go:build unix

package queues

import (
	"errors"
	"os"
	"syscall"
)

// ownGroup keeps the terminal's Ctrl-C from a command, and lets signalGroup reach its children.
var ownGroup = &syscall.SysProcAttr{Setpgid: true}

func signalGroup(leader *os.Process, signal syscall.Signal) error {
	err := syscall.Kill(-leader.Pid, signal)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}
