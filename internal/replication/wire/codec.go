// Package wire defines the messages between a leader and its followers, and their encoding. Decoding
// validates every field, and a decoded message encodes to the same bytes.
//
// Each message is the payload of a frame of its kind. Integers are big-endian.
//
//	generation    start:8 | version:4
//	append        generation | run:16 | seq:8 | count:4 | count × (topic:16 | partition:4 | layout:4 | flags:1 |
//	              base:8 | high watermark:8 | log start:8 | size:4) | the batches, back to back
//	ack           generation | seq:8 | reason:1 | up to the end × (topic:16 | partition:4 | reason:1 | expected:8)
//	begin         generation | run:16 | session:8
//	ends          generation | session:8 | reason:1 | disk:16 | up to the end × (topic:16 | partition:4 | end:8)
//	heartbeat     generation | run:16 | sent:8 | [term:8] | up to the end × (topic:16 | partition:4 | high watermark:8 | log start:8)
//	heartbeat ack generation | sent:8 | reason:1 | full:1 | [term:8]
//
// Flag 1 marks a batch of an internal log. The frame carries the checksum.
package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	logSize       = 20
	entrySize     = logSize + 4 + 1 + 24 + 4
	rejectionSize = logSize + 1 + 8
	endSize       = logSize + 8
	markSize      = logSize + 16

	flagInternal = 1
)

// ErrMalformed reports a payload that is not a valid message.
var ErrMalformed = errors.New("malformed replication message")

var be = binary.BigEndian

func appendGen(b []byte, g topology.GenerationID) []byte {
	b = be.AppendUint64(b, uint64(g.Start))
	return be.AppendUint32(b, uint32(g.Version))
}

func appendLog(b []byte, l topology.LogID) []byte {
	b = append(b, l.Topic[:]...)
	return be.AppendUint32(b, uint32(l.Partition))
}

// AppendHead appends the payload of m to b, except for the record batches, which must follow in order.
func AppendHead(b []byte, m Message) []byte {
	switch m := m.(type) {
	case *Append:
		b = appendGen(b, m.Gen)
		b = append(b, m.Incarnation[:]...)
		b = be.AppendUint64(b, m.Seq)
		b = be.AppendUint32(b, uint32(len(m.Entries)))
		for i := range m.Entries {
			c := &m.Entries[i]
			b = appendLog(b, c.Log)
			b = be.AppendUint32(b, uint32(c.Layout))
			var flags byte
			if c.Internal {
				flags = flagInternal
			}
			b = append(b, flags)
			b = be.AppendUint64(b, uint64(c.Base))
			b = be.AppendUint64(b, uint64(c.HighWatermark))
			b = be.AppendUint64(b, uint64(c.Start))
			b = be.AppendUint32(b, uint32(len(c.Batch)))
		}
	case *Ack:
		b = appendGen(b, m.Gen)
		b = be.AppendUint64(b, m.Seq)
		b = append(b, byte(m.Reason))
		for _, r := range m.Rejected {
			b = appendLog(b, r.Log)
			b = append(b, byte(r.Reason))
			b = be.AppendUint64(b, uint64(r.Expected))
		}
	case *Begin:
		b = appendGen(b, m.Gen)
		b = append(b, m.Incarnation[:]...)
		b = be.AppendUint64(b, 0) // unused
	case *Ends:
		b = appendGen(b, m.Gen)
		b = be.AppendUint64(b, 0) // unused
		b = append(b, byte(m.Reason))
		b = append(b, m.Disk[:]...)
		for _, l := range m.Logs {
			b = appendLog(b, l.Log)
			b = be.AppendUint64(b, uint64(l.End))
		}
	case *Heartbeat:
		b = appendGen(b, m.Gen)
		b = append(b, m.Incarnation[:]...)
		b = be.AppendUint64(b, uint64(m.Sent))
		b = appendTerm(b, m.Term)
		for _, k := range m.Marks {
			b = appendLog(b, k.Log)
			b = be.AppendUint64(b, uint64(k.HighWatermark))
			b = be.AppendUint64(b, uint64(k.Start))
		}
	case *HeartbeatAck:
		b = appendGen(b, m.Gen)
		b = be.AppendUint64(b, uint64(m.Sent))
		b = append(b, byte(m.Reason))
		var full byte
		if m.Full {
			full = 1 + m.Depletion
		}
		b = appendTerm(append(b, full), m.Term)
	}
	return b
}

// appendTerm omits a zero term, as in a rejected heartbeat's response.
func appendTerm(b []byte, term time.Duration) []byte {
	if term == 0 {
		return b
	}
	return be.AppendUint64(b, uint64(term))
}

// reader decodes and validates the fields of a payload.
type reader struct{ binread.BigEndian }

// unused reads eight bytes that must be zero.
func (r *reader) unused() {
	if r.Uint64() != 0 {
		r.Failed = true
	}
}

