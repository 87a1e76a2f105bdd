package segment

import (
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// ErrDamaged means that the bytes at a place of a segment are not the chunk that must be there.
var ErrDamaged = errors.New("damaged record batch")

// Scanner reads the chunks of one segment one after the other. The segment holds [.., size) bytes and the offsets up to
// until, none beyond; what does not fit is errDamaged.
type Scanner struct {
	File       io.ReaderAt
	Size       int64
	Until      topology.Offset
	Spans      span.Table
	AnyVersion bool             // the versions are not known: any from version on will do
	MinVersion topology.Version // loose only

	Pos  int64           // where the next chunk begins
	Next topology.Offset // and its first offset
	Buf  []byte          // bytes of the file from at
	at   int64
	Step int // bytes to read at a time
}

// buffered says whether the n bytes at pos are in buf.
func (w *Scanner) buffered(pos int64, n int) bool {
	return pos >= w.at && pos+int64(n) <= w.at+int64(len(w.Buf))
}

// fill replaces buf with the n bytes at pos, and more up to step. It reads fewer at the segment's end.
func (w *Scanner) fill(pos int64, n int) error { return w.extend(w.reset(pos, max(n, w.Step))) }

// reset empties buf for n bytes at pos, and returns how many of them the segment has.
func (w *Scanner) reset(pos int64, n int) int {
	n = int(min(int64(n), w.Size-pos))
	if cap(w.Buf) < n {
		w.Buf = make([]byte, n)
	}
	w.Buf, w.at = w.Buf[:0], pos
	return n
}

// extend reads until buf has n bytes or the file ends.
func (w *Scanner) extend(n int) error {
	have := len(w.Buf)
	pos := w.at + int64(have)
	got, err := w.File.ReadAt(w.Buf[have:n], pos)
	w.Buf = w.Buf[:have+got]
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("read %d bytes at %d: %w", n-have, pos, err)
	}
	return nil
}

// largeBatch is the size from which a batch is worth a system call of its own.
const largeBatch = 32 << 10

// Prefetch prepares a large step. It reads large batches one by one, each with the next header,
// so as not to read the front of one that exceeds the step. peek verifies them.
func (w *Scanner) Prefetch() error {
	if w.Step < 2*largeBatch || w.Size-w.Pos <= int64(w.Step) {
		return nil
	}
	w.reset(w.Pos, w.Step)
	for next := 0; next <= w.Step; {
		if err := w.extend(min(next+recordbatch.HeaderSize, w.Step)); err != nil {
			return err
		}
		h, err := recordbatch.ParseHeader(w.Bytes(w.at + int64(next)))
		if err != nil || h.Size() < largeBatch {
			return w.extend(w.Step)
		}
		next += h.Size()
	}
	return nil
}

// Bytes is what buf holds from pos on.
func (w *Scanner) Bytes(pos int64) []byte {
	if pos < w.at || pos > w.at+int64(len(w.Buf)) {
		return nil
	}
	return w.Buf[pos-w.at:]
}

// Peek verifies the chunk at pos without moving on. With refill it may replace what buf holds; without it answers
// recordbatch.ErrShort when the chunk is not whole in buf. io.EOF at the end of the segment, errDamaged, or the error of
// the disk. The bytes alias buf.
func (w *Scanner) Peek(refill bool) (recordbatch.Header, []byte, error) {
	return w.check(w.Pos, w.Next, refill, false)
}

// Header reads the header at pos, without holding it against anything.
func (w *Scanner) Header(pos int64) (recordbatch.Header, error) {
	if !w.buffered(pos, recordbatch.HeaderSize) {
		if err := w.fill(pos, recordbatch.HeaderSize); err != nil {
			return recordbatch.Header{}, err
		}
	}
	return recordbatch.ParseHeader(w.Bytes(pos))
}

// Skip moves behind the chunk that peek returned.
func (w *Scanner) Skip(h recordbatch.Header) {
	w.Pos += int64(h.Size())
	w.Next = h.Next()
}

// check verifies the chunk at pos. It must begin at offset next, or with later at any offset from next on.
func (w *Scanner) check(pos int64, next topology.Offset, refill, later bool) (recordbatch.Header, []byte, error) {
	if pos >= w.Size {
		return recordbatch.Header{}, nil, io.EOF
	}
	if !w.buffered(pos, recordbatch.HeaderSize) {
		if !refill {
			return recordbatch.Header{}, nil, recordbatch.ErrShort
		}
		if err := w.fill(pos, recordbatch.HeaderSize); err != nil {
			return recordbatch.Header{}, nil, err
		}
	}
	h, err := recordbatch.ParseHeader(w.Bytes(pos))
	if err != nil || !w.Fits(h, pos, next, later) {
		return h, nil, ErrDamaged
	}
	if !w.buffered(pos, h.Size()) {
		if !refill {
			return h, nil, recordbatch.ErrShort
		}
		if err := w.fill(pos, h.Size()); err != nil {
			return h, nil, err
		}
	}
	b := w.Bytes(pos)
	if len(b) < h.Size() {
		return h, nil, ErrDamaged
	}
	b = b[:h.Size():h.Size()]
	if _, err := recordbatch.Check(b); err != nil {
		return h, nil, ErrDamaged
	}
	return h, b, nil
}

// Fits checks what the batch's own checksum leaves out against the log.
func (w *Scanner) Fits(h recordbatch.Header, pos int64, next topology.Offset, later bool) bool {
	if h.BaseOffset != next && (!later || h.BaseOffset < next) {
		return false
	}
	if pos+int64(h.Size()) > w.Size || h.Next() > w.Until {
		return false
	}
	if w.AnyVersion {
		return h.Version >= w.MinVersion
	}
	return h.Version == w.Spans.At(h.BaseOffset)
}

// VerifyTail checks that b, the last bytes of a segment, are good chunks up to the end of the segment.
func (seg *Segment) VerifyTail(b []byte, until topology.Offset, stretches span.Table) bool {
	if len(b) == 0 {
		return true
	}
	w := Scanner{File: bytes.NewReader(b), Size: int64(len(b)), Until: until, Spans: stretches, Step: len(b)}
	first, err := w.Header(0)
	if err != nil || first.BaseOffset < seg.Base {
		return false
	}
	w.Next = first.BaseOffset
	for {
		head, _, err := w.Peek(true)
		if err != nil {
			return errors.Is(err, io.EOF) && w.Next == until
		}
		w.Skip(head)
	}
}
