package recordbatch

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codecs that clients may send but that are never stored, because released readers lack them.
const (
	codecGzip   = 1
	codecSnappy = 2
	codecLZ4    = 3
)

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

	// boundedDecoders stop at the capacity of the destination instead of growing it.
	boundedDecoders = newStack(func() *zstd.Decoder {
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
	z := boundedDecoders.take()
	defer boundedDecoders.give(z)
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
	if err := r.Reset(bytes.NewReader(src)); err != nil {
		return nil, err
	}
	return readInto(dst, r)
}

func decodeLZ4(dst, src []byte) ([]byte, error) {
	r := lz4Readers.take()
	defer lz4Readers.give(r)
	r.Reset(bytes.NewReader(src))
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

// Java clients frame snappy as xerialMagic, two 4-byte versions, and blocks with a 4-byte length.
// Other clients send one bare block.
const (
	xerialMagic  = "\x82SNAPPY\x00"
	xerialHeader = len(xerialMagic) + 8
)

func decodeSnappy(dst, src []byte) (_ []byte, err error) {
	if len(src) < xerialHeader || string(src[:len(xerialMagic)]) != xerialMagic {
		return appendSnappyBlock(dst, src)
	}
	for src = src[xerialHeader:]; len(src) > 0 && err == nil; {
		if len(src) < 4 || int64(binary.BigEndian.Uint32(src)) > int64(len(src)-4) {
			return nil, io.ErrUnexpectedEOF
		}
		end := 4 + int(binary.BigEndian.Uint32(src))
		dst, err = appendSnappyBlock(dst, src[4:end])
		src = src[end:]
	}
	return dst, err
}

func appendSnappyBlock(dst, block []byte) ([]byte, error) {
	n, err := s2.DecodedLen(block)
	if err != nil {
		return nil, err
	}
	if n > cap(dst)-len(dst) {
		return nil, io.ErrShortBuffer
	}
	_, err = s2.Decode(dst[len(dst):len(dst)+n], block)
	return dst[:len(dst)+n], err
}
