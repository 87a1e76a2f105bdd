package storetest

import (
	"os/exec"
	"syscall"
)

// dieWithParent stops the process even if the test binary is killed.
func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
