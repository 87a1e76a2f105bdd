package producing

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// encodeIdempotent encodes iw as a frame:
//
//	3:1 | topic id:16 | layout:2 | length of name:1 | name | partition:2 | key:16 | request:16 | time:8 | records:4 |
//	batches, not compressed, one after the other
//
// If one of these fields is set, they replace the first byte:
//
//	5:1 | known partitions:2 | owner:4 | records of a probe:4 | expected offset, or -1:8
//
// A shared key has the same fields, with 6 as the first byte.
func encodeIdempotent(iw *idempotentWrite) []byte {
	b := append(make([]byte, 0, 1<<10+bytesOf(iw.records)), frameIdempotent)
	switch {
	case iw.mark.Shared:
		b[0] = frameSharedKey
	case iw.known != 0 || iw.mark.Owner != 0 || iw.probe != 0 || iw.expected != nil:
		b[0] = frameIdempotentV2
	}
	if b[0] != frameIdempotent {
		b = binary.BigEndian.AppendUint16(b, uint16(iw.known))
		b = binary.BigEndian.AppendUint32(b, iw.mark.Owner)
		b = binary.BigEndian.AppendUint32(b, uint32(iw.probe))
		b = binary.BigEndian.AppendUint64(b, uint64(*cmp.Or(iw.expected, new(topology.Offset(-1)))))
	}
	b = append(b, iw.log.Topic[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(iw.layout))
	b = append(b, byte(len(iw.name)))
	b = append(b, iw.name...)
	b = binary.BigEndian.AppendUint16(b, uint16(iw.log.Partition))
	b = append(b, iw.mark.Key[:]...)
	b = append(b, iw.mark.Request[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(iw.mark.Time))
	b = binary.BigEndian.AppendUint32(b, uint32(len(iw.records)))
	if iw.probe != 0 {
		return b
	}
	builder := newBuilder()
	defer freeBuilder(builder)
	builder.SetCompression(false)
	defer builder.SetCompression(true)
	builder.Reset(iw.mark.Time)
	for i := range iw.records {
		if !fits(builder, &iw.records[i], keepBytes) {
			b = builder.Seal(b)
			builder.Reset(iw.mark.Time)
		}
		builder.Append(&iw.records[i])
	}
	return builder.Seal(b)
}

// isIdempotentFrame reports whether encodeIdempotent or encodeJoint made the frame.
func isIdempotentFrame(frame []byte) bool {
	if len(frame) == 0 {
		return false
	}
	return frame[0] == frameIdempotent || frame[0] == frameIdempotentV2 || frame[0] == frameSharedKey || frame[0] == frameJoint
}

// decodeIdempotent reads a frame with a keyed write. The result aliases the frame. It calls reserve
// for the memory that it needs besides.
//
// Errors: errFrame and those of reserve.
func decodeIdempotent(frame []byte, reserve func(int64) error) (*idempotentWrite, error) {
	r := &binread.BigEndian{Rest: frame}
	iw := &idempotentWrite{isForwarded: true}
	expected := topology.Offset(-1)
	switch kind := r.Uint8(); kind {
	case frameIdempotent:
	case frameIdempotentV2, frameSharedKey:
		iw.mark.Shared = kind == frameSharedKey
		iw.known, iw.mark.Owner, iw.probe = int(r.Uint16()), r.Uint32(), int(r.Uint32())
		expected = topology.Offset(r.Uint64())
	default:
		return nil, fmt.Errorf("%w: kind %d", errFrame, kind)
	}
	topic, err := readTopic(r)
	if err != nil {
		return nil, err
	}
	at, err := topic.at(int(r.Uint16()))
	if err != nil {
		return nil, err
	}
	if iw.destination = *at; expected >= 0 {
		iw.expected = &expected
	}
	copy(iw.mark.Key[:], r.Bytes(len(iw.mark.Key)))
	copy(iw.mark.Request[:], r.Bytes(len(iw.mark.Request)))
	iw.mark.Time = int64(r.Uint64())
	n := r.Count(1)
	if r.Failed || (n == 0) == (iw.probe == 0) {
		return nil, fmt.Errorf("%w: expected either records or a probe", errFrame)
	}
	if iw.mark.Shared && n+iw.probe != 1 {
		return nil, fmt.Errorf("%w: a shared key needs exactly one record", errFrame)
	}
	iw.records, err = decodePlainBatches(r.Rest, n, reserve)
	if err != nil {
		return nil, err
	}
	return iw, nil
}

const idempotentResultBytes = 22

// encodeIdempotentResult encodes the response to an idempotentWrite:
//
//	4:1 | code:1 | base offset:8 | version:4 | time:8
func encodeIdempotentResult(r idempotentResult, code resultCode) []byte {
	if code == codeWritten && r.duplicate {
		code = codeDuplicate
	}
	b := append(make([]byte, 0, idempotentResultBytes), frameIdempotentResult, byte(code))
	b = binary.BigEndian.AppendUint64(b, uint64(r.base))
	b = binary.BigEndian.AppendUint32(b, uint32(r.version))
	return binary.BigEndian.AppendUint64(b, uint64(r.time))
}

// decodeIdempotentResult parses the response to an idempotentWrite. Errors wrap errFrame.
func decodeIdempotentResult(response []byte) (res idempotentResult, code resultCode, err error) {
	r := &binread.BigEndian{Rest: response}
	kind := r.Uint8()
	code = resultCode(r.Uint8())
	res = idempotentResult{base: topology.Offset(r.Uint64()), version: topology.Version(r.Uint32()), time: int64(r.Uint64()), duplicate: code == codeDuplicate}
	if kind != frameIdempotentResult || r.Failed || len(r.Rest) > 0 || res.base < 0 {
		return idempotentResult{}, codeUnknown, fmt.Errorf("%w: invalid response to an idempotent write", errFrame)
	}
	return res, code, nil
}

// decodePlainBatches returns the n records of consecutive uncompressed batches. They alias b.
func decodePlainBatches(b []byte, n int, reserve func(int64) error) ([]recordbatch.Record, error) {
	if err := reserve(int64(n) * int64(recordStruct)); err != nil {
		return nil, err
	}
	all := make([]recordbatch.Record, 0, n)
	var d recordbatch.Decoder
	for len(b) > 0 {
		h, err := recordbatch.Check(b)
		if err != nil || h.Compressed() {
			return nil, fmt.Errorf("%w: expected an uncompressed batch after %d records", errFrame, len(all))
		}
		records, err := d.Decode(b)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errFrame, err)
		}
		if len(all)+len(records) > n {
			return nil, fmt.Errorf("%w: more than %d records", errFrame, n)
		}
		headers := 0
		for i := range records {
			headers += len(records[i].Headers)
		}
		if headers > 0 {
			if err := reserve(int64(headers * headerStruct)); err != nil {
				return nil, err
			}
		}
		for _, r := range records {
			r.Headers = slices.Clone(r.Headers) // the decoder reuses them
			all = append(all, r)
		}
		b = b[h.Size():]
	}
	if len(all) != n {
		return nil, fmt.Errorf("%w: %d records, expected %d", errFrame, len(all), n)
	}
	return all, nil
}
