//go:build !amd64 || purego

package crc32c

func updateBlocks(crc uint32, b []byte) (_ uint32, rest []byte) { return crc, b }
