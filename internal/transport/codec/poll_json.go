package codec

import (
	"slices"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// jsonEncoder writes the plain JSON of docs/internals/wire.md, 5.2.2: an array with one object of record
// values per batch. Tokens and offsets are strings.
type jsonEncoder struct {
	*core.Buffer
}

func newJSONEncoder(b *core.Buffer) core.Encoder {
	f := &jsonEncoder{Buffer: b}
	f.Bytes = append(f.Bytes, '[')
	return f
}

func (f *jsonEncoder) Cost(r *recordbatch.Record) int { return len(r.Value) + 1 }

func (f *jsonEncoder) Append(r *core.RecordRun) int {
	b := f.Bytes
	if len(f.Items) > 0 {
		b = append(b, ',')
	}
	f.Items = append(f.Items, len(b))
	b = append(b, `{"topic":"`...)
	b = append(b, r.Topic.Name...) // topic names need no escaping
	b = append(b, `","token":"`...)
	b = strconv.AppendInt(b, int64(r.Topic.PollToken(r.Partition)), 10)
	b = append(b, `","rangeIndex":0,"version":`...)
	b = strconv.AppendUint(b, uint64(r.Version), 10)
	b = append(b, `,"startOffset":"`...)
	b = strconv.AppendInt(b, int64(r.Records[0].Offset), 10)
	b = append(b, `","values":[`...)
	for i := range r.Records {
		if i > 0 {
			b = append(b, ',')
		}
		if f.Raw {
			b = recordjson.AppendBytes(b, r.Records[i].Value)
		} else if f.DecodedAt(i).Value.Error != "" {
			b = recordjson.AppendBase64(b, r.Records[i].Value)
		} else {
			b, _ = recordjson.AppendValue(b, r.Records[i].Value, false)
		}
	}
	f.Bytes = append(b, "]}"...)
	return len(r.Records)
}

func (f *jsonEncoder) Finish() (string, [][]byte) {
	f.Bytes = append(f.Bytes, ']')
	return "application/json", [][]byte{f.Bytes}
}

// RecordsType is the media type of JSON records with keys, headers and timestamps.
const RecordsType = "application/vnd.skein.records+json"

// recordsEncoder is like jsonEncoder but writes whole records. Offsets are numbers; tokens are
// strings.
type recordsEncoder struct {
	*core.Buffer
}

func newRecordsEncoder(b *core.Buffer) core.Encoder {
	f := &recordsEncoder{Buffer: b}
	f.Bytes = append(f.Bytes, '[')
	return f
}

// PollEnvelopeType is the media type of a poll response that has its id in the body.
const PollEnvelopeType = "application/vnd.skein.poll+json"

// WithPollID wraps a response of PollRecordsJSON in an object that also has the poll id.
func WithPollID(p core.Payload, id string) core.Payload {
	head := append(recordjson.AppendString([]byte(`{"pollId":`), []byte(id)), `,"batches":`...)
	return core.Payload{ContentType: PollEnvelopeType, Parts: slices.Concat([][]byte{head}, p.Parts, [][]byte{{'}'}})}
}

// recordOverhead estimates the bytes that JSON adds to a record.
const recordOverhead = 64

func (f *recordsEncoder) Cost(r *recordbatch.Record) int { return r.Bytes() + recordOverhead }

func (f *recordsEncoder) Append(r *core.RecordRun) int {
	b := f.Bytes
	if len(f.Items) > 0 {
		b = append(b, ',')
	}
	f.Items = append(f.Items, len(b))
	b = append(b, `{"topic":"`...)
	b = append(b, r.Topic.Name...)
	b = append(b, `","partition":`...)
	b = strconv.AppendInt(b, int64(r.Partition), 10)
	b = append(b, `,"token":"`...)
	b = strconv.AppendInt(b, int64(r.Topic.PollToken(r.Partition)), 10)
	b = append(b, `","generation":`...)
	b = strconv.AppendUint(b, uint64(r.Version), 10)
	b = append(b, `,"startOffset":`...)
	b = strconv.AppendInt(b, int64(r.Records[0].Offset), 10)
	if r.Deliveries > 1 {
		b = append(b, `,"deliveries":`...)
		b = strconv.AppendInt(b, int64(r.Deliveries), 10)
	}
	b = append(b, `,"records":[`...)
	for i := range r.Records {
		if i > 0 {
			b = append(b, ',')
		}
		b = appendRecord(b, &r.Records[i], f.DecodedAt(i))
	}
	f.Bytes = append(b, "]}"...)
	return len(r.Records)
}

func (f *recordsEncoder) Finish() (string, [][]byte) {
	f.Bytes = append(f.Bytes, ']')
	return RecordsType, [][]byte{f.Bytes}
}

// appendRecord appends a record as an object:
//
//	{"offset":7,"timestamp":1700000000000,"key":"k","headers":[["h","v"]],"value":{"a":1}}
//
// The key and header values are strings, null, or {"$base64":"…"} if they are not UTF-8.
// recordjson.AppendValue encodes the value; "text":true marks one that is text rather than JSON.
// A decoded key or value is JSON, and is followed by its schema id.
func appendRecord(b []byte, r *recordbatch.Record, d core.DecodedRecord) []byte {
	b = append(b, `{"offset":`...)
	b = strconv.AppendInt(b, int64(r.Offset), 10)
	b = append(b, `,"timestamp":`...)
	b = strconv.AppendInt(b, r.Timestamp, 10)
	b = append(b, `,"key":`...)
	if d.Key.NamesSchema() {
		b = recordjson.AppendDecodedKey(b, r.Key, d.Key.SchemaID, d.Key.Error)
	} else {
		b = recordjson.AppendBytes(b, r.Key)
	}
	b = append(b, `,"headers":[`...)
	first := true
	for h := range r.VisibleHeaders() {
		if !first {
			b = append(b, ',')
		}
		first = false
		b = append(b, '[')
		b = recordjson.AppendBytes(b, []byte(h.Key))
		b = append(b, ',')
		b = recordjson.AppendBytes(b, h.Value)
		b = append(b, ']')
	}
	b = append(b, `],"value":`...)
	if d.Value.NamesSchema() {
		return append(recordjson.AppendDecodedValue(b, r.Value, d.Value.SchemaID, d.Value.Error), '}')
	}
	var isText bool
	if d.Raw {
		b, isText = recordjson.AppendRawValue(b, r.Value)
	} else {
		b, isText = recordjson.AppendValue(b, r.Value, true)
	}
	if isText {
		b = append(b, `,"text":true`...)
	}
	return append(b, '}')
}
