package dispatch

import "runtime"

// growStack gives a new goroutine a stack of 16 KiB, while it has few frames to move. A call for leases
// would otherwise double its stack several times, and each time deeper in the call.
//
//go:noinline
func growStack() {
	var frame [10 << 10]byte
	runtime.KeepAlive(&frame)
}
