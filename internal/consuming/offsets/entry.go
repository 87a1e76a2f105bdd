package offsets

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Entry is a group's committed offset on a partition, with its metadata.
type Entry struct {
	Offset    topology.Offset  // first offset that is not consumed
	Version   topology.Version // generation of the record before offset; 0 when there is none or it is not known
	Timestamp int64            // when it was committed, ms since the epoch
	Reason    Reason
	Member    string // committing member, or ""

	Reservation Reservation // Store.Set decides it

	// For lag monitoring. These are not stored, so a leadership change loses them.
	End      topology.Offset  // the high watermark at that moment; 0 when not known
	CaughtUp int64            // time of the last commit with zero lag, Unix ms; 0 if unknown
	Overrun  topology.Overrun // the latest that a commit has ended
}

// IsConsumed reports whether a consumer committed the offset, as opposed to a seek, an import or a policy.
func (e Entry) IsConsumed() bool { return e.Reason == ByPoll || e.Reason == ByCommit }

// ImportMember is the Member of a seek that a link or a restore made. Other seeks have none.
const ImportMember = "import"

// IsImported reports whether a link or a restore wrote the offset. Release 0.9.0 did not record that.
func (e Entry) IsImported() bool { return e.Reason == BySeek && e.Member == ImportMember }

// Reason is the cause of an offset change. Its values are stored.
type Reason uint8

// Reasons for a change of offset.
const (
	ByRegister Reason = 1 // initial offset from the reset policy
	ByPoll     Reason = 2 // a poll acknowledged an earlier response
	ByCommit   Reason = 3 // a commit or goodbye request
	BySeek     Reason = 4 // the admin API moved it
	ByReset    Reason = 5 // the offset was out of range
	BySkip     Reason = 6 // skipped records that cannot be delivered
)

// errCorruptEntry means that an entry is malformed or has an unknown format.
var errCorruptEntry = errors.New("corrupt committed offset")

// entryFormat is the version of the encoding, its first byte.
const entryFormat = 1

// AppendEntry appends the encoding of p as a record value (docs/internals/formats.md):
//
//	format:1 = 1 | reason:1 | offset:uvarint | version:uvarint | timestamp:uvarint | reservation:uvarint | member length:uvarint | member
//
// Varints are unsigned, little-endian and minimal. The record key is the group name. A null value
// deletes the offset.
func AppendEntry(b []byte, p Entry) []byte {
	b = append(b, entryFormat, byte(p.Reason))
	b = binary.AppendUvarint(b, uint64(p.Offset))
	b = binary.AppendUvarint(b, uint64(p.Version))
	b = binary.AppendUvarint(b, uint64(p.Timestamp))
	b = binary.AppendUvarint(b, uint64(p.Reservation))
	b = binary.AppendUvarint(b, uint64(len(p.Member)))
	return append(b, p.Member...)
}

// DecodeEntry is the strict inverse of AppendEntry: any other input yields errCorruptEntry. The
// result does not alias b.
func DecodeEntry(b []byte) (Entry, error) {
	if len(b) < 2 || b[0] != entryFormat {
		return Entry{}, fmt.Errorf("%w: expected format %d", errCorruptEntry, entryFormat)
	}
	d := binread.Uvarints{Rest: b[2:]}
	p := Entry{
		Reason:    Reason(b[1]),
		Offset:    topology.Offset(d.Next(math.MaxInt64)),
		Version:   topology.Version(d.Next(math.MaxUint32)),
		Timestamp: int64(d.Next(math.MaxInt64)),
	}
	p.Reservation = Reservation(d.Next(math.MaxUint64))
	p.Member = d.Text(MaxMemberName)
	if d.Failed || len(d.Rest) > 0 || !utf8.ValidString(p.Member) {
		return Entry{}, fmt.Errorf("%w: invalid or truncated field", errCorruptEntry)
	}
	return p, nil
}

// MaxMemberName is the maximum length of a consumer id in bytes.
const MaxMemberName = 255
