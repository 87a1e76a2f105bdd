package recordbatch

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// decompress appends the records of a stored, compressed batch to dst. Errors: ErrCorrupt.
func decompress(dst []byte, h Header, body []byte) ([]byte, error) {
	id := h.Attributes & codecMask
	codec := codecs[id]
	if codec.decode == nil {
		return dst, fmt.Errorf("%w: codec %d is not supported", ErrCorrupt, id)
	}
	if id == codecZstd {
		if err := checkFrameSize(body); err != nil {
			return dst, err
		}
	}
	size := contentSize(id, body) + decodeSlack
	dst = slices.Grow(dst, size)
	raw, err := codec.decode(dst[len(dst):len(dst):len(dst)+size], body)
	if err != nil {
		return dst, fmt.Errorf("%w: %s: %w", ErrCorrupt, codec.name, err)
	}
	if len(raw) > 0 && &raw[0] != &dst[:cap(dst)][len(dst)] { // the zstd decoder may move to a buffer of its own
		return append(dst, raw...), nil
	}
	return dst[:len(dst)+len(raw)], nil
}

// codecs decompress src into the capacity of the empty slice dst, or fail with io.ErrShortBuffer.
var codecs = [codecMask + 1]struct {
	name   string
	decode func(dst, src []byte) ([]byte, error)
}{
	codecGzip:   {"gzip", decodeGzip},
	codecSnappy: {"snappy", decodeSnappy},
	codecLZ4:    {"lz4", decodeLZ4},
	codecZstd:   {"zstd", decodeZstd},
}

// The stacks bound the decoders' own memory, which is up to two blocks of 8 MiB for lz4.
var (
	gzipReaders = newStack(func() *gzip.Reader { return new(gzip.Reader) })
	lz4Readers  = newStack(func() *lz4.Reader { return lz4.NewReader(nil) })

	// decoders stop at the capacity of the destination instead of growing it.
	decoders = newStack(func() *zstd.Decoder {
		d, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxMemory(MaxUncompressed), zstd.WithDecodeAllCapLimit(true))
		if err != nil {
			panic("recordbatch: invalid zstd decoder options: " + err.Error())
		}
		return d
	})
)

func decodeZstd(dst, src []byte) ([]byte, error) {
	const maxBlock = 128 << 10
	z := decoders.take()
	defer decoders.give(z)
	raw, err := z.DecodeAll(src, dst)
	// zstd reports a block that overruns the buffer as corrupt.
	if errors.Is(err, zstd.ErrDecoderSizeExceeded) || err != nil && len(raw)+maxBlock+decodeSlack > cap(dst) {
		return nil, io.ErrShortBuffer
	}
	return raw, err
}

func decodeGzip(dst, src []byte) ([]byte, error) {
	r := gzipReaders.take()
	defer gzipReaders.give(r)
	in := bytes.NewReader(src)
	defer in.Reset(nil) // the idle reader must not pin src
	if err := r.Reset(in); err != nil {
		return nil, err
	}
	return readInto(dst, r)
}

func decodeLZ4(dst, src []byte) ([]byte, error) {
	r := lz4Readers.take()
	defer lz4Readers.give(r)
	in := bytes.NewReader(src)
	defer in.Reset(nil)
	r.Reset(in)
	return readInto(dst, r)
}

func readInto(dst []byte, r io.Reader) ([]byte, error) {
	for len(dst) < cap(dst) {
		n, err := r.Read(dst[len(dst):cap(dst)])
		dst = dst[:len(dst)+n]
		if err == io.EOF {
			return dst, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, io.ErrShortBuffer
}

func decodeSnappy(dst, src []byte) ([]byte, error) {
	for block := range snappyBlocks(src) {
		n, err := snappy.DecodedLen(block)
		if err != nil {
			return nil, err
		}
		if n > cap(dst)-len(dst) {
			return nil, io.ErrShortBuffer
		}
		// Decode would accept the extensions of S2, which consumers cannot read.
		if _, err := snappy.DecodeStrict(dst[len(dst):len(dst)+n], block); err != nil {
			return nil, err
		}
		dst = dst[:len(dst)+n]
	}
	return dst, nil
}
