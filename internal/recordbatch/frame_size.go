package recordbatch

import "github.com/klauspost/compress/zstd"

// contentSize estimates the decompressed size of a zstd payload. Streaming encoders do not declare
// it, so their blocks are counted, each of which decodes to at most 128 KiB.
func contentSize(payload []byte) int {
	const blockHeaderBytes, checksumBytes, maxBlockBytes, runLengthBlock = 3, 4, 128 << 10, 1
	var frame zstd.Header
	rest, err := frame.DecodeAndStrip(payload)
	switch {
	case err != nil || frame.Skippable:
		return MaxUncompressed
	case frame.HasFCS:
		return int(min(frame.FrameContentSize, MaxUncompressed))
	}
	total := 0
	for last := false; !last && total < MaxUncompressed && len(rest) >= blockHeaderBytes; total += maxBlockBytes {
		header := int(rest[0]) | int(rest[1])<<8 | int(rest[2])<<16
		size := header >> 3
		if header>>1&3 == runLengthBlock {
			size = 1
		}
		last, rest = header&1 != 0, rest[min(blockHeaderBytes+size, len(rest)):]
	}
	if len(rest) > checksumBytes { // another frame follows
		return MaxUncompressed
	}
	return total
}
