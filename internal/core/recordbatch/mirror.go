package recordbatch

import (
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Mirror appends to dst the stored form of a committed batch that was fetched from a Kafka cluster,
// without the records below from. h is the result of Check for batch, which must have records.
//
// The batch keeps its offsets, timestamps and codec, and its bytes where possible. It keeps its
// producer unless it was transactional or loses records (M4, M5). Hidden headers are dropped. Its
// append time is its highest timestamp, within [earliest, now], so that retention goes on where the
// source left off. With LogAppendTime that field is the records' timestamp, and does not change.
//
// inspect is called with all records of a valid batch, and must not keep them.
//
// Errors: ErrCorrupt, ErrUnknownCodec. dst is then unchanged.
func (d *Decoder) Mirror(dst []byte, h Header, batch []byte, from topology.Offset, earliest, now int64, inspect func([]Record)) ([]byte, Header, error) {
	const transactional = 0x10
	id := h.Attributes & codecMask
	if id > codecZstd {
		return dst, h, ErrUnknownCodec
	}
	if h.Attributes&transactional != 0 {
		h = h.Covering(h.BaseOffset, h.Next())
	}
	h.Attributes &= codecMask | flagLogAppendTime
	h = h.WithCodec(min(h.Codec(), Zstd))
	start := len(dst)
	dst = append(dst, batch[:h.Size()]...)
	body := dst[start+HeaderSize:]
	if id == codecZstd {
		clampWindows(body)
	}
	raw, err := d.unpack(h, body)
	if err == nil && len(raw)/minRecordSize < int(h.Records) {
		err = errSpan
	}
	if err != nil {
		return dst[:start], h, err
	}
	records, err := d.decodeAll(h, raw)
	if err != nil {
		return dst[:start], h, err
	}
	inspect(records)

	rebuild, highest := h.BaseOffset < from || !isPortable(id, body, len(raw)), int64(-1)
	for i := range records {
		r := &records[i]
		n := len(r.Headers)
		r.Headers = slices.DeleteFunc(r.Headers, func(h RecordHeader) bool { return strings.HasPrefix(h.Key, HiddenPrefix) })
		rebuild, highest = rebuild || len(r.Headers) < n, max(highest, r.Timestamp)
	}
	if h.Attributes |= FlagStamped; h.Attributes&flagLogAppendTime == 0 {
		if highest < 0 { // the records have no timestamps
			highest = now
		}
		h.MaxTimestamp = max(earliest, min(highest, now))
	}
	if !rebuild {
		return dst, h.complete(dst[start:]), nil
	}
	if h.BaseOffset < from {
		h = h.Covering(from, h.Next())
		records = slices.DeleteFunc(records, func(r Record) bool { return r.Offset < from })
	}
	rebuilt, h := new(Builder).Rebuild(nil, h, records) // the records may alias dst
	return append(dst[:start], rebuilt...), h, nil
}

// AppendHole appends a batch without records that covers [from, to), at most MaxSpan offsets.
func AppendHole(dst []byte, from, to topology.Offset, appendTime int64) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, HeaderSize)...)
	Header{BaseTimestamp: appendTime, MaxTimestamp: appendTime}.Covering(from, to).complete(dst[start:])
	return dst
}
