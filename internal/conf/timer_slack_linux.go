package conf

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	kernelTimerSlack = 50 * time.Microsecond // the default
	brokerTimerSlack = 500 * time.Microsecond
)

// RelaxTimers lets the kernel end this process's sleeps up to brokerTimerSlack late, unless the
// operator has chosen a slack. After each file write the Go runtime's monitor thread polls every
// 20 µs, which otherwise takes about an eighth of a busy broker's CPU. Network and disk events are
// not delayed. Builds with cgo cannot reach all threads and keep the default.
func RelaxTimers() {
	if slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0); time.Duration(slack) == kernelTimerSlack {
		_, _, _ = syscall.AllThreadsSyscall(unix.SYS_PRCTL, unix.PR_SET_TIMERSLACK, uintptr(brokerTimerSlack), 0)
	}
}
