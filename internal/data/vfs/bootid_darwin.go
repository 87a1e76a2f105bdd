package vfs

import "syscall"

// BootID implements FS.
func (OS) BootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
