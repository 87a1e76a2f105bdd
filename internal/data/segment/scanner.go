package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/span"
	"github.com/skeinmq/skein/internal/data/vfs"
)

// ErrDamaged means that a position does not hold the expected batch: it is torn or corrupt.
var ErrDamaged = errors.New("damaged record batch")

// Scanner reads and verifies the batches of a segment of Size bytes that ends at offset Until.
type Scanner struct {
	File       io.ReaderAt
	Size       int64
	Until      topology.Offset
	Spans      span.Table
	AnyVersion bool // the spans are unknown: accept any version from MinVersion on
	MinVersion topology.Version

	Pos  int64           // position of the next batch
	Next topology.Offset // its first offset
	Buf  []byte          // the file's bytes from position at
	at   int64
	Step int // bytes to read at a time
}

// fill ensures that Buf has the n bytes at pos, or fewer at the segment's end. If it has to read and
// refill is not set, it returns recordbatch.ErrShort.
func (w *Scanner) fill(pos int64, n int, refill bool) error {
	if pos >= w.at && pos+int64(n) <= w.at+int64(len(w.Buf)) {
		return nil
	}
	if !refill {
		return recordbatch.ErrShort
	}
	return w.extend(w.reset(pos, max(n, w.Step)))
}

// reset empties Buf for n bytes at pos, and returns how many of them the segment has.
func (w *Scanner) reset(pos int64, n int) int {
	n = int(min(int64(n), w.Size-pos))
	if cap(w.Buf) < n {
		w.Buf = make([]byte, n)
	}
	w.Buf, w.at = w.Buf[:0], pos
	return n
}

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

// Prefetch fills Buf for a large step. It reads large batches one by one, each with the next header,
// so as not to read the front of one that exceeds the step.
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

// Bytes returns the buffered bytes from pos on.
func (w *Scanner) Bytes(pos int64) []byte {
	if pos < w.at || pos > w.at+int64(len(w.Buf)) {
		return nil
	}
	return w.Buf[pos-w.at:]
}

// Peek verifies the batch at Pos and returns it, aliasing Buf. Unless refill is set, it returns
// recordbatch.ErrShort instead of reading. Other errors are io.EOF, ErrDamaged and I/O errors.
func (w *Scanner) Peek(refill bool) (recordbatch.Header, []byte, error) {
	return w.check(w.Pos, w.Next, refill, false)
}

// Header parses the header at pos without verifying it.
func (w *Scanner) Header(pos int64) (recordbatch.Header, error) {
	if err := w.fill(pos, recordbatch.HeaderSize, true); err != nil {
		return recordbatch.Header{}, err
	}
	return recordbatch.ParseHeader(w.Bytes(pos))
}

// Skip advances past the batch that Peek returned.
func (w *Scanner) Skip(h recordbatch.Header) {
	w.Pos += int64(h.Size())
	w.Next = h.Next()
}

