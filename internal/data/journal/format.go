package journal

import (
	"encoding/binary"

	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The layout of journal files. Source: docs/internals/formats.md, "Commit journal".
const (
	fileMagic        = 0x534b4a46 // "SKJF", begins a file
	recordMagic      = 0x534b4a52 // "SKJR", begins a record
	version          = 1
	FileStart        = 4096 // records begin here
	RecordHeaderSize = 32
	EntrySize        = 60
	fileCount        = 2
	headerCopyAt     = 2048 // position of the second copy of the file header
	fileHeaderSize   = 16
)

// Kinds of journal records.
const (
	KindBatches = 1 // the batches follow the entries
	KindExtents = 2 // the batches are already durable in their segments
)

// Entry is one log's share of a group commit: adjacent batches in one segment.
type Entry struct {
	Log     topology.LogID
	Segment topology.Offset // base offset of the segment
	Pos     int64           // position of the batches in it
	First   topology.Offset // their first offset
	Next    topology.Offset // the offset after them
	Version topology.Version
	Size    int32 // their size; 0 means that [First, Next) is a gap
}

// GapEntry returns the entry of a gap. It precedes the entry of the batches that left the gap.
func GapEntry(id topology.LogID, from, to topology.Offset, v topology.Version) Entry {
	return Entry{Log: id, Segment: from, First: from, Next: to, Version: v}
}

// IsGap reports whether e is the entry of a gap.
func (e Entry) IsGap() bool { return e.Size == 0 }

func appendEntry(b []byte, e Entry) []byte {
	b = append(b, e.Log.Topic[:]...)
	b = binary.BigEndian.AppendUint32(b, uint32(e.Log.Partition))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Segment))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Pos))
	b = binary.BigEndian.AppendUint64(b, uint64(e.First))
	b = binary.BigEndian.AppendUint64(b, uint64(e.Next))
	b = binary.BigEndian.AppendUint32(b, uint32(e.Version))
	return binary.BigEndian.AppendUint32(b, uint32(e.Size))
}

// DecodeEntry decodes the first EntrySize bytes of b, and reports whether they are plausible.
func DecodeEntry(b []byte) (Entry, bool) {
	_ = b[EntrySize-1]
	e := Entry{
		Segment: topology.Offset(binary.BigEndian.Uint64(b[20:])),
		Pos:     int64(binary.BigEndian.Uint64(b[28:])),
		First:   topology.Offset(binary.BigEndian.Uint64(b[36:])),
		Next:    topology.Offset(binary.BigEndian.Uint64(b[44:])),
		Version: topology.Version(binary.BigEndian.Uint32(b[52:])),
		Size:    int32(binary.BigEndian.Uint32(b[56:])),
	}
	copy(e.Log.Topic[:], b)
	e.Log.Partition = topology.Partition(binary.BigEndian.Uint32(b[16:]))
	return e, e.Segment >= 0 && e.Pos >= 0 && e.First >= e.Segment && e.Next > e.First && (e.Size > 0 || e.Size == 0 && e.Segment == e.First && e.Pos == 0)
}

// recordHeader begins a record. Integers are big-endian, and length excludes the header:
//
//	magic:4 | kind:1 | zero:3 | length:4 | entries:4 | lsn:8 | body crc32c:4 | header crc32c:4
//
// The header checksum includes the file's secret salt, so client data cannot pass for a record.
type recordHeader struct {
	Kind   byte
	Length int
	Count  int
	LSN    uint64
	crc    uint32
}

func (h recordHeader) put(b []byte, salt uint32) {
	_ = b[RecordHeaderSize-1]
	binary.BigEndian.PutUint32(b, recordMagic)
	binary.BigEndian.PutUint32(b[4:], uint32(h.Kind)<<24)
	binary.BigEndian.PutUint32(b[8:], uint32(h.Length))
	binary.BigEndian.PutUint32(b[12:], uint32(h.Count))
	binary.BigEndian.PutUint64(b[16:], h.LSN)
	binary.BigEndian.PutUint32(b[24:], h.crc)
	binary.BigEndian.PutUint32(b[28:], crc32c.Update(salt, b[:28]))
}

// decodeRecordHeader decodes a header, and reports whether it is valid for a file with that salt.
func decodeRecordHeader(b []byte, salt uint32) (recordHeader, bool) {
	_ = b[RecordHeaderSize-1]
	if binary.BigEndian.Uint32(b) != recordMagic || crc32c.Update(salt, b[:28]) != binary.BigEndian.Uint32(b[28:]) {
		return recordHeader{}, false
	}
	h := recordHeader{
		Kind:   b[4],
		Length: int(binary.BigEndian.Uint32(b[8:])),
		Count:  int(binary.BigEndian.Uint32(b[12:])),
		LSN:    binary.BigEndian.Uint64(b[16:]),
		crc:    binary.BigEndian.Uint32(b[24:]),
	}
	return h, (h.Kind == KindBatches || h.Kind == KindExtents) && h.Count > 0 && h.Count <= h.Length/EntrySize
}
