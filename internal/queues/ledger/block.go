package ledger

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	blockVersion    = 1
	maxBlockEntries = 128
	// maxBlockReasons is how many distinct reasons a block keeps. Others become reasonOmitted.
	maxBlockReasons = 8
	reasonOmitted   = "(omitted)"
)

var errBlock = errors.New("malformed block of parked entries")

// item is a parked entry, decoded. Its state is waiting, even if it is due.
type item struct {
	offset topology.Offset
	fields
}

// The columns of an item in a block. The numbers are stored. Those that change most often come first,
// so that their mask takes one byte.
const (
	columnGap   = iota // the offsets between this item and the previous one
	columnDue          // after the block's earliest
	columnSince        // before Due
	columnKey
	columnLease
	columnReason // 1 + its index, or 0
	columnDeliveries
	columnFlags
	columnBehind
	columnSession
	columnTenant
	columnCount
)

// The bits of columnFlags. A reader rejects unknown columns, but ignores unknown bits.
const (
	flagNacked = 1 << iota
	flagExpired
	flagTimesOut

	crashesShift = 3
	crashesMask  = 7
	turnShift    = 6
)

// packFlags returns the value of columnFlags.
func (f *fields) packFlags() uint64 {
	flags := uint64(f.Crashes&crashesMask)<<crashesShift | uint64(f.Turn)<<turnShift
	if f.Nacked {
		flags |= flagNacked
	}
	if f.Expired {
		flags |= flagExpired
	}
	if f.TimesOut {
		flags |= flagTimesOut
	}
	return flags
}

// encodeBlock packs items, which ascend by offset (docs/internals/formats.md). Each stores only the
// columns in which it differs from the previous one.
func encodeBlock(items []item) []byte {
	earliest := int64(math.MaxInt64)
	for i := range items {
		earliest = min(earliest, items[i].Due)
	}
	var reasons reasonTable
	var previous [columnCount]uint64
	var next topology.Offset
	rows := make([]byte, 0, 2048)
	for i := range items {
		it := &items[i]
		row := [columnCount]uint64{
			columnGap:        uint64(it.offset - next),
			columnDue:        uint64(it.Due - earliest),
			columnSince:      uint64(it.Due - it.Since),
			columnKey:        it.Key,
			columnLease:      it.Lease,
			columnReason:     reasons.number(it.Reason),
			columnDeliveries: uint64(it.Deliveries),
			columnFlags:      it.packFlags(),
			columnBehind:     uint64(it.Behind),
			columnSession:    uint64(it.Session),
			columnTenant:     it.Tenant,
		}
		rows = appendRow(rows, &row, &previous)
		previous = row
		next = it.offset + 1
	}
	head := binary.AppendUvarint([]byte{blockVersion}, uint64(earliest))
	head = binary.AppendUvarint(head, uint64(len(reasons)))
	for _, reason := range reasons {
		head = binary.AppendUvarint(head, uint64(len(reason)))
		head = append(head, reason...)
	}
	return slices.Concat(head, rows)
}

func appendRow(b []byte, row, previous *[columnCount]uint64) []byte {
	var mask uint64
	for c := range row {
		if row[c] != previous[c] {
			mask |= 1 << c
		}
	}
	b = binary.AppendUvarint(b, mask)
	for c := range row {
		if row[c] != previous[c] {
			b = binary.AppendUvarint(b, row[c])
		}
	}
	return b
}

// reasonTable is the distinct reasons of a block.
type reasonTable []string

// number adds a reason if necessary, and returns its value for columnReason.
func (t *reasonTable) number(reason string) uint64 {
	if reason == "" {
		return 0
	}
	reason = shorten(reason)
	if len(*t) >= maxBlockReasons && !slices.Contains(*t, reason) {
		reason = reasonOmitted
	}
	if !slices.Contains(*t, reason) {
		*t = append(*t, reason)
	}
	return uint64(slices.Index(*t, reason)) + 1
}

// decodeBlock is the inverse of encodeBlock. It accepts untrusted input, and returns at least one item.
func decodeBlock(encoded []byte) ([]item, error) {
	rest, ok := bytes.CutPrefix(encoded, []byte{blockVersion})
	r := binread.Uvarints{Rest: rest, Failed: !ok}
	earliest := int64(r.Next(math.MaxUint64))
	reasons := []string{""}
	for n := r.Next(math.MaxUint64); n > 0 && !r.Failed; n-- {
		reasons = append(reasons, r.Text(math.MaxUint64))
	}
	items := make([]item, 0, min(len(r.Rest), maxBlockEntries))
	var row [columnCount]uint64
	var next topology.Offset
	for len(r.Rest) > 0 && !r.Failed {
		readRow(&r, &row)
		overflows := row[columnGap] >= uint64(math.MaxInt64-next)
		if overflows || row[columnReason] >= uint64(len(reasons)) || len(items) == maxBlockEntries {
			return nil, errBlock
		}
		offset := next + topology.Offset(row[columnGap])
		due := earliest + int64(row[columnDue])
		items = append(items, item{offset, fields{
			State:      waiting,
			Nacked:     row[columnFlags]&flagNacked != 0,
			Expired:    row[columnFlags]&flagExpired != 0,
			TimesOut:   row[columnFlags]&flagTimesOut != 0,
			Crashes:    uint8(row[columnFlags] >> crashesShift & crashesMask),
			Turn:       int32(row[columnFlags] >> turnShift),
			Deliveries: int32(row[columnDeliveries]),
			Session:    int32(row[columnSession]),
			Behind:     int32(row[columnBehind]),
			Since:      due - int64(row[columnSince]),
			Due:        due,
			Lease:      row[columnLease],
			Key:        row[columnKey],
			Tenant:     row[columnTenant],
			Reason:     reasons[row[columnReason]],
		}})
		next = offset + 1
	}
	hasEmptyReason := slices.Contains(reasons[1:], "") // only the number 0 stands for none
	if r.Failed || len(items) == 0 || hasEmptyReason {
		return nil, errBlock
	}
	return items, nil
}

// readRow updates the columns that differ from the previous row.
func readRow(r *binread.Uvarints, row *[columnCount]uint64) {
	mask := r.Next(1<<columnCount - 1)
	for c := 0; mask>>c != 0; c++ {
		if mask&(1<<c) != 0 {
			row[c] = r.Next(math.MaxUint64)
		}
	}
}