// check verifies the batch at pos. Its offset must be next or, if later is set, at least next.
func (w *Scanner) check(pos int64, next topology.Offset, refill, later bool) (recordbatch.Header, []byte, error) {
	if pos >= w.Size {
		return recordbatch.Header{}, nil, io.EOF
	}
	if err := w.fill(pos, recordbatch.HeaderSize, refill); err != nil {
		return recordbatch.Header{}, nil, err
	}
	h, err := recordbatch.ParseHeader(w.Bytes(pos))
	if err != nil || !w.Fits(h, pos, next, later) {
		return h, nil, ErrDamaged
	}
	if err := w.fill(pos, h.Size(), refill); err != nil {
		return h, nil, err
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

// Fits checks the fields that the batch's checksum does not cover: offset, length and version.
func (w *Scanner) Fits(h recordbatch.Header, pos int64, next topology.Offset, later bool) bool {
	if h.BaseOffset != next && (!later || h.BaseOffset < next) || pos+int64(h.Size()) > w.Size || h.Next() > w.Until {
		return false
	}
	if w.AnyVersion {
		return h.Version >= w.MinVersion
	}
	return h.Version == w.Spans.At(h.BaseOffset)
}

// VerifyTail reports whether b consists of valid batches up to the segment's end offset, until.
func (seg *Segment) VerifyTail(b []byte, until topology.Offset, spans span.Table) bool {
	if len(b) == 0 {
		return true
	}
	w := Scanner{File: bytes.NewReader(b), Size: int64(len(b)), Until: until, Spans: spans, Step: len(b)}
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

// Damage is an unreadable part of a segment: the offsets [From, To) and the bytes [Pos, End).
type Damage struct {
	From, To topology.Offset
	Base     topology.Offset // of the segment
	Pos, End int64
}

// Resync skips the damage at w.Pos and returns it. entries is the segment's index, if known.
//
//  1. Try the position that the damaged header's length points to, or the end of a punched hole.
//  2. Try every byte position, for a batch after the records that the damaged header declares.
//  3. Repeat that without trusting the header.
//
// In steps 2 and 3 a candidate must be anchored, so record contents that resemble a batch are not
// served. Neither are misplaced batches, because their offsets do not fit.
func (w *Scanner) Resync(entries []index.Entry) (Damage, error) {
	d := Damage{From: w.Next, To: w.Until, Pos: w.Pos, End: w.Size}
	size, count, err := w.salvageHeader(w.Pos)
	if err != nil {
		return Damage{}, err
	}
	after := w.Next + 1
	if count > 0 {
		after = w.Next + topology.Offset(count)
	}
	pos, next := int64(-1), topology.Offset(0)
	if at := w.Pos + size; size > 0 && at < w.Size {
		h, _, err := w.check(at, after, true, count == 0)
		if err != nil && !errors.Is(err, ErrDamaged) {
			return Damage{}, err
		}
		if err == nil {
			pos, next = at, h.BaseOffset
		}
	}
	if size == 0 {
		pos, next, err = w.afterHole()
	}
	if err == nil && pos < 0 {
		pos, next, err = w.search(entries, after)
	}
	if err == nil && pos < 0 && after > w.Next+1 {
		pos, next, err = w.search(entries, w.Next+1)
	}
	if err != nil {
		return Damage{}, err
	}
	if pos >= 0 {
		d.To, d.End = next, pos
	}
	w.Pos, w.Next = d.End, d.To
	return d, nil
}

// salvageHeader returns the size and record count in a damaged header, or 0 where implausible.
func (w *Scanner) salvageHeader(pos int64) (size int64, count int32, err error) {
	if err := w.fill(pos, recordbatch.HeaderSize, true); err != nil {
		return 0, 0, err
	}
	b := w.Bytes(pos)
	if len(b) < recordbatch.HeaderSize {
		return 0, 0, nil
	}
	if n := int64(int32(binary.BigEndian.Uint32(b[8:]))) + 12; n >= recordbatch.HeaderSize && n <= recordbatch.MaxSize {
		size = n
	}
	delta, records := int32(binary.BigEndian.Uint32(b[23:])), int32(binary.BigEndian.Uint32(b[57:]))
	if records > 0 && delta == records-1 && w.Next+topology.Offset(records) < w.Until {
		count = records
	}
	return size, count, nil
}

const searchWindow = 256 << 10

// afterHole returns the batch that directly follows the zeros at the beginning of the file, or -1
// if there is none beyond w.pos. Retention ends a hole at a batch boundary, so unlike search this
// needs neither an index nor an intact tail.
func (w *Scanner) afterHole() (int64, topology.Offset, error) {
	window := make([]byte, min(searchWindow, w.Size))
	var zeros int64
	for zeros < w.Size {
		n, err := w.File.ReadAt(window, zeros)
		if vfs.IgnoreEOF(err) != nil {
			return -1, 0, err
		}
		leading := n - len(bytes.TrimLeft(window[:n], "\x00"))
		if zeros += int64(leading); leading < len(window) {
			break
		}
	}
	// A batch begins with its 8-byte base offset, whose first 7 bytes may be zero.
	for pos := max(w.Pos+1, zeros-7); pos <= zeros; pos++ {
		h, _, err := w.check(pos, w.Next+1, true, true)
		if err == nil {
			return pos, h.BaseOffset, nil
		}
		if !errors.Is(err, ErrDamaged) {
			return -1, 0, vfs.IgnoreEOF(err)
		}
	}
	return -1, 0, nil
}

// search returns the first anchored batch after w.Pos whose offset is at least after, or -1.
func (w *Scanner) search(entries []index.Entry, after topology.Offset) (int64, topology.Offset, error) {
	window := make([]byte, min(searchWindow+recordbatch.HeaderSize, w.Size))
	for from := w.Pos + 1; from+recordbatch.HeaderSize <= w.Size; from += searchWindow {
		n, err := w.File.ReadAt(window[:min(int64(len(window)), w.Size-from)], from)
		if err != nil && !errors.Is(err, io.EOF) {
			return -1, 0, err
		}
		for i := 0; i < searchWindow && i+recordbatch.HeaderSize <= n; i++ {
			// Looking for the magic at byte 16 first makes the search about as fast as memory.
			skip := bytes.IndexByte(window[i+16:n], 2)
			if skip < 0 {
				break
			}
			if i += skip; i >= searchWindow || i+recordbatch.HeaderSize > n {
				break
			}
			h, err := recordbatch.ParseHeader(window[i:n])
			if err != nil || !w.Fits(h, from+int64(i), after, true) {
				continue
			}
			if ok, err := w.anchored(from+int64(i), h.BaseOffset, entries); ok || err != nil {
				return from + int64(i), h.BaseOffset, err
			}
		}
	}
	return -1, 0, nil
}

// anchored reports whether valid batches lead from pos to an indexed batch, to the end of the segment,
// or to further damage whose header still has the expected offset.
func (w *Scanner) anchored(pos int64, next topology.Offset, entries []index.Entry) (bool, error) {
	probe := *w
	probe.Pos, probe.Next, probe.Buf, probe.at, probe.Step = pos, next, nil, 0, 64<<10
	for probe.Pos < probe.Size {
		h, _, err := probe.Peek(true)
		if errors.Is(err, ErrDamaged) {
			named := h.Length > 0 && probe.Fits(h, probe.Pos, probe.Next, false)
			return named && probe.Pos > pos, nil
		}
		if err != nil {
			return false, err
		}
		if i := index.SearchOffset(entries, probe.Next); i >= 0 && entries[i].Offset == probe.Next && entries[i].Pos == probe.Pos {
			return true, nil
		}
		probe.Skip(h)
	}
	return true, nil
}
