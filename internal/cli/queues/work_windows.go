package queues

import (
	"os"
	"syscall"
)

// ownGroup keeps the console's Ctrl-C from a command.
var ownGroup = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}

// signalGroup ends only the command itself, because Windows has no signals for groups.
func signalGroup(leader *os.Process, _ syscall.Signal) error { return leader.Kill() }
