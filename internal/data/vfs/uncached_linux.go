package vfs

import "syscall"

const uncachedFlag = syscall.O_DIRECT
