package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

// The field offsets, limits and attributes of a record batch. See docs/internals/formats.md.
const (
	atBaseOffset      = 0
	atLength          = 8
	atGeneration      = 12
	atMagic           = 16
	atCRC             = 17
	atAttributes      = 21
	atLastOffsetDelta = 23
	atBaseTimestamp   = 27
	atMaxTimestamp    = 35
	atProducerID      = 43
	atProducerEpoch   = 51
	atBaseSequence    = 53
	atCount           = 57
	batchHeaderSize   = 61

	lengthPrefixSize = 12 // leading bytes that the length field does not count
	batchMagic       = 2

	maxBatch     = 64 << 20 // bytes of a batch, and of its decompressed records
	maxCount     = 1 << 20  // records per batch
	minRecord    = 7        // bytes of an encoded record
	minHeader    = 2        // bytes of an encoded record header
	maxHeaders   = 1 << 20  // record headers per batch
	codecMask    = 7
	codecNone    = 0
	codecZstd    = 4
	flagLogTime  = 1 << 3  // every record has the batch's maximum timestamp
	flagStamped  = 1 << 13 // set by the broker: the maximum timestamp is the append time
	flagIdem     = 1 << 14 // set by the broker
	hiddenPrefix = "__skein."
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errCorrupt means that bytes are not a valid record batch.
var errCorrupt = errors.New("client: corrupt batch")

// batchInfo holds the header fields that readers need.
type batchInfo struct {
	size       int // of the whole batch
	base       int64
	generation uint32
	attributes uint16
	baseTime   int64
	maxTime    int64
	count      int
}

// parseBatch parses the header at the front of b, and verifies its limits and the batch's checksum.
func parseBatch(b []byte) (batchInfo, error) {
	h, err := parseHeader(b)
	if err == nil && crc32.Checksum(b[atAttributes:h.size], castagnoli) != binary.BigEndian.Uint32(b[atCRC:]) {
		err = fmt.Errorf("%w: checksum mismatch", errCorrupt)
	}
	return h, err
}

// parseHeader is parseBatch without the checksum.
func parseHeader(b []byte) (batchInfo, error) {
	if len(b) < batchHeaderSize {
		return batchInfo{}, fmt.Errorf("%w: truncated header of %d bytes", errCorrupt, len(b))
	}
	length := int32(binary.BigEndian.Uint32(b[atLength:]))
	count := int32(binary.BigEndian.Uint32(b[atCount:]))
	h := batchInfo{
		size:       lengthPrefixSize + int(length),
		base:       int64(binary.BigEndian.Uint64(b[atBaseOffset:])),
		generation: binary.BigEndian.Uint32(b[atGeneration:]),
		attributes: binary.BigEndian.Uint16(b[atAttributes:]),
		baseTime:   int64(binary.BigEndian.Uint64(b[atBaseTimestamp:])),
		maxTime:    int64(binary.BigEndian.Uint64(b[atMaxTimestamp:])),
		count:      int(count),
	}
	switch {
	case b[atMagic] != batchMagic:
		return h, fmt.Errorf("%w: magic %d is not %d", errCorrupt, b[atMagic], batchMagic)
	case length < batchHeaderSize-lengthPrefixSize || h.size > maxBatch:
		return h, fmt.Errorf("%w: length %d", errCorrupt, length)
	case h.size > len(b):
		return h, fmt.Errorf("%w: truncated to %d of %d bytes", errCorrupt, len(b), h.size)
	case count < 1 || count > maxCount || int32(binary.BigEndian.Uint32(b[atLastOffsetDelta:])) != count-1:
		return h, fmt.Errorf("%w: %d records", errCorrupt, count)
	case h.base < 0 || h.base+int64(count) < 0:
		return h, fmt.Errorf("%w: base offset %d", errCorrupt, h.base)
	case h.attributes&^(codecMask|flagLogTime|flagStamped|flagIdem) != 0:
		return h, fmt.Errorf("%w: unknown attributes %#04x", errCorrupt, h.attributes)
	}
	return h, nil
}

// decodeBatch returns the records and the size of the batch at the front of b. It omits the broker's
// hidden headers and does not set Topic, Partition or Deliveries. The records alias the decompressed
// batch, or b if the batch is not compressed. A batch expands to at most 64 MiB, whatever its header
// claims. An invalid or truncated batch is reported as errCorrupt.
func decodeBatch(b []byte) ([]Record, int, error) {
	h, err := parseBatch(b)
	if err != nil {
		return nil, 0, err
	}
	return decodeRecords(h, b)
}

// decodeRecords is decodeBatch for a batch whose header h has been parsed. It verifies no checksum.
func decodeRecords(h batchInfo, b []byte) (_ []Record, size int, err error) {
	raw := b[batchHeaderSize:h.size:h.size]
	switch codec := h.attributes & codecMask; codec {
	case codecNone:
	case codecZstd:
		if raw, err = decompress(raw); err != nil {
			return nil, 0, err
		}
	default:
		return nil, 0, fmt.Errorf("%w: unknown codec %d", errCorrupt, codec)
	}
	if len(raw)/minRecord < h.count {
		return nil, 0, fmt.Errorf("%w: %d bytes cannot hold %d records", errCorrupt, len(raw), h.count)
	}
	records := make([]Record, h.count)
	d := recordDecoder{b: raw}
	for i := range records {
		r := &records[i]
		r.Offset, r.Generation = h.base+int64(i), h.generation
		ms, ok := d.record(r, int64(i), h.baseTime)
		if !ok {
			return nil, 0, fmt.Errorf("%w: record %d of %d", errCorrupt, i, h.count)
		}
		if h.attributes&flagLogTime != 0 {
			ms = h.maxTime
		}
		r.Timestamp = time.UnixMilli(ms)
	}
	if len(d.b) != 0 {
		return nil, 0, fmt.Errorf("%w: %d bytes after the last record", errCorrupt, len(d.b))
	}
	return records, h.size, nil
}

// recordDecoder decodes the records of one batch. b holds the remaining bytes.
type recordDecoder struct {
	b       []byte
	headers int // total so far
	last    []Header
}

// record reads the next record into r and returns its timestamp.
func (d *recordDecoder) record(r *Record, delta, baseTime int64) (ms int64, ok bool) {
	size, ok := varint(&d.b)
	if !ok || size < minRecord-1 || size > int64(len(d.b)) {
		return 0, false
	}
	b := d.b[1:size:size] // skip the unused attributes byte
	d.b = d.b[size:]
	ms, ok1 := varint(&b)
	at, ok2 := varint(&b)
	if !ok1 || !ok2 || at != delta {
		return 0, false
	}
	r.Key, ok1 = varbytes(&b)
	r.Value, ok2 = varbytes(&b)
	n, ok3 := varint(&b)
	if !ok1 || !ok2 || !ok3 || n < 0 || n > int64(len(b)/minHeader) || n > int64(maxHeaders-d.headers) {
		return 0, false
	}
	d.headers += int(n)
	if n > 0 {
		if r.Headers, ok = d.readHeaders(&b, int(n)); !ok {
			return 0, false
		}
	}
	return baseTime + ms, len(b) == 0
}

func (d *recordDecoder) readHeaders(b *[]byte, n int) ([]Header, bool) {
	headers := make([]Header, 0, n)
	for i := range n {
		name, ok1 := varbytes(b)
		value, ok2 := varbytes(b)
		if !ok1 || !ok2 || name == nil {
			return nil, false
		}
		h := Header{Value: value}
		if i < len(d.last) && d.last[i].Name == string(name) { // names usually repeat; reuse the string
			h.Name = d.last[i].Name
		} else {
			h.Name = string(name)
		}
		if !strings.HasPrefix(h.Name, hiddenPrefix) {
			headers = append(headers, h)
		}
	}
	d.last = headers
	if len(headers) == 0 {
		return nil, true
	}
	return headers, true
}

// varint consumes a zigzag varint from the front of b.
func varint(b *[]byte) (int64, bool) {
	if p := *b; len(p) > 0 && p[0] < 0x80 { // most are one byte
		*b = p[1:]
		return int64(p[0]>>1) ^ -int64(p[0]&1), true
	}
	v, n := binary.Varint(*b)
	if n <= 0 {
		return 0, false
	}
	*b = (*b)[n:]
	return v, true
}

// varbytes consumes a length-prefixed byte string from the front of b. Length -1 yields nil.
func varbytes(b *[]byte) ([]byte, bool) {
	n, ok := varint(b)
	if !ok || n < -1 || n > int64(len(*b)) {
		return nil, false
	}
	if n == -1 {
		return nil, true
	}
	v := (*b)[:n:n]
	*b = (*b)[n:]
	return v, true
}

// appendRecord appends the encoding of r, whose index in its batch is delta.
func appendRecord(p []byte, r *Record, timestampDelta, delta int64) []byte {
	size := 1 + varintLen(timestampDelta) + varintLen(delta) + varbytesLen(r.Key) + varbytesLen(r.Value) + varintLen(int64(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		size += varintLen(int64(len(h.Name))) + len(h.Name) + varbytesLen(h.Value)
	}
	p = binary.AppendVarint(p, int64(size))
	p = append(p, 0)
	p = binary.AppendVarint(p, timestampDelta)
	p = binary.AppendVarint(p, delta)
	p = appendVarbytes(p, r.Key)
	p = appendVarbytes(p, r.Value)
	p = binary.AppendVarint(p, int64(len(r.Headers)))
	for i := range r.Headers {
		h := &r.Headers[i]
		p = binary.AppendVarint(p, int64(len(h.Name)))
		p = append(p, h.Name...)
		p = appendVarbytes(p, h.Value)
	}
	return p
}

func varintLen(v int64) int {
	zigzag := uint64(v<<1) ^ uint64(v>>63)
	return (bits.Len64(zigzag|1) + 6) / 7
}

func varbytesLen(b []byte) int {
	if b == nil {
		return 1
	}
	return varintLen(int64(len(b))) + len(b)
}

func appendVarbytes(p, b []byte) []byte {
	if b == nil {
		return append(p, 1) // -1
	}
	return append(binary.AppendVarint(p, int64(len(b))), b...)
}

// batchMeta holds the header fields that summarize a batch's records.
type batchMeta struct {
	count    int
	baseTime int64 // Unix milliseconds
	maxTime  int64
}

// batchSize returns the size that the header at the front of b declares.
func batchSize(b []byte) int { return lengthPrefixSize + int(binary.BigEndian.Uint32(b[atLength:])) }

// writeHeader fills the first batchHeaderSize bytes of batch, except for the fields that
// writeProducer sets.
func writeHeader(batch []byte, m batchMeta, codec uint16) {
	binary.BigEndian.PutUint64(batch[atBaseOffset:], 0)
	binary.BigEndian.PutUint32(batch[atLength:], uint32(len(batch)-lengthPrefixSize))
	binary.BigEndian.PutUint32(batch[atGeneration:], 0)
	batch[atMagic] = batchMagic
	binary.BigEndian.PutUint16(batch[atAttributes:], codec)
	binary.BigEndian.PutUint32(batch[atLastOffsetDelta:], uint32(m.count-1))
	binary.BigEndian.PutUint64(batch[atBaseTimestamp:], uint64(m.baseTime))
	binary.BigEndian.PutUint64(batch[atMaxTimestamp:], uint64(m.maxTime))
	binary.BigEndian.PutUint32(batch[atCount:], uint32(m.count))
}

// writeProducer sets the producer ID, epoch and base sequence of a batch, and recomputes its
// checksum.
func writeProducer(batch []byte, producer int64, epoch int16, sequence int32) {
	binary.BigEndian.PutUint64(batch[atProducerID:], uint64(producer))
	binary.BigEndian.PutUint16(batch[atProducerEpoch:], uint16(epoch))
	binary.BigEndian.PutUint32(batch[atBaseSequence:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[atCRC:], crc32.Checksum(batch[atAttributes:], castagnoli))
}

// zstdWindow is the encoder's window size. Its option must precede the level, so that blocks have
// 128 KiB.
const zstdWindow = 256 << 10

var (
	encoders = sync.Pool{New: func() any {
		e, err := zstd.NewWriter(nil, zstd.WithWindowSize(zstdWindow), zstd.WithEncoderLevel(zstd.SpeedFastest),
			zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true), zstd.WithEncoderCRC(false))
		if err != nil {
			panic("client: invalid zstd options: " + err.Error())
		}
		return e
	}}
	decoders = sync.Pool{New: func() any {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true), zstd.WithDecoderMaxMemory(maxBatch))
		if err != nil {
			panic("client: invalid zstd options: " + err.Error())
		}
		return d
	}}
)

// compress appends src to dst as a zstd frame that declares its content size.
func compress(dst, src []byte) []byte {
	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	return e.EncodeAll(src, dst)
}

// decompress returns the content of a zstd frame, at most maxBatch bytes.
func decompress(src []byte) ([]byte, error) {
	var h zstd.Header
	if err := h.Decode(src); err != nil {
		return nil, fmt.Errorf("%w: zstd: %w", errCorrupt, err)
	}
	// A block of at most 128 KiB takes at least 4 bytes, so a frame cannot hold more than this.
	if h.HasFCS && h.FrameContentSize > min(maxBatch, (uint64(len(src))/4+1)*(128<<10)) {
		return nil, fmt.Errorf("%w: zstd: %d bytes declare a decompressed size of %d", errCorrupt, len(src), h.FrameContentSize)
	}
	d := decoders.Get().(*zstd.Decoder)
	defer decoders.Put(d)
	out, err := d.DecodeAll(src, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: zstd: %w", errCorrupt, err)
	}
	return out, nil
}
