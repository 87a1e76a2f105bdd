package recordbatch

import (
	"errors"
	"fmt"

	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/topology"
)

// boundedDecoders stop at the capacity of the destination instead of growing it.
var boundedDecoders = newStack(func() *zstd.Decoder {
	d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
		zstd.WithDecoderMaxMemory(MaxUncompressed), zstd.WithDecodeAllCapLimit(true))
	if err != nil {
		panic("recordbatch: invalid zstd decoder options: " + err.Error())
	}
	return d
})

const (
	firstGuess  = 256 << 10 // buffer for a frame that does not declare its size
	maxBlock    = 128 << 10 // of zstd
	decodeSlack = 64        // spare capacity that lets zstd copy whole words
)

// unpackWithin is unpack for untrusted input: it reserves its buffer first and never decompresses
// much more than limits.Unpacked. The declared size is only a first guess, since it is optional and
// covers only the first frame.
func (d *Decoder) unpackWithin(h Header, body []byte, limits Limits) ([]byte, error) {
	if h.Attributes&codecMask != codecZstd || limits.Unpacked == 0 {
		return d.unpack(h, body)
	}
	if err := checkFrameSize(body); err != nil {
		return nil, err
	}
	size := firstGuess
	if frame := (zstd.Header{}); frame.Decode(body) == nil && frame.HasFCS {
		size = int(frame.FrameContentSize)
	}
	for ; ; size = max(4*size, firstGuess) {
		size = min(size, limits.Unpacked)
		if limits.Reserve != nil {
			if err := limits.Reserve(size); err != nil {
				return nil, err
			}
		}
		if cap(d.raw) < size+decodeSlack {
			d.raw = make([]byte, 0, size+decodeSlack)
		}
		z := boundedDecoders.take()
		raw, err := z.DecodeAll(body, d.raw[:0])
		boundedDecoders.give(z)
		switch {
		case err == nil:
			return raw, nil
		case !errors.Is(err, zstd.ErrDecoderSizeExceeded) && len(raw)+maxBlock <= size:
			// zstd reports a block that overruns the buffer as corrupt, but this one had space.
			return nil, fmt.Errorf("%w: zstd: %w", ErrCorrupt, err)
		case size == limits.Unpacked:
			return nil, fmt.Errorf("the records exceed %d bytes uncompressed: %w", size, topology.ErrTooLarge)
		}
	}
}
