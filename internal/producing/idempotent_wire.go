package producing

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// encodeAttempt returns the frame of an attempt. That is the encoding of its only group, or if it is joint:
//
//	7:1 | for each group: length:4 | the encoding of the group
//
// The response has the result of each group, or a single one that rejects them all.
func encodeAttempt(a *idempotentAttempt) []byte {
	if !a.isJoint {
		return encodeGroup(a.groups[0])
	}
	frame := []byte{frameJoint}
	for _, g := range a.groups {
		part := encodeGroup(g)
		frame = binary.BigEndian.AppendUint32(frame, uint32(len(part)))
		frame = append(frame, part...)
	}
	return frame
}

// encodeGroup encodes a group that has an idempotency key:
//
//	3:1 | topic id:16 | layout:2 | length of name:1 | name | partition:2 | key:16 | request:16 | time:8 | records:4 |
//	batches, not compressed, one after the other
//
// If one of these fields is set, they replace the first byte:
//
//	5:1 | known partitions:2 | owner:4 | records of a probe:4 | expected offset, or -1:8
//
// A shared key has the same fields, with 6 as the first byte.
func encodeGroup(g *partitionGroup) []byte {
	w := &g.w
	b := append(make([]byte, 0, 1<<10+bytesOf(w.records)), frameIdempotent)
	switch {
	case w.mark.Shared:
		b[0] = frameSharedKey
	case g.known != 0 || w.mark.Owner != 0 || g.probe != 0 || w.expected != nil:
		b[0] = frameIdempotentV2
	}
	if b[0] != frameIdempotent {
		b = binary.BigEndian.AppendUint16(b, uint16(g.known))
		b = binary.BigEndian.AppendUint32(b, w.mark.Owner)
		b = binary.BigEndian.AppendUint32(b, uint32(g.probe))
		b = binary.BigEndian.AppendUint64(b, uint64(*cmp.Or(w.expected, new(topology.Offset(-1)))))
	}
	b = append(b, w.log.Topic[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(w.layout))
	b = append(b, byte(len(w.name)))
	b = append(b, w.name...)
	b = binary.BigEndian.AppendUint16(b, uint16(w.log.Partition))
	b = append(b, w.mark.Key[:]...)
	b = append(b, w.mark.Request[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(w.mark.Time))
	b = binary.BigEndian.AppendUint32(b, uint32(len(w.records)))
	if g.probe != 0 {
		return b
	}
	builder := newBuilder()
	defer freeBuilder(builder)
	builder.SetCompression(false)
	defer builder.SetCompression(true)
	builder.Reset(w.mark.Time)
	for i := range w.records {
		if !fits(builder, &w.records[i], keepBytes) {
			b = builder.Seal(b)
			builder.Reset(w.mark.Time)
		}
		builder.Append(&w.records[i])
	}
	return builder.Seal(b)
}

// isAttemptFrame reports whether encodeAttempt made the frame.
func isAttemptFrame(frame []byte) bool {
	if len(frame) == 0 {
		return false
	}
	return frame[0] == frameIdempotent || frame[0] == frameIdempotentV2 || frame[0] == frameSharedKey || frame[0] == frameJoint
}

// jointWriteBytes is about the memory of a group in a joint attempt, without its record.
const jointWriteBytes = 1 << 10

// decodeAttempt parses a frame for which isAttemptFrame holds. The result aliases the frame. It calls
// reserve for the memory that it needs besides.
//
// Errors: errFrame and those of reserve.
func decodeAttempt(frame []byte, reserve func(int64) error) (idempotentAttempt, error) {
	if frame[0] != frameJoint {
		g, err := decodeGroup(frame, reserve)
		return idempotentAttempt{groups: []*partitionGroup{g}}, err
	}
	a := idempotentAttempt{isJoint: true, reportsAppendTime: true}
	r := &binread.BigEndian{Rest: frame[1:]}
	for len(r.Rest) > 0 {
		if err := reserve(jointWriteBytes); err != nil {
			return a, err
		}
		length := r.Count(1)
		g, err := decodeGroup(r.Bytes(length), reserve)
		if err != nil {
			return a, err
		}
		if len(g.w.records) != 1 || g.w.expected != nil {
			return a, fmt.Errorf("%w: a joint attempt takes single records without conditions", errFrame)
		}
		a.groups = append(a.groups, g)
	}
	return a, nil
}

// decodeGroup is decodeAttempt for the output of encodeGroup.
func decodeGroup(encoded []byte, reserve func(int64) error) (*partitionGroup, error) {
	r := &binread.BigEndian{Rest: encoded}
	g := &partitionGroup{w: write{mark: new(dedup.Mark), isForwarded: true}}
	w := &g.w
	expected := topology.Offset(-1)
	switch kind := r.Uint8(); kind {
	case frameIdempotent:
	case frameIdempotentV2, frameSharedKey:
		w.mark.Shared = kind == frameSharedKey
		g.known = int(r.Uint16())
		w.mark.Owner = r.Uint32()
		g.probe = int(r.Uint32())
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
	w.destination = *at
	if expected >= 0 {
		w.expected = &expected
	}
	copy(w.mark.Key[:], r.Bytes(len(w.mark.Key)))
	copy(w.mark.Request[:], r.Bytes(len(w.mark.Request)))
	w.mark.Time = int64(r.Uint64())
	n := r.Count(1)
	if r.Failed || (n == 0) == (g.probe == 0) {
		return nil, fmt.Errorf("%w: expected either records or a probe", errFrame)
	}
	if w.mark.Shared && n+g.probe != 1 {
		return nil, fmt.Errorf("%w: a shared key needs exactly one record", errFrame)
	}
	w.records, err = decodePlainBatches(r.Rest, n, reserve)
	if err != nil {
		return nil, err
	}
	w.bytes = bytesOf(w.records)
	return g, nil
}

const idempotentResultBytes = 22

// appendIdempotentResult appends the result of a group to a response:
//
//	4:1 | code:1 | base offset:8 | version:4 | time:8
func appendIdempotentResult(b []byte, r idempotentResult, code resultCode) []byte {
	if code == codeWritten && r.duplicate {
		code = codeDuplicate
	}
	b = append(b, frameIdempotentResult, byte(code))
	b = binary.BigEndian.AppendUint64(b, uint64(r.base))
	b = binary.BigEndian.AppendUint32(b, uint32(r.version))
	return binary.BigEndian.AppendUint64(b, uint64(r.time))
}

// decodeResultAt returns result i of the response to an attempt with n groups. A malformed response
// gives codeUnknown.
func decodeResultAt(response []byte, i, n int) (result idempotentResult, _ resultCode) {
	isComplete := len(response) == n*idempotentResultBytes
	if isComplete {
		response = response[i*idempotentResultBytes:][:idempotentResultBytes]
	}
	r := &binread.BigEndian{Rest: response}
	kind := r.Uint8()
	code := resultCode(r.Uint8())
	result.base = topology.Offset(r.Uint64())
	result.version = topology.Version(r.Uint32())
	result.time = int64(r.Uint64())
	result.duplicate = code == codeDuplicate
	isMalformed := kind != frameIdempotentResult || r.Failed || len(r.Rest) > 0 || result.base < 0
	if isMalformed || (!isComplete && code <= codeDuplicate) {
		return idempotentResult{}, codeUnknown
	}
	return result, code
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
