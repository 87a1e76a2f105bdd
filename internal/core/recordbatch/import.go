package recordbatch

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Errors of Import, besides those of Inspect.
var (
	// ErrChecksum is the ErrCorrupt that a retransmission may resolve.
	ErrChecksum     = fmt.Errorf("%w: the CRC-32C does not match", ErrCorrupt)
	ErrUnknownCodec = errors.New("the compression codec is unknown")
)

// Imported is a client's batch, ready to be stored.
type Imported struct {
	Header      Header
	RecordBytes int64 // sum of Record.Bytes
	// Transcoded, unless nil, replaces the input. It is built in the dst of Import.
	Transcoded []byte
}

// Import is Inspect with Kafka's rules, for exactly one batch in any codec. It also accepts any header
// name that is not hidden, and reports invalid records as RecordErrors. It corrects the header in
// place: some clients leave the highest timestamp unset, and Kafka ignores most attributes.
//
// The records stay as they are if to is AnyCodec or their own codec, unless consumers could misread
// them. to must not be NativeZstd.
func (d *Decoder) Import(dst, b []byte, limits Limits, to Codec) (Imported, error) {
	limits.kafka = true
	sent, err := checkImport(b, &limits)
	if err != nil {
		return Imported{}, err
	}
	h, body := sent, b[HeaderSize:]
	h.Attributes &= codecMask | flagTransactional
	id, from := h.Attributes&codecMask, min(h.Codec(), Zstd)
	clamped := id == codecZstd && clampWindows(body)
	limits.rewrites = to != AnyCodec && codecAttributes[to]&codecMask != id
	raw, err := d.unpackWithin(h, body, limits)
	if err != nil {
		return Imported{}, err
	}
	all, err := inspectRecords(&h, raw, &limits)
	if err != nil {
		return Imported{}, err
	}
	if to == AnyCodec {
		to = from
	}
	h.MaxTimestamp = all.timestamp
	h = h.WithCodec(to)
	if h.Attributes&codecMask == id && !all.misnumbered && isPortable(id, body, len(raw)) {
		if h != sent || clamped {
			h = h.complete(b)
		}
		return Imported{Header: h, RecordBytes: all.size}, nil
	}

	if !limits.rewrites { // start again, because waiting for more memory must not hold any
		limits.rewrites = true
		if raw, err = d.unpackWithin(sent, body, limits); err != nil {
			return Imported{}, err
		}
	}
	if all.misnumbered {
		raw = renumber(raw, int(h.Records))
	}
	dst, h = appendBatch(dst[:0], h, to, raw)
	if over(int64(len(dst)), limits.Batch) || max(len(dst), HeaderSize+len(raw)) > MaxSize {
		return Imported{}, fmt.Errorf("the batch has %d bytes in the topic's codec, which exceeds max.message.bytes: %w", len(dst), topology.ErrTooLarge)
	}
	return Imported{Header: h, RecordBytes: all.size, Transcoded: dst}, nil
}

// checkImport validates the size, header and checksum of b.
func checkImport(b []byte, limits *Limits) (Header, error) {
	if over(int64(len(b)), limits.Batch) {
		return Header{}, fmt.Errorf("the batch has %d bytes, and the limit is %d (max.message.bytes, and at most 63 MiB): %w", len(b), limits.Batch, topology.ErrTooLarge)
	}
	h, err := ParseHeader(b)
	switch {
	case err != nil:
	case len(b) < h.Size():
		err = ErrShort
	case len(b) > h.Size():
		err = fmt.Errorf("%w: %d bytes follow the batch", ErrCorrupt, len(b)-h.Size())
	case h.CRC != crc32c.Checksum(b[posAttributes:]):
		err = ErrChecksum
	case h.BaseOffset != 0:
		err = fmt.Errorf("%w: the base offset is %d, and must be 0", ErrNotAllowed, h.BaseOffset)
	case h.Sparse():
		err = errSpan
	case h.Control():
		err = fmt.Errorf("%w: only brokers write control batches", ErrNotAllowed)
	case h.Transactional() && !limits.Transactional:
		err = fmt.Errorf("%w: a transactional batch requires a transactional id", ErrNotAllowed)
	case h.Attributes&codecMask > codecZstd:
		err = ErrUnknownCodec
	}
	return h, err
}

// renumber returns a copy of n valid records with the offset deltas 0 to n-1.
func renumber(records []byte, n int) []byte {
	out := make([]byte, 0, len(records)+3*n)
	all := cursor{b: records}
	for i := range int64(n) {
		c := cursor{b: all.bytes(int64(len(records)))}
		c.skip(1)  // attributes
		c.varint() // timestamp delta
		before := c.b[:c.pos]
		c.varint() // offset delta
		after := c.b[c.pos:]
		out = binary.AppendVarint(out, int64(len(before)+varintLen(i)+len(after)))
		out = append(binary.AppendVarint(append(out, before...), i), after...)
	}
	return out
}