// space reads 0 for a disk with space, and otherwise 1 plus its depletion.
func (r *reader) space() (full bool, depletion uint8) {
	const highest = 3
	state := r.Uint8()
	r.Failed = r.Failed || state > highest
	if state == 0 {
		return false, 0
	}
	return true, state - 1
}

// offset is never negative.
func (r *reader) offset() topology.Offset {
	o := topology.Offset(r.Uint64())
	r.Failed = r.Failed || o < 0
	return o
}

func (r *reader) id() (id uuid.UUID) {
	copy(id[:], r.Bytes(16))
	return id
}

func (r *reader) gen() topology.GenerationID {
	return topology.GenerationID{Start: token.Token(r.Uint64()), Version: topology.Version(r.Uint32())}
}

func (r *reader) log() topology.LogID {
	l := topology.LogID{Topic: r.id(), Partition: topology.Partition(r.Uint32())}
	r.Failed = r.Failed || l.Partition < 0
	return l
}

func (r *reader) reason() Reason {
	reason := Reason(r.Uint8())
	r.Failed = r.Failed || reason >= reasons
	return reason
}

// term reads an optional lease term, which only marks can follow.
func (r *reader) term() time.Duration {
	if len(r.Rest)%markSize == 0 {
		return 0
	}
	term := time.Duration(r.Uint64())
	r.Failed = r.Failed || term <= 0
	return term
}

// entries decodes the rest of the payload as entries of the given size.
func entries[T any](r *reader, size int, decode func() T) []T {
	if r.Failed = r.Failed || len(r.Rest)%size != 0; r.Failed || len(r.Rest) == 0 {
		return nil
	}
	list := make([]T, len(r.Rest)/size)
	for i := range list {
		list[i] = decode()
	}
	return list
}

// Decode parses a payload, which the record batches alias. All errors match ErrMalformed.
func Decode(kind byte, payload []byte) (Message, error) {
	r := reader{binread.BigEndian{Rest: payload}}
	var m Message
	switch kind {
	case KindAppend:
		a := &Append{}
		a.decode(&r)
		m = a
	case KindAck:
		a := &Ack{Gen: r.gen(), Seq: r.Uint64(), Reason: r.reason()}
		a.Rejected = entries(&r, rejectionSize, func() Rejection { return Rejection{Log: r.log(), Reason: r.reason(), Expected: r.offset()} })
		m = a
	case KindBegin:
		m = &Begin{Gen: r.gen(), Incarnation: r.id()}
		r.unused()
	case KindEnds:
		gen := r.gen()
		r.unused()
		e := &Ends{Gen: gen, Reason: r.reason(), Disk: r.id()}
		e.Logs = entries(&r, endSize, func() SpanEnd { return SpanEnd{Log: r.log(), End: r.offset()} })
		m = e
	case KindHeartbeat:
		h := &Heartbeat{Gen: r.gen(), Incarnation: r.id(), Sent: int64(r.Uint64()), Term: r.term()}
		h.Marks = entries(&r, markSize, func() Mark { return Mark{Log: r.log(), HighWatermark: r.offset(), Start: r.offset()} })
		m = h
	case KindHeartbeatAck:
		ack := &HeartbeatAck{Gen: r.gen(), Sent: int64(r.Uint64()), Reason: r.reason()}
		ack.Full, ack.Depletion = r.space()
		ack.Term = r.term()
		m = ack
	default:
		return nil, fmt.Errorf("%w: kind %d", ErrMalformed, kind)
	}
	if r.Failed || len(r.Rest) > 0 {
		return nil, fmt.Errorf("%w: kind %d of %d bytes", ErrMalformed, kind, len(payload))
	}
	return m, nil
}

// DecodeAppend is Decode for an Append. It reuses the memory of m.
func DecodeAppend(m *Append, payload []byte) error {
	r := reader{binread.BigEndian{Rest: payload}}
	if m.decode(&r); r.Failed || len(r.Rest) > 0 {
		return ErrMalformed
	}
	return nil
}

func (m *Append) decode(r *reader) {
	m.Gen, m.Incarnation, m.Seq = r.gen(), r.id(), r.Uint64()
	n := int64(r.Uint32())
	if m.Entries = m.Entries[:0]; r.Failed || n*entrySize > int64(len(r.Rest)) {
		r.Failed = true
		return
	}
	heads := reader{binread.BigEndian{Rest: r.Bytes(int(n) * entrySize)}}
	for range n {
		c := Entry{Log: heads.log(), Layout: topology.Layout(heads.Uint32())}
		flags := heads.Bytes(1)[0]
		c.Internal = flags&flagInternal != 0
		c.Base, c.HighWatermark, c.Start = heads.offset(), heads.offset(), heads.offset()
		size := heads.Uint32()
		if flags&^flagInternal != 0 || heads.Failed || uint64(size) > uint64(len(r.Rest)) {
			r.Failed = true
			return
		}
		c.Batch = r.Bytes(int(size))
		m.Entries = append(m.Entries, c)
	}
}
