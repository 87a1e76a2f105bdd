package recordbatch

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/skeinmq/skein/internal/topology"
)

// ErrChecksum is the ErrCorrupt of Import that a retransmission may resolve.
var ErrChecksum = fmt.Errorf("%w: the CRC-32C does not match", ErrCorrupt)

// minSizedFrame is the smallest input whose size the zstd encoder records, which DecodedSize needs.
const minSizedFrame = 256

// Imported is a client's batch in a form that every reader supports.
type Imported struct {
	Header      Header
	RecordBytes int64 // sum of Record.Bytes
	// Transcoded, unless nil, replaces the input. It is built in the dst of Import.
	Transcoded []byte
}

// Import is Inspect with Kafka's rules, for exactly one batch. It also accepts timestamp -1 and any
// header name that is not hidden. It corrects the highest timestamp in place, which some clients
// leave unset, and transcodes gzip, snappy and lz4 to zstd or to no compression.
func (d *Decoder) Import(dst, b []byte, limits Limits) (Imported, error) {
	limits.kafka = true
	h, raw, all, err := d.inspect(b, limits)
	if err != nil {
		if h, e := ParseHeader(b); e == nil && h.Size() == len(b) && h.CRC != crc32.Checksum(b[posAttributes:], castagnoli) {
			err = ErrChecksum
		}
		return Imported{}, err
	}
	if h.Size() != len(b) {
		return Imported{}, fmt.Errorf("%w: %d bytes follow the batch", ErrCorrupt, len(b)-h.Size())
	}
	out := Imported{Header: h, RecordBytes: all.size}
	if codec := h.Attributes & codecMask; codec != codecNone && codec != codecZstd {
		dst = append(dst[:0], b[:HeaderSize]...)
		if len(raw) >= minSizedFrame && pays(len(raw), len(b)-HeaderSize) {
			dst, h.Attributes = compress(dst, raw), codecZstd
			if codec == codecGzip {
				dst[posFrameDescriptor] |= frameWasGzip
			}
		} else {
			dst, h.Attributes = append(dst, raw...), codecNone
		}
		b, out.Transcoded = dst, dst
		if len(b) > MaxSize {
			return Imported{}, fmt.Errorf("the batch exceeds %d bytes once transcoded: %w", MaxSize, topology.ErrTooLarge)
		}
	}
	h.Length, h.MaxTimestamp = int32(len(b)-lengthOverhead), all.timestamp
	if h != out.Header {
		h.put(b)
		h.CRC = crc32.Checksum(b[posAttributes:], castagnoli)
		binary.BigEndian.PutUint32(b[posCRC:], h.CRC)
		out.Header = h
	}
	return out, nil
}
