package fetch

import (
	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/recordbatch"
)

// sizeSlack returns how much can be subtracted from recordbatch's memory estimates. They assume
// MaxUncompressed for a zstd frame without a content size, as streaming encoders write it, but each
// block of a frame decodes to at most 128 KiB.
func sizeSlack(h recordbatch.Header, batch []byte) int {
	const blockHeaderBytes, checksumBytes, maxBlockBytes, runLengthBlock = 3, 4, 128 << 10, 1
	if !h.Compressed() {
		return 0
	}
	var frame zstd.Header
	rest, err := frame.DecodeAndStrip(batch[recordbatch.HeaderSize:])
	if err != nil || frame.HasFCS || frame.Skippable {
		return 0
	}
	slack := recordbatch.MaxUncompressed
	for last := false; !last && slack > 0 && len(rest) >= blockHeaderBytes; slack -= maxBlockBytes {
		header := int(rest[0]) | int(rest[1])<<8 | int(rest[2])<<16
		size := header >> 3
		if header>>1&3 == runLengthBlock {
			size = 1
		}
		last, rest = header&1 != 0, rest[min(blockHeaderBytes+size, len(rest)):]
	}
	if len(rest) > checksumBytes { // another frame follows
		return 0
	}
	return slack
}
