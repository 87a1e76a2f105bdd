//go:build !purego

package crc32c

import "golang.org/x/sys/cpu"

const (
	blockSize = 256       // the four vector registers of fold
	minFold   = 1 << 10   // below this, hash/crc32 is as fast
	maxFold   = 256 << 10 // the runtime cannot preempt assembly, so each call is short
)

var canFold = cpu.X86.HasAVX512F && cpu.X86.HasAVX512VPCLMULQDQ && cpu.X86.HasSSE42

// updateBlocks adds a prefix of b to crc.
func updateBlocks(crc uint32, b []byte) (_ uint32, rest []byte) {
	for canFold && len(b) >= minFold {
		n := min(len(b), maxFold) &^ (blockSize - 1)
		crc, b = ^fold(^crc, b[:n]), b[n:]
	}
	return crc, b
}

// fold adds b, which must be two or more blocks, to a checksum that is not inverted.
//
//go:noescape
func fold(crc uint32, b []byte) uint32
