package recordbatch

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	firstGuess  = 256 << 10  // least buffer for input that does not declare its size
	usualBatch  = 1536 << 10 // holds the 1 MB that Kafka clients put into a batch, and is small enough to reuse
	decodeSlack = 64         // spare capacity that lets zstd copy whole words

	maxDeflateRatio = 1032 // snappy expands less
)

// unpackWithin is unpack for untrusted input: it reserves its buffer first and never decompresses
// much more than limits.Unpacked. The declared size is only a first guess, since it is optional and
// covers only the first frame.
func (d *Decoder) unpackWithin(h Header, body []byte, limits Limits) ([]byte, error) {
	id := h.Attributes & codecMask
	codec := codecs[id]
	switch {
	case id == codecNone && limits.rewrites:
		return body, limits.reserve(len(body))
	case id == codecNone:
		return body, nil
	case id != codecZstd && !limits.kafka:
		return nil, fmt.Errorf("%w: codec %d is not supported", ErrCorrupt, id)
	}
	size, limit := max(firstGuess, 2*len(body), min(16*len(body), usualBatch)), cmp.Or(limits.Unpacked, MaxUncompressed)
	switch id {
	case codecGzip, codecSnappy:
		size = min(contentSize(id, body), maxDeflateRatio*len(body))
	case codecZstd:
		if frame := (zstd.Header{}); frame.Decode(body) == nil && frame.HasFCS {
			if size = contentSize(id, body); size >= limit && frame.FrameContentSize > uint64(limit) {
				return nil, limits.errUnpacked()
			}
		}
		if err := checkFrameSize(body); err != nil {
			return nil, err
		}
	}
	for {
		if cap(d.raw) > 2*keepBytes {
			d.raw = nil // Reserve may give up the reservation while it waits
		}
		size = min(size, limit)
		if err := limits.reserve(size); err != nil {
			return nil, err
		}
		if cap(d.raw) < size+decodeSlack {
			d.raw = make([]byte, 0, size+decodeSlack)
		}
		raw, err := codec.decode(d.raw[:0], body)
		switch {
		case err == nil:
			return raw, nil
		case !errors.Is(err, io.ErrShortBuffer):
			return nil, fmt.Errorf("%w: %s: %w", ErrCorrupt, codec.name, err)
		case size == limit:
			return nil, limits.errUnpacked()
		}
		if size = max(4*size, firstGuess); size > limit/2 {
			size = limit
		}
	}
}

func (l *Limits) errUnpacked() error {
	return fmt.Errorf("the records exceed %d bytes uncompressed, the limit for a batch (%s): %w",
		cmp.Or(l.Unpacked, MaxUncompressed), cmp.Or(l.UnpackedSource, "fixed"), topology.ErrTooLarge)
}
