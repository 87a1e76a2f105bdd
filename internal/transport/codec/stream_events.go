package codec

import (
	"bytes"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/search"
	"github.com/skeinmq/skein/internal/core/topology"
)

// EventsType is the media type of stream events between brokers. See core.EventHeaderSize for the
// layout.
const EventsType = "application/vnd.skein.events"

// eventEncoder encodes records as stream events.
type eventEncoder struct {
	*core.Buffer
	filter *search.Matcher // nil keeps all records
}

func (f *eventEncoder) Cost(r *recordbatch.Record) int {
	return r.Bytes() + core.EventHeaderSize + recordOverhead
}

func (f *eventEncoder) Append(r *core.RecordRun) int {
	if f.Empty() {
		f.Items = append(f.Items, len(f.Bytes))
	}
	for i := range r.Records {
		if f.filter != nil && !f.filter.Match(&r.Records[i]) {
			f.Bytes = core.AppendAdvance(f.Bytes, r.Partition, r.Records[i].Offset+1)
			continue
		}
		f.Bytes = appendRecordEvent(f.Bytes, r.Topic.Name, r.Partition, r.Version, r.Deliveries, &r.Records[i], f.DecodedAt(i))
	}
	return len(r.Records)
}

func (f *eventEncoder) Finish() (string, [][]byte) { return EventsType, [][]byte{f.Bytes} }

func newEventEncoder(b *core.Buffer) core.Encoder { return &eventEncoder{Buffer: b} }

// FilterEvents returns a replacement for Events.New whose encoder passes over the records that q does
// not select. q must be valid, and must not name hidden headers.
func FilterEvents(q search.Query) func(*core.Buffer) core.Encoder {
	return func(b *core.Buffer) core.Encoder {
		filter, _ := search.New(q) // each response needs its own
		return &eventEncoder{Buffer: b, filter: filter}
	}
}

// EventHasKey returns a function that reports whether the data of an event is a record with exactly this
// key. A key that was decoded by its schema is never equal, because the schema's id follows it.
func EventHasKey(key string) func(data []byte) bool {
	want := append(recordjson.AppendBytes(nil, []byte(key)), `,"headers":`...)
	return func(data []byte) bool {
		_, rest, _ := bytes.Cut(data, []byte(`,"key":`)) // only the topic's name and numbers precede it
		return bytes.HasPrefix(rest, want)
	}
}

// appendRecordEvent appends an event with the record's JSON, extended by its location:
//
//	{"topic":"t","partition":0,"generation":1,"offset":7,…}
//
// deliveries is 0 unless the record is a retry, and is included if it is above 1.
func appendRecordEvent(b []byte, topic string, p topology.Partition, v topology.Version, deliveries int, r *recordbatch.Record, d core.DecodedRecord) []byte {
	start := len(b)
	kind := byte(core.EventRecord)
	if deliveries > 0 {
		kind = core.EventRetry
	}
	b = core.BeginEvent(b, kind, p, r.Offset)
	text := len(b)
	b = append(b, `{"topic":"`...)
	b = append(b, topic...) // topic names need no escaping
	b = append(b, `","partition":`...)
	b = strconv.AppendInt(b, int64(p), 10)
	b = append(b, `,"generation":`...)
	b = strconv.AppendUint(b, uint64(v), 10)
	if deliveries > 1 {
		b = append(b, `,"deliveries":`...)
		b = strconv.AppendInt(b, int64(deliveries), 10)
	}
	brace := len(b)
	b = appendRecord(b, r, d)
	b[brace] = ','
	for i := text; i < len(b); i++ { // JSON line breaks are whitespace, but would end the SSE line
		if b[i] == '\n' || b[i] == '\r' {
			b[i] = ' '
		}
	}
	return core.EndEvent(b, start)
}
