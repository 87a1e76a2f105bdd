package vfs

import "unsafe"

// Direct is a flag of FS.Open for a file whose writes bypass the page cache (O_DIRECT). They still
// need a Sync. Each buffer must come from AlignedBuffer, and its length and the offset must be
// multiples of BlockSize.
//
// Without direct I/O, Open fails with EINVAL or errors.ErrUnsupported. If the file system needs larger
// blocks, the writes fail with EINVAL.
const Direct = 1 << 30

// BlockSize is the unit of direct I/O. It is a multiple of the sector size of common disks.
const BlockSize = 4 << 10

// AlignedBuffer returns n zero bytes at an address that is a multiple of BlockSize.
func AlignedBuffer(n int) []byte {
	b := make([]byte, n+BlockSize)
	skip := -uintptr(unsafe.Pointer(unsafe.SliceData(b))) % BlockSize
	return b[skip:][:n:n]
}
