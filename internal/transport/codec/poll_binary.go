package codec

import (
	"encoding/binary"
	"math"
	"runtime"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/recordbatch"
)

// BinaryType is compared by clients as a whole, so it takes no parameters (docs/wire.md, 0.3).
const BinaryType = "application/vnd.polar.consumermessage"

// The PolarStreams encodings of polls.
var (
	PollBinary     = core.Encoding{MediaType: BinaryType, New: func(b *core.Buffer) core.Encoder { return newBinaryEncoder(b, false) }}
	PollBinaryZstd = core.Encoding{MediaType: BinaryType, New: func(b *core.Buffer) core.Encoder { return newBinaryEncoder(b, true) }}
)

// binaryEncoder is the form of docs/wire.md, 5.2.1: a count of items, and for each the place of its records and a zstd
// frame with their timestamps and values. Keys and headers have no place in it. Empty and null values are left out,
// since clients stumble over them: the item ends before and the next one begins after them.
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
				break // the count of items holds no more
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
	b := binary.BigEndian.AppendUint64(f.Bytes, uint64(r.Topic.PartitionToken(r.Partition)))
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

// appendBinaryRecords appends records as the payload of an item has them before compression.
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

// FrameBytes is the size of DATA frames of HTTP/2 that every client takes.
const FrameBytes = 16 << 10

// Finish cuts the answer so that no item has its head, the part with the topic, in two frames: the published Go client
// reads the topic with a single Read, which a frame border would cut short (docs/wire.md, 5.2.1). A server that frames
// each part by itself, in frames of 16 KiB, keeps that.
func (f *binaryEncoder) Finish() (string, [][]byte) {
	binary.BigEndian.PutUint16(f.Bytes, uint16(len(f.Items)))
	return BinaryType, splitAtFrames(f.Bytes, f.Items)
}

// splitAtFrames cuts an answer whose items begin at heads.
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

// binaryHeads finds where the items of an answer begin, as far as it is one.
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

// Frames of zstd (RFC 8878) that hold their content as it is, in raw blocks: any decoder reads them, and they cost
// nothing but a copy. Layout:
//
//	magic:4 | descriptor:1 = 0x80 | window:1 = 128 KiB | content size:4 | blocks
//
// and a block is a header of 3 bytes, last:1 bit | type:2 bits = 0 | size:21 bits, and its content. Integers are little
// endian. There is no dictionary and no checksum.
const (
	rawFrameHead  = 4 + 1 + 1 + 4
	rawBlockHead  = 3
	rawBlockBytes = 128 << 10 // the largest block that the format allows
)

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

// appendRecordsFrame appends the frame that holds records in the form of a binary poll. records is not empty and their
// content is below 4 GiB.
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
	left int // content that is still to come
	free int // in the block that was begun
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

// zstdEncoder compresses with all cores; its state is made when it is first used.
var zstdEncoder = sync.OnceValue(func() *zstd.Encoder {
	e, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(runtime.GOMAXPROCS(0)),
		zstd.WithEncoderCRC(false), zstd.WithWindowSize(rawBlockBytes), zstd.WithLowerEncoderMem(true))
	if err != nil {
		panic("consuming: the options of the zstd encoder are refused: " + err.Error())
	}
	return e
})

// appendCompressedFrame appends a frame that holds content, at the fastest level.
func appendCompressedFrame(b, content []byte) []byte { return zstdEncoder().EncodeAll(content, b) }
