package pages

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A row is the binary encoding of a log's state or decided end (docs/internals/formats.md). The
// state of an idle log and its decided end have the same row. These are the flags of a row.
const (
	rowTopic     = 1 << iota // the topic id and layout follow; otherwise they are the previous row's
	rowWatermark             // the high watermark follows; otherwise it equals the end
	rowGone                  // the topic was deleted

	minRowSize = 4
)

var errMalformedRows = fmt.Errorf("%w encoding of log ends", topology.ErrInvalid)

// Table is an immutable list of log states or decided ends.
type Table struct {
	list any // the slice
	len  int
	row  func(i int) topology.LogState
}

// States and Ends return the Table of a slice.
func States(states []topology.LogState) Table {
	return Table{states, len(states), func(i int) topology.LogState { return states[i] }}
}

func Ends(ends []topology.LogEnd) Table {
	return Table{ends, len(ends), func(i int) topology.LogState {
		e := &ends[i]
		return topology.LogState{Log: e.Log, Layout: e.Layout, Start: e.Start, End: e.End, HighWatermark: e.End}
	}}
}

func asState(s topology.LogState) topology.LogState { return s }

func asEnd(s topology.LogState) topology.LogEnd {
	return topology.LogEnd{Log: s.Log, Layout: s.Layout, Start: s.Start, End: s.End}
}

// encode returns the rows in pages. A page is a run of topics whose ids have the same first byte, so
// adding a log changes only one page.
func (t Table) encode() (pages [][]byte) {
	b := make([]byte, 0, 10*t.len)
	var prev topology.LogState
	for i := range t.len {
		s := t.row(i)
		if i > 0 && s.Log.Topic[0] != prev.Log.Topic[0] {
			pages, b = append(pages, b), b[len(b):]
		}
		flags := len(b)
		b = append(b, 0)
		if i == 0 || s.Log.Topic != prev.Log.Topic || s.Layout != prev.Layout {
			b[flags] |= rowTopic
			b = binary.AppendUvarint(append(b, s.Log.Topic[:]...), uint64(s.Layout))
			prev = s
		}
		b = binary.AppendUvarint(b, uint64(s.Log.Partition))
		b = binary.AppendUvarint(b, uint64(s.Start))
		b = binary.AppendUvarint(b, uint64(s.End))
		if s.HighWatermark != s.End {
			b[flags] |= rowWatermark
			b = binary.AppendUvarint(b, uint64(s.HighWatermark))
		}
		if s.Gone {
			b[flags] |= rowGone
		}
	}
	return append(pages, b)
}

// decodeRows decodes consecutive pages. The expected count only sizes the result.
func decodeRows[T any](b []byte, expected int, convert func(topology.LogState) T) ([]T, error) {
	list := make([]T, 0, min(expected, len(b)/minRowSize))
	var s topology.LogState
	for in := (binread.Uvarints{Rest: b}); len(in.Rest) > 0; {
		flags := in.Next(rowTopic | rowWatermark | rowGone)
		if flags&rowTopic != 0 {
			in.Rest = in.Rest[copy(s.Log.Topic[:], in.Rest):]
			s.Layout = topology.Layout(in.Next(math.MaxUint16))
		}
		s.Log.Partition = topology.Partition(in.Next(math.MaxInt32))
		s.Start = topology.Offset(in.Next(math.MaxInt64))
		s.End = topology.Offset(in.Next(math.MaxInt64))
		s.HighWatermark, s.Gone = s.End, flags&rowGone != 0
		if flags&rowWatermark != 0 {
			s.HighWatermark = topology.Offset(in.Next(math.MaxInt64))
		}
		if in.Failed || s.Layout == 0 {
			return nil, errMalformedRows
		}
		list = append(list, convert(s))
	}
	return list, nil
}

// IsRows reports whether a stored part holds rows. Their first flags are below any JSON character.
func IsRows(part []byte) bool { return len(part) > 0 && part[0] == rowTopic }

// DecodePart decodes one element of the result of Cache.Parts.
func DecodePart(part []byte) ([]topology.LogEnd, error) { return decodeRows(part, EndsPerPart, asEnd) }

// Raise merges t into ends and keeps the higher offsets of each log. Both must be sorted. It returns
// a new slice unless t is empty.
func (t Table) Raise(ends []topology.LogEnd) []topology.LogEnd {
	if t.len == 0 {
		return ends
	}
	merged := make([]topology.LogEnd, 0, max(len(ends), t.len))
	for i := range t.len {
		e := asEnd(t.row(i))
		for len(ends) > 0 && topology.CompareLogs(ends[0].Log, e.Log) < 0 {
			merged, ends = append(merged, ends[0]), ends[1:]
		}
		if len(ends) > 0 && ends[0].Log == e.Log {
			e.Layout, e.Start, e.End = ends[0].Layout, max(e.Start, ends[0].Start), max(e.End, ends[0].End)
			ends = ends[1:]
		}
		merged = append(merged, e)
	}
	return append(merged, ends...)
}
