package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"
)

// Positions in the header of a stored batch, its bounds and attributes: docs/internals/formats.md, "Chunk".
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
	batchHeader       = 61

	beforeLength = 12 // bytes that the length does not count
	batchMagic   = 2

	maxBatch     = 64 << 20 // bytes of a batch, and of its records when unpacked
	maxCount     = 1 << 20  // records
	minRecord    = 7        // bytes of an encoded record
	minHeader    = 2        // bytes of an encoded header of a record
	maxHeaders   = 1 << 20  // of all records of a batch
	codecMask    = 7
	codecNone    = 0
	codecZstd    = 4
	flagLogTime  = 1 << 3  // all records have the highest timestamp
	flagStamped  = 1 << 13 // of the broker: the highest timestamp is none, but when the broker appended the batch
	flagIdem     = 1 << 14 // of the broker
	hiddenPrefix = "__skein."
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// errCorrupt means bytes that are no stored batch.
var errCorrupt = errors.New("client: corrupt batch")

// decodeBatches calls fn with each record of the whole batches in b, in order, until fn fails; hidden headers of the broker
// are left out. Topic, Partition and Deliveries are the caller's to set. The records and what they hold belong to the
// receiver: they alias buffers of their batch, or b where it is not compressed. Memory is bounded by 64 MiB for each batch,
// whatever it claims. Errors: of fn, or errCorrupt, also where b ends within a batch.
func decodeBatches(b []byte, fn func(*Record) error) error {
	for len(b) > 0 {
		records, size, err := decodeBatch(b)
		if err != nil {
			return err
		}
		for i := range records {
			if err := fn(&records[i]); err != nil {
				return err
			}
		}
		b = b[size:]
	}
	return nil
}

// batchInfo is the header of a batch, as far as readers need it.
type batchInfo struct {
	size       int // of the whole batch
	base       int64
	generation uint32
	attributes uint16
	baseTime   int64
	maxTime    int64
	count      int
}

// parseBatch reads the header at the front of b, checks its bounds and the checksum of the batch.
func parseBatch(b []byte) (batchInfo, error) {
	h, err := parseHead(b)
	if err == nil && crc32.Checksum(b[atAttributes:h.size], castagnoli) != binary.BigEndian.Uint32(b[atCRC:]) {
		err = fmt.Errorf("%w: checksum mismatch", errCorrupt)
	}
	return h, err
}

// parseHead is parseBatch without the checksum.
func parseHead(b []byte) (batchInfo, error) {
	if len(b) < batchHeader {
		return batchInfo{}, fmt.Errorf("%w: truncated header of %d bytes", errCorrupt, len(b))
	}
	length := int32(binary.BigEndian.Uint32(b[atLength:]))
	count := int32(binary.BigEndian.Uint32(b[atCount:]))
	h := batchInfo{
		size:       beforeLength + int(length),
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
	case length < batchHeader-beforeLength || h.size > maxBatch:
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

// decodeBatch reads the batch at the front of b, and tells how long it is.
func decodeBatch(b []byte) ([]Record, int, error) {
	h, err := parseBatch(b)
	if err != nil {
		return nil, 0, err
	}
	raw := b[batchHeader:h.size:h.size]
	switch codec := h.attributes & codecMask; codec {
	case codecNone:
	case codecZstd:
		if raw, err = unpack(raw); err != nil {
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

// recordDecoder reads the records of one batch from what is left of its bytes.
type recordDecoder struct {
	b       []byte
	headers int // of all records so far
	last    []Header
}

// record reads the next record into r and returns its timestamp.
func (d *recordDecoder) record(r *Record, delta, baseTime int64) (ms int64, ok bool) {
	size, ok := varint(&d.b)
	if !ok || size < minRecord-1 || size > int64(len(d.b)) {
		return 0, false
	}
	b := d.b[1:size:size] // without the attributes, which mean nothing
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
		if i < len(d.last) && d.last[i].Name == string(name) { // they mostly repeat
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

// varint takes a zigzag varint from the front of b.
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

// varbytes takes a length and as many bytes from the front of b; nil for length -1.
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

// appendRecord appends a record, the delta-th of its batch.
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
	n := 1
	for u := uint64(v<<1) ^ uint64(v>>63); u >= 0x80; u >>= 7 {
		n++
	}
	return n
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

// batchMeta is what the header of a batch says of its records.
type batchMeta struct {
	count    int
	baseTime int64
	maxTime  int64
}

// batchSize is the size of the batch at the front of b, as its header says.
func batchSize(b []byte) int { return beforeLength + int(binary.BigEndian.Uint32(b[atLength:])) }

// seal writes the header to the first batchHeader bytes of batch, which holds the records after it. It is of no producer and
// has no checksum before it is signed.
func seal(batch []byte, m batchMeta, codec uint16) {
	binary.BigEndian.PutUint64(batch[atBaseOffset:], 0)
	binary.BigEndian.PutUint32(batch[atLength:], uint32(len(batch)-beforeLength))
	binary.BigEndian.PutUint32(batch[atGeneration:], 0)
	batch[atMagic] = batchMagic
	binary.BigEndian.PutUint16(batch[atAttributes:], codec)
	binary.BigEndian.PutUint32(batch[atLastOffsetDelta:], uint32(m.count-1))
	binary.BigEndian.PutUint64(batch[atBaseTimestamp:], uint64(m.baseTime))
	binary.BigEndian.PutUint64(batch[atMaxTimestamp:], uint64(m.maxTime))
	binary.BigEndian.PutUint32(batch[atCount:], uint32(m.count))
}

// sign writes who made a batch and the sequence number of its first record, and the checksum anew.
func sign(batch []byte, producer int64, epoch int16, sequence int32) {
	binary.BigEndian.PutUint64(batch[atProducerID:], uint64(producer))
	binary.BigEndian.PutUint16(batch[atProducerEpoch:], uint16(epoch))
	binary.BigEndian.PutUint32(batch[atBaseSequence:], uint32(sequence))
	binary.BigEndian.PutUint32(batch[atCRC:], crc32.Checksum(batch[atAttributes:], castagnoli))
}

// zstdWindow is how far back the encoder looks. It comes before the level in the options: then blocks have 128 KiB.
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

// pack appends src to dst as a zstd frame that tells its size.
func pack(dst, src []byte) []byte {
	e := encoders.Get().(*zstd.Encoder)
	defer encoders.Put(e)
	return e.EncodeAll(src, dst)
}

// unpack returns the content of a zstd frame, at most maxBatch bytes.
func unpack(src []byte) ([]byte, error) {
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
