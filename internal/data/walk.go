package data

import (
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// errDamaged means that the bytes at a place of a segment are not the chunk that must be there.
var errDamaged = errors.New("damaged record batch")

// walk reads the chunks of one segment one after the other. The segment holds [.., size) bytes and the offsets up to
// until, none beyond; what does not fit is errDamaged.
type walk struct {
	file      io.ReaderAt
	size      int64
	until     topology.Offset
	stretches stretches
	loose     bool             // the versions are not known: any from version on will do
	version   topology.Version // loose only

	pos  int64           // where the next chunk begins
	next topology.Offset // and its first offset
	buf  []byte          // bytes of the file from at
	at   int64
	step int // bytes to read at a time
}

// windowed says whether the n bytes at pos are in buf.
func (w *walk) windowed(pos int64, n int) bool {
	return pos >= w.at && pos+int64(n) <= w.at+int64(len(w.buf))
}

// fill replaces buf with the n bytes at pos, and more up to step. It reads fewer at the segment's end.
func (w *walk) fill(pos int64, n int) error { return w.extend(w.reset(pos, max(n, w.step))) }

// reset empties buf for n bytes at pos, and returns how many of them the segment has.
func (w *walk) reset(pos int64, n int) int {
	n = int(min(int64(n), w.size-pos))
	if cap(w.buf) < n {
		w.buf = make([]byte, n)
	}
	w.buf, w.at = w.buf[:0], pos
	return n
}

// extend reads until buf has n bytes or the file ends.
func (w *walk) extend(n int) error {
	have := len(w.buf)
	pos := w.at + int64(have)
	got, err := w.file.ReadAt(w.buf[have:n], pos)
	w.buf = w.buf[:have+got]
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %d bytes at %d: %w", n-have, pos, err)
	}
	return nil
}

// largeBatch is the size from which a batch is worth a system call of its own.
const largeBatch = 32 << 10

// fillBatches prepares a large step. It reads large batches one by one, each with the next header,
// so as not to read the front of one that exceeds the step. peek verifies them.
func (w *walk) fillBatches() error {
	if w.step < 2*largeBatch || w.size-w.pos <= int64(w.step) {
		return nil
	}
	w.reset(w.pos, w.step)
	for next := 0; next <= w.step; {
		if err := w.extend(min(next+recordbatch.HeaderSize, w.step)); err != nil {
			return err
		}
		h, err := recordbatch.ParseHeader(w.bytes(w.at + int64(next)))
		if err != nil || h.Size() < largeBatch {
			return w.extend(w.step)
		}
		next += h.Size()
	}
	return nil
}

// bytes is what buf holds from pos on.
func (w *walk) bytes(pos int64) []byte {
	if pos < w.at || pos > w.at+int64(len(w.buf)) {
		return nil
	}
	return w.buf[pos-w.at:]
}

// peek verifies the chunk at pos without moving on. With refill it may replace what buf holds; without it answers
// recordbatch.ErrShort when the chunk is not whole in buf. io.EOF at the end of the segment, errDamaged, or the error of
// the disk. The bytes alias buf.
func (w *walk) peek(refill bool) (recordbatch.Header, []byte, error) {
	return w.check(w.pos, w.next, refill, false)
}

// header reads the header at pos, without holding it against anything.
func (w *walk) header(pos int64) (recordbatch.Header, error) {
	if !w.windowed(pos, recordbatch.HeaderSize) {
		if err := w.fill(pos, recordbatch.HeaderSize); err != nil {
			return recordbatch.Header{}, err
		}
	}
	return recordbatch.ParseHeader(w.bytes(pos))
}

// skip moves behind the chunk that peek returned.
func (w *walk) skip(h recordbatch.Header) {
	w.pos += int64(h.Size())
	w.next = h.Next()
}

// check verifies the chunk at pos. It must begin at offset next, or with later at any offset from next on.
func (w *walk) check(pos int64, next topology.Offset, refill, later bool) (recordbatch.Header, []byte, error) {
	if pos >= w.size {
		return recordbatch.Header{}, nil, io.EOF
	}
	if !w.windowed(pos, recordbatch.HeaderSize) {
		if !refill {
			return recordbatch.Header{}, nil, recordbatch.ErrShort
		}
		if err := w.fill(pos, recordbatch.HeaderSize); err != nil {
			return recordbatch.Header{}, nil, err
		}
	}
	h, err := recordbatch.ParseHeader(w.bytes(pos))
	if err != nil || !w.fits(h, pos, next, later) {
		return h, nil, errDamaged
	}
	if !w.windowed(pos, h.Size()) {
		if !refill {
			return h, nil, recordbatch.ErrShort
		}
		if err := w.fill(pos, h.Size()); err != nil {
			return h, nil, err
		}
	}
	b := w.bytes(pos)
	if len(b) < h.Size() {
		return h, nil, errDamaged
	}
	b = b[:h.Size():h.Size()]
	if _, err := recordbatch.Check(b); err != nil {
		return h, nil, errDamaged
	}
	return h, b, nil
}

// fits checks what the batch's own checksum leaves out against the log.
func (w *walk) fits(h recordbatch.Header, pos int64, next topology.Offset, later bool) bool {
	if h.BaseOffset != next && (!later || h.BaseOffset < next) {
		return false
	}
	if pos+int64(h.Size()) > w.size || h.Next() > w.until {
		return false
	}
	if w.loose {
		return h.Version >= w.version
	}
	return h.Version == w.stretches.at(h.BaseOffset)
}
