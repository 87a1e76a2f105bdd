package interbroker

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/base/memory"
)

// A frame of the data port:
//
//	length:4 | crc32c:4 | kind:1 | payload
//
// Integers are big-endian. Length is that of the payload; the checksum covers length, kind and payload, in this order.
const frameHeader = 9

// kindHello is the kind of the first frame in each direction; handlers never see it.
const kindHello = 0

// errFrame means that the bytes on a connection are not a frame: the connection is of no further use.
var errFrame = errors.New("malformed frame")

// putFrameHeader writes the header of a frame, with the checksum of the payload in parts, to h.
func putFrameHeader(h []byte, kind byte, size int, parts [][]byte) {
	_ = h[frameHeader-1]
	binary.BigEndian.PutUint32(h, uint32(size))
	h[4] = kind // for the checksum, which takes both in one go
	crc := crc32c.Update(0, h[:5])
	for _, p := range parts {
		crc = crc32c.Update(crc, p)
	}
	binary.BigEndian.PutUint32(h[4:], crc)
	h[8] = kind
}

// parseHeader is the inverse: the checksum is that of the whole frame, and sum that of the header part.
func (f *frameReader) parseHeader(h []byte) (kind byte, size int, crc, sum uint32) {
	_ = h[frameHeader-1]
	copy(f.head[:4], h)
	f.head[4] = h[8]
	return h[8], int(binary.BigEndian.Uint32(h)), binary.BigEndian.Uint32(h[4:]), crc32c.Update(0, f.head[:])
}

// appendFrame adds a whole frame to dst.
func appendFrame(dst []byte, kind byte, payload []byte) []byte {
	var h [frameHeader]byte
	putFrameHeader(h[:], kind, len(payload), [][]byte{payload})
	return append(append(dst, h[:]...), payload...)
}

// readBuffer is the size of the buffer that each connection reads into. A payload that fits is handed on from there.
const readBuffer = 32 << 10

// frameReader reads frames. Not for concurrent use.
type frameReader struct {
	r    *bufio.Reader
	max  int           // of a payload
	held *memory.Block // the last payload, when it did not fit into r
	skip int           // bytes of r that the last payload takes
	head [5]byte       // what the checksum takes of a header; here, as a local one would be allocated for each frame
}

// newHelloReader reads a hello in little memory: nobody knows yet who speaks. Follow it with grow.
func newHelloReader(r io.Reader) *frameReader {
	return newFrameReaderSize(r, maxDataHello, len(dataMagic)+frameHeader+maxDataHello)
}

// grow has the reader go on with a large buffer, and payloads of up to maxPayload bytes.
func (f *frameReader) grow(maxPayload int) {
	f.free()
	f.r, f.max = bufio.NewReaderSize(f.r, readBuffer), maxPayload
}

func newFrameReaderSize(r io.Reader, maxPayload, buffer int) *frameReader {
	return &frameReader{r: bufio.NewReaderSize(r, buffer), max: maxPayload}
}

// next returns the next frame. The payload is valid until next or free is called. Errors: io.EOF between two frames,
// io.ErrUnexpectedEOF within one, errFrame, or what the connection said.
func (f *frameReader) next() (kind byte, payload []byte, err error) {
	f.free()
	h, err := f.r.Peek(frameHeader)
	if err != nil {
		if len(h) > 0 && errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return 0, nil, err
	}
	kind, size, want, sum := f.parseHeader(h)
	if size > f.max {
		return 0, nil, fmt.Errorf("%w: payload of %d bytes exceeds the limit of %d", errFrame, size, f.max)
	}
	if frameHeader+size <= f.r.Size() {
		f.skip = frameHeader + size
		payload, err = f.r.Peek(f.skip)
		if err == nil {
			payload = payload[frameHeader:]
		}
	} else {
		_, _ = f.r.Discard(frameHeader) // it was peeked
		payload, err = f.large(size)
	}
	if err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		f.skip = 0
		return 0, nil, err
	}
	if crc32c.Update(sum, payload) != want {
		return 0, nil, fmt.Errorf("%w: checksum mismatch in a frame of kind %d and %d bytes", errFrame, kind, size)
	}
	return kind, payload, nil
}

// free gives back what the last payload was in.
func (f *frameReader) free() {
	if f.skip > 0 {
		_, _ = f.r.Discard(f.skip) // it was peeked
		f.skip = 0
	}
	if f.held != nil {
		f.held.Free()
		f.held = nil
	}
}

// large reads a payload that does not fit into the buffer. Its own grows as bytes come in, so that a length alone takes no
// memory. The first size holds a full group commit, which would otherwise be copied.
func (f *frameReader) large(size int) ([]byte, error) {
	f.held = memory.NewBlock(min(size, 6<<20))
	for n := 0; ; {
		b := f.held.Bytes
		m, err := io.ReadFull(f.r, b[n:])
		n += m
		if err != nil || n == size {
			return b[:n], err
		}
		grown := memory.NewBlock(min(size, 4*len(b)))
		copy(grown.Bytes, b)
		f.held.Free()
		f.held = grown
	}
}
