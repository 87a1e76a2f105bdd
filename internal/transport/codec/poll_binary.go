package codec

import (
	"encoding/binary"
	"math"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// BinaryType is compared by clients as a whole, so it takes no parameters (docs/internals/wire.md, 0.3).
const BinaryType = "application/vnd.polar.consumermessage"

// The PolarStreams encodings of polls.
var (
	PollBinary     = core.Encoding{MediaType: BinaryType, New: func(b *core.Buffer) core.Encoder { return newBinaryEncoder(b, false) }}
	PollBinaryZstd = core.Encoding{MediaType: BinaryType, New: func(b *core.Buffer) core.Encoder { return newBinaryEncoder(b, true) }}
)

// binaryEncoder writes the encoding of docs/internals/wire.md, 5.2.1: an item count, then for each item its
// location and a zstd frame of timestamps and values. It cannot represent keys or headers. Empty
// and null values break clients, so they are skipped by starting a new item.
type binaryEncoder struct {
	*core.Buffer
	compress bool
}

func newBinaryEncoder(b *core.Buffer, compress bool) core.Encoder {
	f := &binaryEncoder{Buffer: b, compress: compress}
	f.Bytes = append(f.Bytes, 0, 0) // the count
	return f
}

const (
	binaryItemHead   = 8 + 1 + 4 + 1 // token, range index, version, length of the topic
	binaryItemTail   = 8 + 4         // start offset, length of the payload
	binaryRecordHead = 8 + 4         // timestamp, length
)

func (f *binaryEncoder) Cost(r *recordbatch.Record) int { return binaryRecordHead + len(r.Value) }

func (f *binaryEncoder) Append(r *core.RecordRun) int {
	records := r.Records
	for len(records) > 0 {
		n := 0
		for n < len(records) && len(records[n].Value) > 0 {
			n++
		}
		if n > 0 {
			if len(f.Items) == math.MaxUint16 {
				break // the item count is 16 bits
			}
			f.item(r, records[:n])
		}
		for n < len(records) && len(records[n].Value) == 0 {
			n++
		}
		records = records[n:]
	}
	return len(r.Records) - len(records)
}

// item appends one item with records that all have a value.
func (f *binaryEncoder) item(r *core.RecordRun, records []recordbatch.Record) {
	f.Items = append(f.Items, len(f.Bytes))
	b := binary.BigEndian.AppendUint64(f.Bytes, uint64(r.Topic.PollToken(r.Partition)))
	b = append(b, 0) // range index
	b = binary.BigEndian.AppendUint32(b, uint32(r.Version))
	b = append(b, byte(len(r.Topic.Name)))
	b = append(b, r.Topic.Name...)
	b = binary.BigEndian.AppendUint64(b, uint64(records[0].Offset))
	b = append(b, 0, 0, 0, 0) // length of the payload
	start := len(b)
	if f.compress {
		f.Scratch = appendBinaryRecords(f.Scratch[:0], records)
		b = appendCompressedFrame(b, f.Scratch)
	} else {
		b = appendRecordsFrame(b, records)
	}
	binary.BigEndian.PutUint32(b[start-4:], uint32(len(b)-start))
	f.Bytes = b
}

// appendBinaryRecords appends the uncompressed payload of an item.
func appendBinaryRecords(b []byte, records []recordbatch.Record) []byte {
	for i := range records {
		b = appendRecordHead(b, &records[i])
		b = append(b, records[i].Value...)
	}
	return b
}

func appendRecordHead(b []byte, r *recordbatch.Record) []byte {
	b = binary.BigEndian.AppendUint64(b, uint64(r.Timestamp)*1000) // µs
	return binary.BigEndian.AppendUint32(b, uint32(len(r.Value)))
}

// FrameBytes is the HTTP/2 DATA frame size that every client accepts.
const FrameBytes = 16 << 10

// Finish splits the response so that no item header spans two HTTP/2 frames. The published Go
// client reads the topic with a single Read, which stops at a frame boundary (docs/internals/wire.md, 5.2.1).
// The server must frame each part separately, in frames of FrameBytes.
func (f *binaryEncoder) Finish() (string, [][]byte) {
	binary.BigEndian.PutUint16(f.Bytes, uint16(len(f.Items)))
	return BinaryType, splitAtFrames(f.Bytes, f.Items)
}

// splitAtFrames splits b before each item header that would cross a frame boundary.
func splitAtFrames(b []byte, heads []int) (parts [][]byte) {
	start := 0
	for _, h := range heads {
		end := h + binaryItemHead + int(b[h+binaryItemHead-1]) + binaryItemTail
		if (h-start)/FrameBytes != (end-1-start)/FrameBytes {
			parts = append(parts, b[start:h])
			start = h
		}
	}
	return append(parts, b[start:])
}

// binaryHeads returns the index of each item in b. It stops at malformed data.
func binaryHeads(b []byte) (heads []int) {
	if len(b) < 2 {
		return nil
	}
	at := 2
	for range binary.BigEndian.Uint16(b) {
		tail := at + binaryItemHead
		if len(b) < tail {
			break
		}
		tail += int(b[tail-1]) + binaryItemTail
		if len(b) < tail {
			break
		}
		heads = append(heads, at)
		size := binary.BigEndian.Uint32(b[tail-4:])
		if uint64(size) > uint64(len(b)-tail) {
			break
		}
		at = tail + int(size)
	}
	return heads
}

// An uncompressed zstd frame (RFC 8878) consists of raw blocks. Any decoder reads it, and writing
// it costs only a copy:
//
//	magic:4 | descriptor:1 = 0x80 | window:1 = 128 KiB | content size:4 | blocks
//
// Each block has a 3-byte header (last:1 bit | type:2 bits = 0 | size:21 bits) before its content.
// Integers are little-endian. There is no dictionary or checksum.
const rawBlockBytes = 128 << 10 // the largest block that the format allows

func appendRawFrameHead(b []byte, content int) []byte {
	b = append(b, 0x28, 0xb5, 0x2f, 0xfd, 0x80, (17-10)<<3)
	return binary.LittleEndian.AppendUint32(b, uint32(content))
}

func appendRawBlockHead(b []byte, size int, last bool) []byte {
	h := uint32(size) << 3
	if last {
		h |= 1
	}
	return append(b, byte(h), byte(h>>8), byte(h>>16))
}

// appendRecordsFrame appends records as an uncompressed zstd frame. There must be at least one, and
// they must total less than 4 GiB.
func appendRecordsFrame(b []byte, records []recordbatch.Record) []byte {
	content := 0
	for i := range records {
		content += binaryRecordHead + len(records[i].Value)
	}
	b = appendRawFrameHead(b, content)
	if content <= rawBlockBytes {
		return appendBinaryRecords(appendRawBlockHead(b, content, true), records)
	}
	w := rawBlocks{b: b, left: content}
	var head [binaryRecordHead]byte
	for i := range records {
		w.write(appendRecordHead(head[:0], &records[i]))
		w.write(records[i].Value)
	}
	return w.b
}

// rawBlocks writes content in raw blocks.
type rawBlocks struct {
	b    []byte
	left int // bytes remaining in the frame
	free int // bytes remaining in the current block
}

func (w *rawBlocks) write(p []byte) {
	for len(p) > 0 {
		if w.free == 0 {
			w.free = min(w.left, rawBlockBytes)
			w.b = appendRawBlockHead(w.b, w.free, w.free == w.left)
		}
		n := min(len(p), w.free)
		w.b = append(w.b, p[:n]...)
		p = p[n:]
		w.free -= n
		w.left -= n
	}
}

// zstdEncoder is created on first use and allows one concurrent call per processor.
var zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(runtime.GOMAXPROCS(0)),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(rawBlockBytes), zstd.WithLowerEncoderMem(true))
	if err != nil {
		panic("codec: invalid zstd encoder options: " + err.Error())
	}
	return e
})

// appendCompressedFrame appends a frame that holds content, at the fastest level.
func appendCompressedFrame(b, content []byte) []byte { return zstdEncoder().EncodeAll(content, b) }
