package recordbatch

import (
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Compaction removes records but never offsets. A sparse batch covers the offsets of its original
// and holds fewer records. An empty batch holds none and may cover several originals.

// MaxSpan is the most offsets that one batch can cover.
const MaxSpan = math.MaxInt32

// Span returns the number of offsets that the batch covers.
func (h Header) Span() int32 { return h.LastOffsetDelta + 1 }

// Sparse reports whether some offset of the batch has no record.
func (h Header) Sparse() bool { return h.Records != h.Span() }

// Covering returns a header for the offsets [from, to) with the version, attributes and times of h.
// It has no producer, because the sequence numbers would be wrong, and therefore no transaction.
func (h Header) Covering(from, to topology.Offset) Header {
	h.BaseOffset, h.LastOffsetDelta = from, int32(to-from-1)
	h.ProducerID, h.ProducerEpoch, h.BaseSequence = -1, -1, -1
	return h.WithoutTransaction()
}

// Rebuild appends a batch with the offsets, version, times and producer of h to dst, and returns
// its header. The records keep their offsets, which must ascend within h; there may be none. It
// keeps the codec of h, except that NativeZstd is dropped where it does not pay. It resets b.
func (b *Builder) Rebuild(dst []byte, h Header, records []Record) ([]byte, Header) {
	size, buffer := 0, b.records[:0]
	for i := range records {
		size += records[i].Bytes() + 2*minRecordSize
	}
	b.Reset(h.BaseTimestamp)
	if size <= keepBytes {
		buffer = b.records // Reset has dropped a large one
	}
	b.records = slices.Grow(buffer, size) // growing by record would leave several times the size as garbage
	for i := range records {
		r := records[i]
		if h.Attributes&flagLogAppendTime != 0 {
			r.Timestamp = h.BaseTimestamp // readers ignore it, and a zero delta cannot grow the batch
		}
		b.appendAt(&r, int64(r.Offset-h.BaseOffset))
	}
	start := len(dst)
	dst, codec := b.pack(append(dst, make([]byte, HeaderSize)...), h.Codec())
	h.Attributes, h.Records = h.Attributes&^codecBits|codec, int32(len(records))
	return dst, h.complete(dst[start:])
}

// Consecutive returns the length of the longest prefix of records whose offsets have no holes.
func Consecutive(records []Record) int {
	for i := 1; i < len(records); i++ {
		if records[i].Offset != records[i-1].Offset+1 {
			return i
		}
	}
	return len(records)
}
