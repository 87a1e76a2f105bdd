package offsets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/cursor"
	"github.com/skeinmq/skein/internal/topology"
)

// Entry is where a group stands on a partition, and who moved it there.
type Entry struct {
	Offset    topology.Offset  // first offset that is not consumed
	Version   topology.Version // generation of the record before offset; 0 when there is none or it is not known
	Timestamp int64            // when it was committed, ms since the epoch
	Reason    Reason
	Member    string // that committed; "" when no member did
	Epoch     uint64 // of the group, as the committing broker counts it

	// For the lag monitor, and not stored: known to the broker that took the commit, as long as it leads the partition.
	End      topology.Offset // the high watermark at that moment; 0 when not known
	CaughtUp int64           // when a commit left nothing to read last, ms; 0 when not known
}

// Reason says what moved a position. The numbers are stored.
type Reason uint8

// Reasons for a change of offset.
const (
	ByRegister Reason = 1 // a group met the topic: the reset policy decided
	ByPoll     Reason = 2 // a poll committed the answer before it
	ByCommit   Reason = 3 // a commit or goodbye asked for it
	BySeek     Reason = 4 // the admin API moved it
	ByReset    Reason = 5 // the position was outside the log
	BySkip     Reason = 6 // there was nothing to deliver: records that a form leaves out, or damage
)

// errCorruptEntry means bytes that are no position of a version known here.
var errCorruptEntry = errors.New("corrupt committed offset")

// entryFormat is the version of the encoding, its first byte.
const entryFormat = 1

// AppendEntry appends the stored form of p, the value of a record in a positions log (docs/formats.md, "Positions"):
//
//	format:1 = 1 | reason:1 | offset:uvarint | version:uvarint | timestamp:uvarint | epoch:uvarint | member length:uvarint | member
//
// Numbers are unsigned varints, least significant group first, in their shortest form. The key of the record is the name
// of the group; a null value means that the group has no position any more.
func AppendEntry(b []byte, p Entry) []byte {
	b = append(b, entryFormat, byte(p.Reason))
	b = binary.AppendUvarint(b, uint64(p.Offset))
	b = binary.AppendUvarint(b, uint64(p.Version))
	b = binary.AppendUvarint(b, uint64(p.Timestamp))
	b = binary.AppendUvarint(b, p.Epoch)
	b = binary.AppendUvarint(b, uint64(len(p.Member)))
	return append(b, p.Member...)
}

// DecodeEntry is the inverse of AppendEntry. It takes exactly what AppendEntry makes and returns errCorruptEntry
// for anything else. The result does not alias b.
func DecodeEntry(b []byte) (Entry, error) {
	if len(b) < 2 || b[0] != entryFormat {
		return Entry{}, fmt.Errorf("%w: expected format %d", errCorruptEntry, entryFormat)
	}
	d := cursor.Uvarints{Rest: b[2:]}
	p := Entry{
		Reason:    Reason(b[1]),
		Offset:    topology.Offset(d.Next(math.MaxInt64)),
		Version:   topology.Version(d.Next(math.MaxUint32)),
		Timestamp: int64(d.Next(math.MaxInt64)),
		Epoch:     d.Next(math.MaxUint64),
	}
	n := d.Next(MaxMemberName)
	if d.Failed || n != uint64(len(d.Rest)) || !utf8.Valid(d.Rest) {
		return Entry{}, fmt.Errorf("%w: invalid or truncated field", errCorruptEntry)
	}
	p.Member = string(d.Rest)
	return p, nil
}

// MaxMemberName is the longest id of a consumer, in bytes (docs/design.md, section 9).
const MaxMemberName = 255
