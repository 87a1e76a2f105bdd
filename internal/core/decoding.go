package core

import (
	"context"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// RecordDecoder converts the keys and values of one response to JSON, by their schemas. A response
// holds memory while it is built, so only Load waits for the registry.
type RecordDecoder interface {
	// Ready reports whether the first record can be decoded without a Load. If not, it notes the
	// missing schemas of all the records.
	Ready(topic string, records []recordbatch.Record) bool
	// Load fetches the missing schemas. If ctx ends first, later records that lack one are ready
	// too, and fail to decode.
	Load(ctx context.Context)
	// Decode appends the JSON of the key or value of the record that was last ready to dst, if it has a
	// schema. It calls reserve with the memory that it is about to use, and returns false if reserve does.
	Decode(dst []byte, r *recordbatch.Record, part RecordPart, reserve func(bytes int) bool) (_ []byte, _ Decoded, ok bool)
}

// RecordPart selects the key or the value of a record.
type RecordPart int

// The parts of a record that can have a schema.
const (
	RecordKey RecordPart = iota
	RecordValue
)

// Of returns the part's bytes.
func (p RecordPart) Of(r *recordbatch.Record) []byte {
	if p == RecordKey {
		return r.Key
	}
	return r.Value
}

// Decoded is the outcome of decoding a key or a value. It is zero if the record names no schema
// for it.
type Decoded struct {
	SchemaID int32  // may be 0 if Error is set
	Error    string // why the data was left as stored; at most MaxDecodeErrorBytes
}

// MaxDecodeErrorBytes limits Decoded.Error.
const MaxDecodeErrorBytes = 300

// NamesSchema reports whether the data was decoded or failed to decode.
func (d Decoded) NamesSchema() bool { return d != Decoded{} }

// IsJSON reports whether the data was replaced by JSON.
func (d Decoded) IsJSON() bool { return d.SchemaID != 0 && d.Error == "" }

// DecodedRecord is the outcome of decoding a record.
type DecodedRecord struct {
	Key, Value Decoded
	Raw        bool // the value must not be embedded as JSON; see Encoding.Raw
}

// DecodedAt returns the outcome for record i of the run that is being appended.
func (b *Buffer) DecodedAt(i int) DecodedRecord {
	if i < len(b.Decoded) {
		return b.Decoded[i]
	}
	return DecodedRecord{Raw: b.Raw}
}
