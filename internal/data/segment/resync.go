package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"

	"github.com/skeinmq/skein/internal/data/index"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// Damage is a piece of a segment that cannot be served: the offsets [from, to) and the bytes [pos, end).
type Damage struct {
	From, To topology.Offset
	Base     topology.Offset // of the segment
	Pos, End int64
}

// Resync finds where a segment is good again behind the damage at w.pos, and moves there. entries is the index of the
// segment, as far as there is one.
//
// The next chunk is where the damaged header says it is, if the chunk that must follow is there. Otherwise the length
// itself is damaged, or more than one chunk, and every byte position is tried. A position counts only if good chunks lead
// from it without a gap to a chunk that the index names or to the end of the segment; and where the damaged header can
// still tell how many records it had, only behind them. So bytes inside a record that look like a chunk are not taken for
// one, and misplaced chunks are not mended into service: their offsets do not fit.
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
		if pos, next, err = w.afterHole(); err != nil {
			return Damage{}, err
		}
	}
	if pos < 0 {
		if pos, next, err = w.search(entries, after); err != nil {
			return Damage{}, err
		}
	}
	if pos < 0 && after > w.Next+1 {
		if pos, next, err = w.search(entries, w.Next+1); err != nil {
			return Damage{}, err
		}
	}
	if pos < 0 {
		w.Pos, w.Next = w.Size, w.Until
		return d, nil
	}
	d.To, d.End = next, pos
	w.Pos, w.Next = pos, next
	return d, nil
}

// salvageHeader reads from a damaged header what may help to go on: the size of the chunk and how many records it has, 0 where
// that cannot be right.
func (w *Scanner) salvageHeader(pos int64) (size int64, count int32, err error) {
	if !w.buffered(pos, recordbatch.HeaderSize) {
		if err := w.fill(pos, recordbatch.HeaderSize); err != nil {
			return 0, 0, err
		}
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

// searchWindow is how many bytes a search looks through at a time.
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

// search tries every position behind w.pos for a chunk that begins at offset after or later. -1 if there is none.
func (w *Scanner) search(entries []index.Entry, after topology.Offset) (int64, topology.Offset, error) {
	window := make([]byte, min(searchWindow+recordbatch.HeaderSize, w.Size))
	for from := w.Pos + 1; from+recordbatch.HeaderSize <= w.Size; from += searchWindow {
		n, err := w.File.ReadAt(window[:min(int64(len(window)), w.Size-from)], from)
		if err != nil && !errors.Is(err, io.EOF) {
			return -1, 0, err
		}
		for i := 0; i < searchWindow && i+recordbatch.HeaderSize <= n; i++ {
			// The magic comes at byte 16: looking for it first makes the search about as fast as memory.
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
			ok, err := w.anchored(from+int64(i), h.BaseOffset, entries)
			if err != nil {
				return -1, 0, err
			}
			if ok {
				return from + int64(i), h.BaseOffset, nil
			}
		}
	}
	return -1, 0, nil
}

// anchored says whether good chunks lead from pos to a chunk that the index names, to the end of the segment, or to one
// more damage whose header still names the offset that must follow.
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
