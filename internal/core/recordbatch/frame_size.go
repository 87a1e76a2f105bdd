package recordbatch

import (
	"encoding/binary"
	"iter"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// This file reads the framing of compressed records without decompressing them.

// contentSize bounds the decompressed size of the records of a stored batch. Import ensures that the
// bound holds; for other input it is a guess, at most MaxUncompressed.
func contentSize(codec int16, body []byte) int {
	size := 0
	switch codec {
	case codecGzip:
		if len(body) >= 4 {
			size = int(binary.LittleEndian.Uint32(body[len(body)-4:]))
		}
	case codecSnappy:
		for block := range snappyBlocks(body) {
			n, _ := s2.DecodedLen(block)
			size += n
		}
	case codecLZ4:
		lz4Blocks(body, func(block []byte, compressed bool) {
			if compressed {
				size += lz4BlockSize(block)
			} else {
				size += len(block)
			}
		})
	case codecZstd:
		for _, n := range zstdFrames(body) {
			size += n
		}
	}
	return min(size, MaxUncompressed)
}

// isPortable reports whether every Kafka client decodes body as the broker did, into size bytes. Go's
// libraries also accept several gzip members and several kinds of lz4 frames.
func isPortable(codec int16, body []byte, size int) bool {
	switch codec {
	case codecGzip:
		return contentSize(codec, body) == size
	case codecLZ4:
		return lz4Blocks(body, func([]byte, bool) {})
	}
	return true
}

// zstdFrames yields the start of each frame and a bound on its decompressed size. Streaming encoders
// do not declare the size, so their blocks are counted.
func zstdFrames(body []byte) iter.Seq2[[]byte, int] {
	const blockHeaderBytes, checksumBytes, maxBlockBytes = 3, 4, 128 << 10
	const runLengthBlock, compressedBlock = 1, 2
	return func(yield func([]byte, int) bool) {
		for len(body) > 0 {
			var h zstd.Header
			rest, err := h.DecodeAndStrip(body)
			if err != nil {
				return
			}
			if h.Skippable {
				body = skipBytes(rest, int(h.SkippableSize))
				continue
			}
			total := 0
			for last := false; !last && len(rest) >= blockHeaderBytes; {
				header := int(rest[0]) | int(rest[1])<<8 | int(rest[2])<<16
				stored, size := header>>3, header>>3
				switch header >> 1 & 3 {
				case runLengthBlock:
					stored = 1
				case compressedBlock:
					size = maxBlockBytes
				}
				last, rest, total = header&1 != 0, skipBytes(rest, blockHeaderBytes+stored), total+size
			}
			if h.HasFCS {
				total = int(min(h.FrameContentSize, uint64(total)))
			}
			if h.HasCheckSum {
				rest = skipBytes(rest, checksumBytes)
			}
			if !yield(body, total) {
				return
			}
			body = rest
		}
	}
}

func skipBytes(b []byte, n int) []byte { return b[min(n, len(b)):] }

// clampWindows lowers the declared window of each zstd frame to MaxUncompressed, in place, and reports
// whether it changed anything. No match reaches further back than the content is long, so the frames
// mean the same. Level 22 declares 128 MiB, which released brokers and Go clients reject.
func clampWindows(body []byte) (changed bool) {
	const singleSegment, maxWindow = 1 << 5, (26 - 10) << 3 // 2^26 bytes
	for frame := range zstdFrames(body) {
		if frame[4]&singleSegment == 0 && frame[5] > maxWindow {
			frame[5], changed = maxWindow, true
		}
	}
	return changed
}

// Java clients frame snappy as xerialMagic, two 4-byte versions, and blocks with a 4-byte length.
// Other clients send one bare block.
const (
	xerialMagic  = "\x82SNAPPY\x00"
	xerialHeader = len(xerialMagic) + 8
)

// snappyBlocks yields the blocks of body. A truncated one is nil, which does not decode.
func snappyBlocks(body []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if len(body) < xerialHeader || string(body[:len(xerialMagic)]) != xerialMagic {
			yield(body)
			return
		}
		for rest := body[xerialHeader:]; len(rest) > 0; {
			if len(rest) < 4 || int64(binary.BigEndian.Uint32(rest)) > int64(len(rest)-4) {
				yield(nil)
				return
			}
			end := 4 + int(binary.BigEndian.Uint32(rest))
			if !yield(rest[4:end]) {
				return
			}
			rest = rest[end:]
		}
	}
}

// lz4Blocks calls fn with the blocks of body, and reports whether body is what Kafka accepts: exactly
// one frame of independent blocks.
func lz4Blocks(body []byte, fn func(block []byte, compressed bool)) bool {
	const (
		frameMagic, frameHeader, uncompressed   = "\x04\x22\x4d\x18", 7, 1 << 31
		version1, independent                   = 1 << 6, 1 << 5
		blockChecksum, hasSize, contentChecksum = 1 << 4, 1 << 3, 1 << 2
	)
	if len(body) < frameHeader || string(body[:4]) != frameMagic ||
		body[4]&^(blockChecksum|hasSize|contentChecksum) != version1|independent {
		return false
	}
	optional := func(flag byte, size int) int { return min(1, int(body[4]&flag)) * size }
	for rest := skipBytes(body, frameHeader+optional(hasSize, 8)); len(rest) >= 4; {
		header := binary.LittleEndian.Uint32(rest)
		size := int(header &^ uncompressed)
		if rest = rest[4:]; size == 0 || size > len(rest) {
			return header == 0 && len(rest) == optional(contentChecksum, 4)
		}
		fn(rest[:size], header&uncompressed == 0)
		rest = skipBytes(rest, size+optional(blockChecksum, 4))
	}
	return false
}

// lz4BlockSize adds up the literals and matches of a block. The frame declares only a limit for
// its blocks, which Go clients leave at 4 MiB.
func lz4BlockSize(block []byte) (size int) {
	const minMatch, offsetBytes = 4, 2
	i := 0
	length := func(n int) int {
		for more := n == 15; more && i < len(block); i++ {
			n, more = n+int(block[i]), block[i] == 255
		}
		return n
	}
	for i < len(block) {
		token := int(block[i])
		i++
		literals := length(token >> 4)
		size, i = size+literals, i+literals+offsetBytes
		if i <= len(block) { // the last sequence has no match
			size += minMatch + length(token&15)
		}
	}
	return size
}
