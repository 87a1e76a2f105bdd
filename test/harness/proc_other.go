//go:build !linux

package harness

import "syscall"

// dieWithParent is nil: the parent-death signal is specific to Linux.
var dieWithParent *syscall.SysProcAttr
