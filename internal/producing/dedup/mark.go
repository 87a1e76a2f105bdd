package dedup

import (
	"encoding/binary"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// markHeader is the hidden header on a request's first record in each batch:
//
//	1:1 | key:16 | request:16 | time:8 | index varint | total varint
//	2:1 | key:16 | request:16 | time:8 | owner:4 | index varint | total varint
//	3:1 | key:16 | time:8 | owner:4
//
// key and request are digests, and time is the request's arrival in ms since the epoch. total is
// the number of its records in this log, and index is this record's position among them. Version
// 1 names no owner, even if its key is scoped to a principal. Version 3 marks the only record of a
// shared key, and its time is that of the leader's claim.
const (
	markHeader    = recordbatch.HiddenPrefix + "idem"
	markVersion   = 1
	markWithOwner = 2
	markShared    = 3
)

// Mark labels the records of a request with an idempotency key. Writes may share one, but not
// concurrently.
type Mark struct {
	Key     Digest
	Request Digest
	Time    int64
	Owner   uint32          // from OwnerOf or OwnerOfKey
	Shared  bool            // see core.AppendRequest.SharedKey; Request is then zero
	Floor   topology.Offset // an attempt that is stored below it does not match; only Keys.Claim reads it
	buf     []byte
	headers []recordbatch.RecordHeader
}

// Clone returns a mark that may be used concurrently with m.
func (m *Mark) Clone() Mark {
	return Mark{Key: m.Key, Request: m.Request, Time: m.Time, Owner: m.Owner, Shared: m.Shared}
}

// Apply adds the hidden header to r, which is record index of total. The header is valid until the
// next call.
func (m *Mark) Apply(r *recordbatch.Record, index, total int) {
	if m.Shared {
		m.buf = m.appendShared(m.buf[:0])
	} else {
		m.buf = m.appendOrdinary(m.buf[:0], index, total)
	}
	m.headers = append(append(m.headers[:0], r.Headers...), recordbatch.RecordHeader{Key: markHeader, Value: m.buf})
	r.Headers = m.headers
}

func (m *Mark) appendShared(b []byte) []byte {
	b = append(b, markShared)
	b = append(b, m.Key[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Time))
	return binary.BigEndian.AppendUint32(b, m.Owner)
}

// appendOrdinary appends to b, which must be empty.
func (m *Mark) appendOrdinary(b []byte, index, total int) []byte {
	b = append(b, markVersion)
	b = append(b, m.Key[:]...)
	b = append(b, m.Request[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Time))
	if m.Owner != 0 {
		b[0] = markWithOwner
		b = binary.BigEndian.AppendUint32(b, m.Owner)
	}
	b = binary.AppendUvarint(b, uint64(index))
	return binary.AppendUvarint(b, uint64(total))
}

// storedMark is a mark read from a log.
type storedMark struct {
	key, request Digest
	time         int64
	index, total int
	owner        uint32
	shared       bool
}

// parseMark reads the value of the hidden header.
func parseMark(b []byte) (p storedMark, ok bool) {
	r := binread.BigEndian{Rest: b}
	version := r.Uint8()
	p.shared = version == markShared
	copy(p.key[:], r.Bytes(len(p.key)))
	if !p.shared {
		copy(p.request[:], r.Bytes(len(p.request)))
	}
	p.time = int64(r.Uint64())
	if version != markVersion {
		p.owner = r.Uint32()
	}
	if r.Failed || version < markVersion || version > markShared {
		return p, false
	}
	if p.shared {
		p.total = 1
		return p, len(r.Rest) == 0
	}
	counts := binread.Uvarints{Rest: r.Rest}
	p.index = int(counts.Next(recordbatch.MaxSize))
	p.total = int(counts.Next(recordbatch.MaxSize))
	return p, !counts.Failed && len(counts.Rest) == 0 && p.index < p.total
}
