package recordbatch

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Export appends to dst a copy of batch that any Kafka client can read: it has no hidden headers,
// and is uncompressed unless it was transcoded from gzip. Offsets, timestamps and producer fields are
// kept. The batch must have passed Check, which returned h, because the copy gets a new checksum.
// Errors: ErrCorrupt.
func Export(dst []byte, h Header, batch []byte) (_ []byte, err error) {
	start := len(dst)
	if !h.Compressed() {
		dst = append(dst, batch...)
	} else if dst, err = decompress(append(dst, batch[:HeaderSize]...), h, batch[HeaderSize:]); err != nil {
		return dst[:start], err
	}
	if h.Idempotent() {
		n, ok := removeHiddenHeaders(dst[start+HeaderSize:])
		if !ok {
			return dst[:start], fmt.Errorf("%w: malformed record", ErrCorrupt)
		}
		dst = dst[:start+HeaderSize+n]
	}
	codec := Uncompressed
	if wasGzip(h, batch) { // the spare capacity of dst is scratch space
		dst, codec = append(dst[:start+HeaderSize], encodeGzip(dst[len(dst):], dst[start+HeaderSize:])...), Gzip
	}
	h = h.WithCodec(codec)
	h.Attributes &^= FlagIdempotent
	h.complete(dst[start:])
	return dst, nil
}

// ExportSize estimates the capacity that Export needs.
func ExportSize(h Header, batch []byte) int {
	size := DecodedSize(h, batch)
	if wasGzip(h, batch) {
		size *= 2
	}
	return len(batch) + size
}

// removeHiddenHeaders rewrites encoded records in place and returns their new length. Records only
// shrink, so the write position never passes the read position.
func removeHiddenHeaders(records []byte) (n int, ok bool) {
	var headers []byte
	out, end := records[:0], int64(len(records))
	for all := (cursor{b: records}); all.pos < len(records); {
		c := cursor{b: all.bytes(end)}
		size := int64(len(c.b))
		c.skip(1)     // attributes
		c.varint()    // timestamp delta
		c.varint()    // offset delta
		c.bytes(size) // key
		c.bytes(size) // value
		fields, kept := c.b[:c.pos], int64(0)
		headers = headers[:0]
		for left := c.varint(); left > 0 && !c.bad; left-- {
			from := c.pos
			if key, _ := c.bytes(size), c.bytes(size); !bytes.HasPrefix(key, hiddenPrefix) {
				headers = append(headers, c.b[from:c.pos]...)
				kept++
			}
		}
		if c.bad {
			return 0, false
		}
		out = binary.AppendVarint(out, int64(len(fields)+varintLen(kept)+len(headers)))
		out = append(binary.AppendVarint(append(out, fields...), kept), headers...)
	}
	return len(out), true
}

// SkipTo returns a batch without records that moves a Kafka consumer's position to next.
func SkipTo(next topology.Offset) []byte {
	batch := make([]byte, HeaderSize)
	Header{
		BaseOffset: next - 1, Version: math.MaxUint32, // leader epoch -1
		BaseTimestamp: -1, MaxTimestamp: -1, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1,
	}.complete(batch)
	return batch
}

// complete writes h to the front of batch, with the length and checksum of batch, and returns that header.
func (h Header) complete(batch []byte) Header {
	h.Length = int32(len(batch) - lengthOverhead)
	h.put(batch)
	h.CRC = crc32c.Checksum(batch[posAttributes:])
	binary.BigEndian.PutUint32(batch[posCRC:], h.CRC)
	return h
}

// BoundsTimestamps reports whether no record's timestamp exceeds h.MaxTimestamp. That is unknown
// if the field holds the append time while the records have timestamps of their own.
func (h Header) BoundsTimestamps() bool {
	return h.Attributes&(FlagStamped|flagLogAppendTime) != FlagStamped
}
