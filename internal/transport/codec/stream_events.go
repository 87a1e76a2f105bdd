package codec

import (
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// EventsType is the form in which brokers hand each other what goes into streams: items back to back,
//
//	kind:1 | partition:4 | offset:8 | length:4 | bytes
//
// with integers in big-endian.
const EventsType = "application/vnd.skein.events"

// eventEncoder makes the items of a poll of a group.
type eventEncoder struct {
	*core.Buffer
}

func (f *eventEncoder) Cost(r *recordbatch.Record) int {
	return r.Bytes() + core.EventHeaderSize + recordOverhead
}

func (f *eventEncoder) Append(r *core.RecordRun) int {
	if f.Empty() {
		f.Items = append(f.Items, len(f.Bytes))
	}
	for i := range r.Records {
		f.Bytes = appendRecordEvent(f.Bytes, r.Topic.Name, r.Partition, r.Version, r.Deliveries, &r.Records[i])
	}
	return len(r.Records)
}

func (f *eventEncoder) Finish() (string, [][]byte) { return EventsType, [][]byte{f.Bytes} }

func newEventEncoder(b *core.Buffer) core.Encoder { return &eventEncoder{Buffer: b} }

// appendRecordEvent appends a record as recordsEncoder shows it, with where it lies:
//
//	{"topic":"t","partition":0,"generation":1,"offset":7,…}
//
// deliveries is told when it is above 1; 0 is for records that are not delivered by themselves.
func appendRecordEvent(b []byte, topic string, p topology.Partition, v topology.Version, deliveries int, r *recordbatch.Record) []byte {
	start := len(b)
	kind := byte(core.EventRecord)
	if deliveries > 0 {
		kind = core.EventRetry
	}
	b = core.BeginEvent(b, kind, p, r.Offset)
	text := len(b)
	b = append(b, `{"topic":"`...)
	b = append(b, topic...) // names of topics need no escape
	b = append(b, `","partition":`...)
	b = strconv.AppendInt(b, int64(p), 10)
	b = append(b, `,"generation":`...)
	b = strconv.AppendUint(b, uint64(v), 10)
	if deliveries > 1 {
		b = append(b, `,"deliveries":`...)
		b = strconv.AppendInt(b, int64(deliveries), 10)
	}
	brace := len(b)
	b = appendRecord(b, r)
	b[brace] = ','
	for i := text; i < len(b); i++ { // a line break in JSON is space, and would end the line of the event
		if b[i] == '\n' || b[i] == '\r' {
			b[i] = ' '
		}
	}
	return core.EndEvent(b, start)
}
