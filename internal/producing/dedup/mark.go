package dedup

import (
	"encoding/binary"

	"github.com/skeinmq/skein/internal/recordbatch"
)

// idemHeader is the hidden header of the first record of a request in each chunk that holds records of it.
//
//	1:1 | key:16 | request:16 | time:8 | index varint | total varint
//
// key and request are digests, time is when the request was taken (ms since the epoch), total is how many records it
// has in this log, and index is the place of this record among them.
const (
	idemHeader  = recordbatch.HiddenPrefix + "idem"
	idemVersion = 1
	idemFixed   = 1 + 16 + 16 + 8
)

// idemMark is what marks the records of a request with an idempotency key. Several writes may share one, in turn.
type Mark struct {
	Key     Digest
	Request Digest
	Time    int64
	buf     []byte
	headers []recordbatch.RecordHeader
}

// mark adds the hidden header to r, which is record index of total. The header is good until the next call.
func (m *Mark) Apply(r *recordbatch.Record, index, total int) {
	b := append(m.buf[:0], idemVersion)
	b = append(b, m.Key[:]...)
	b = append(b, m.Request[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(m.Time))
	b = binary.AppendUvarint(b, uint64(index))
	b = binary.AppendUvarint(b, uint64(total))
	m.buf = b
	m.headers = append(append(m.headers[:0], r.Headers...), recordbatch.RecordHeader{Key: idemHeader, Value: b})
	r.Headers = m.headers
}

// idemPart is a mark as it is read back from a log.
type idemPart struct {
	key, request Digest
	time         int64
	index, total int
}

// parseMark reads the value of the hidden header.
func parseMark(b []byte) (p idemPart, ok bool) {
	if len(b) < idemFixed || b[0] != idemVersion {
		return p, false
	}
	copy(p.key[:], b[1:])
	copy(p.request[:], b[17:])
	p.time = int64(binary.BigEndian.Uint64(b[33:]))
	b = b[idemFixed:]
	index, n := binary.Uvarint(b)
	if n <= 0 {
		return p, false
	}
	total, k := binary.Uvarint(b[n:])
	if k <= 0 || n+k != len(b) || index >= total || total > recordbatch.MaxSize {
		return p, false
	}
	p.index, p.total = int(index), int(total)
	return p, true
}
