package kafka

import (
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/twmb/franz-go/pkg/kbin"
)

const (
	// A request must deliver progressBytes in every progressTimeout.
	progressBytes   = 128 << 10
	progressTimeout = 10 * time.Second
	// While others wait for memory, a client has uploadTimeout to fill more than largeBodyBytes. It
	// is disconnected up to progressTimeout later, which is still within their memoryWait.
	uploadTimeout = 15 * time.Second
	// A client that is on course to fill its buffer within uploadGrace may go on. Otherwise slow
	// clients that wait for each other would all be disconnected in turn.
	uploadGrace = 45 * time.Second
)

var errSlowUpload = errors.New("the client sends a large request slowly while others wait for its memory")

// frame reads the rest of a request from the socket. After an error, its methods return zeros.
type frame struct {
	c        *conn
	left     int
	flexible bool // the request has compact lengths and tagged fields
	err      error

	due      int         // bytes until the read deadline is renewed
	memory   *fair.Lease // of the buffer that is being filled, or nil
	reserved time.Time   // set if memory is
	leftThen int         // left at that time
	scratch  [4]byte
}

// resume restarts the deadlines after the server has waited. memory may be nil.
func (f *frame) resume(memory *fair.Lease) {
	f.due, f.memory = 0, nil
	if memory != nil && memory.Held() > largeBodyBytes {
		f.memory = memory
		f.reserved = time.Now()
		f.leftThen = f.left
	}
}

// isTooSlow reports whether the client must give its buffer to those who wait for memory.
func (f *frame) isTooSlow() bool {
	if f.memory == nil {
		return false
	}
	elapsed := time.Since(f.reserved)
	filled := float64(f.leftThen-f.left) / float64(f.memory.Held())
	isOnCourse := elapsed < uploadGrace && elapsed.Seconds() <= filled*uploadGrace.Seconds()
	return elapsed > uploadTimeout && !isOnCourse && f.memory.Blocks()
}

// consume calls step until it has taken n bytes from the socket.
func (f *frame) consume(n int, step func(rest int) (int, error)) {
	if n > f.left && f.err == nil {
		f.err = kbin.ErrNotEnoughData
	}
	for n > 0 && f.err == nil {
		if f.due <= 0 && f.c.in.Buffered() < n {
			if f.isTooSlow() {
				f.err = errSlowUpload
				return
			}
			f.c.expect(n, progressTimeout)
			f.due = progressBytes
		}
		var done int
		done, f.err = step(n)
		n, f.left, f.due = n-done, f.left-done, f.due-done
	}
}

func (f *frame) read(p []byte) {
	f.consume(len(p), func(rest int) (int, error) { return f.c.in.Read(p[len(p)-rest:]) })
}

func (f *frame) skip(n int) {
	f.consume(n, func(rest int) (int, error) { return f.c.in.Discard(min(rest, readBufferBytes)) })
}

func (f *frame) fixed(n int) []byte {
	if f.read(f.scratch[:n]); f.err != nil {
		clear(f.scratch[:])
	}
	return f.scratch[:n]
}

func (f *frame) int16() int16 { return int16(binary.BigEndian.Uint16(f.fixed(2))) }
func (f *frame) int32() int32 { return int32(binary.BigEndian.Uint32(f.fixed(4))) }

func (f *frame) uvarint() (n int) {
	for shift := 0; shift < 35; shift += 7 {
		b := f.fixed(1)[0]
		if n |= int(b&0x7f) << shift; b < 0x80 {
			return n
		}
	}
	f.err = kbin.ErrNotEnoughData
	return 0
}

// length reads the length of a string, byte slice or list. Null counts as empty.
func (f *frame) length(width int) (n int) {
	switch {
	case f.flexible:
		n = f.uvarint() - 1
	case width == 2:
		n = int(f.int16())
	default:
		n = int(f.int32())
	}
	switch {
	case f.err != nil:
	case n > f.left:
		f.err = kbin.ErrNotEnoughData
	case width == 2 && n > math.MaxInt16:
		f.err = errLongString
	}
	if f.err != nil {
		return 0
	}
	return max(0, n)
}

func (f *frame) string() string {
	b := make([]byte, f.length(2))
	f.read(b)
	return string(b)
}

func (f *frame) skipTags() {
	if !f.flexible {
		return
	}
	for n := f.uvarint(); n > 0 && f.err == nil; n-- {
		f.uvarint()
		f.skip(f.uvarint())
	}
}
