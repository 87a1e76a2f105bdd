// Package crc32c computes the CRC-32C (Castagnoli) checksum of record batches, frames and journal
// records. A produced byte is checksummed eight times or more on its way to three disks, and again
// when it is read. The results are those of hash/crc32, which this package calls unless the
// processor has AVX-512 carry-less multiplication.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the checksum of b.
func Checksum(b []byte) uint32 { return Update(0, b) }

// Update returns the result of adding b to the checksum crc.
func Update(crc uint32, b []byte) uint32 {
	crc, rest := updateBlocks(crc, b)
	return crc32.Update(crc, table, rest)
}
