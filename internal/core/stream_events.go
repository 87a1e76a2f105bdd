package core

import (
	"encoding/binary"
	"errors"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Kinds of Event.
const (
	EventRecord  = 1 // Data is the record at Offset, as one line of JSON
	EventAdvance = 2 // the partition continues at Offset
	EventRetry   = 4 // a redelivered EventRecord, which does not move the position
	EventSkipped = 3 // an EventAdvance over unavailable records; Data is from:8 | reason
)

// Reasons in an EventSkipped.
const (
	SkipDamaged = "damaged" // no broker can read it any more
	SkipRemoved = "removed" // by retention
	SkipOutside = "outside" // the offset was past the end of the log
)

// EventHeaderSize is the size of kind:1 | partition:4 | offset:8 | length:4, all big-endian.
// Brokers exchange stream data as a sequence of events, each a header followed by its data.
const EventHeaderSize = 1 + 4 + 8 + 4

// Event is one decoded stream event. Data aliases the input.
type Event struct {
	Kind      byte
	Partition topology.Partition
	Offset    topology.Offset
	Data      []byte
}

// ErrMalformedEvents reports a truncated or invalid sequence of events.
var ErrMalformedEvents = errors.New("malformed stream events")

// NextEvent decodes the first event in b and returns the remaining bytes.
func NextEvent(b []byte) (it Event, rest []byte, err error) {
	if len(b) < EventHeaderSize {
		return it, nil, ErrMalformedEvents
	}
	it = Event{
		Kind: b[0], Partition: topology.Partition(binary.BigEndian.Uint32(b[1:])), Offset: topology.Offset(binary.BigEndian.Uint64(b[5:])),
	}
	size := binary.BigEndian.Uint32(b[13:])
	b = b[EventHeaderSize:]
	if it.Kind < EventRecord || it.Kind > EventRetry || it.Partition < 0 || it.Offset < 0 || uint64(size) > uint64(len(b)) || it.Kind == EventSkipped && size < 8 {
		return it, nil, ErrMalformedEvents
	}
	it.Data = b[:size:size]
	return it, b[size:], nil
}

// Skipped decodes the data of an EventSkipped.
func (it *Event) Skipped() (from topology.Offset, reason string) {
	return topology.Offset(binary.BigEndian.Uint64(it.Data)), string(it.Data[8:])
}

// BeginEvent appends an event header. If data follows, the caller must call EndEvent.
func BeginEvent(b []byte, kind byte, p topology.Partition, offset topology.Offset) []byte {
	b = append(b, kind)
	b = binary.BigEndian.AppendUint32(b, uint32(p))
	b = binary.BigEndian.AppendUint64(b, uint64(offset))
	return append(b, 0, 0, 0, 0)
}

// EndEvent fills in the length of the event that begins at start.
func EndEvent(b []byte, start int) []byte {
	binary.BigEndian.PutUint32(b[start+EventHeaderSize-4:], uint32(len(b)-start-EventHeaderSize))
	return b
}

// AppendAdvance appends an EventAdvance.
func AppendAdvance(b []byte, p topology.Partition, next topology.Offset) []byte {
	return BeginEvent(b, EventAdvance, p, next)
}

// AppendSkipped appends an EventSkipped for the offsets in [from, to).
func AppendSkipped(b []byte, p topology.Partition, from, to topology.Offset, reason string) []byte {
	start := len(b)
	b = BeginEvent(b, EventSkipped, p, to)
	b = binary.BigEndian.AppendUint64(b, uint64(from))
	b = append(b, reason...)
	return EndEvent(b, start)
}

// CheckEvents verifies that b is a sequence of well-formed events.
func CheckEvents(b []byte) error {
	for len(b) > 0 {
		_, rest, err := NextEvent(b)
		if err != nil {
			return err
		}
		b = rest
	}
	return nil
}
