package timeindex

import (
	"encoding/binary"
	"math"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// EntryBytes is the most log that an entry covers, unless it has only one batch.
	EntryBytes = 1 << 20
	// entryBatches bounds the segments that one entry covers, however small they are.
	entryBatches = 1024

	// NoTime is the highest time of offsets without records.
	NoTime = math.MinInt64
)

// Entry summarizes the committed offsets [From, To). Records can only disappear from those, so its
// fields remain upper bounds after retention and compaction, and hold for every replica.
type Entry struct {
	From, To      topology.Offset
	Bytes         int64
	MaxAppendTime int64            // ms
	MaxTimestamp  int64            // of the records, ms
	Version       topology.Version // the highest generation that wrote them
	Batches       int32
	Keyed         bool // a batch has idempotency keys
}

// EntryOf returns the entry of one batch. The header of a stamped batch lacks its highest timestamp.
func EntryOf(h recordbatch.Header, maxTimestamp int64) Entry {
	if h.Records == 0 {
		maxTimestamp = NoTime
	}
	return Entry{
		From:          h.BaseOffset,
		To:            h.Next(),
		Bytes:         int64(h.Size()),
		MaxAppendTime: h.AppendTime(),
		MaxTimestamp:  maxTimestamp,
		Version:       h.Version,
		Batches:       1,
		Keyed:         h.Idempotent(),
	}
}

// Empty returns the entry of offsets that hold no batches.
func Empty(from, to topology.Offset) Entry {
	return Entry{From: from, To: to, MaxAppendTime: NoTime, MaxTimestamp: NoTime}
}

// Clip returns the part of e within [from, to), which must overlap it. Its size is an estimate.
func (e Entry) Clip(from, to topology.Offset) Entry {
	from = max(from, e.From)
	to = min(to, e.To)
	share := float64(to-from) / float64(e.To-e.From)
	e.Bytes = int64(share * float64(e.Bytes))
	e.Batches = int32(share * float64(e.Batches))
	e.From, e.To = from, to
	return e
}

// extend adds the entry that follows e.
func (e *Entry) extend(next Entry) {
	e.To = next.To
	e.Bytes += next.Bytes
	e.MaxAppendTime = max(e.MaxAppendTime, next.MaxAppendTime)
	e.MaxTimestamp = max(e.MaxTimestamp, next.MaxTimestamp)
	e.Version = max(e.Version, next.Version)
	e.Batches += next.Batches
	e.Keyed = e.Keyed || next.Keyed
}

// Append adds e to a list. It merges e into the last entry if they are adjacent and fit into one.
func Append(entries []Entry, e Entry) []Entry {
	if len(entries) == 0 {
		return append(entries, e)
	}
	last := &entries[len(entries)-1]
	fits := last.Bytes+e.Bytes <= EntryBytes && last.Batches+e.Batches <= entryBatches
	if last.To != e.From || !fits {
		return append(entries, e)
	}
	last.extend(e)
	return entries
}

// An encoded entry is the fields of Entry, in order, and their checksum. Source:
// docs/internals/formats.md, "Time index".
const (
	fieldsSize  = 49
	encodedSize = fieldsSize + 4
)

// Encode returns entries as they are stored, and sent to peers.
func Encode(entries []Entry) []byte {
	b := make([]byte, 0, len(entries)*encodedSize)
	for _, e := range entries {
		b, _ = binary.Append(b, binary.BigEndian, e) // all fields have a fixed size
		b = binary.BigEndian.AppendUint32(b, crc32c.Checksum(b[len(b)-fieldsSize:]))
	}
	return b
}

// Decode returns the leading entries of b that are intact and contiguous.
func Decode(b []byte) []Entry {
	entries := make([]Entry, 0, len(b)/encodedSize)
	for ; len(b) >= encodedSize; b = b[encodedSize:] {
		var e Entry
		_, err := binary.Decode(b, binary.BigEndian, &e)
		intact := err == nil && crc32c.Checksum(b[:fieldsSize]) == binary.BigEndian.Uint32(b[fieldsSize:])
		follows := len(entries) == 0 || entries[len(entries)-1].To == e.From
		if !intact || !follows || e.From >= e.To {
			break
		}
		entries = append(entries, e)
	}
	return entries
}
