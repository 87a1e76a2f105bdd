package schema

import (
	"encoding/binary"
	"errors"
	"strconv"

	"github.com/google/uuid"
)

// The record headers in which Confluent's serializers can name a schema.
const (
	KeyHeader   = "__key_schema_id"
	ValueHeader = "__value_schema_id"
)

const (
	idBytes   = 1 + 4  // a zero byte and a big-endian id
	guidBytes = 1 + 16 // the byte 1 and a UUID
)

// Ref names a registered schema by its ID or, if that is 0, by its GUID.
type Ref struct {
	ID   int32
	GUID uuid.UUID
	// Scope is a qualified subject, for an ID that several contexts of the registry have.
	Scope string
}

func (r Ref) String() string {
	if r.ID == 0 {
		return r.GUID.String()
	}
	return strconv.Itoa(int(r.ID))
}

// Registered is a schema and its id in the registry.
type Registered struct {
	*Schema
	ID int32
}

// Frame is a key or a value in Confluent's framing. It aliases the record.
type Frame struct {
	Ref Ref
	Err error // set instead of the other fields if the header is malformed

	payload []byte
	indexes []byte // what follows Ref in a header; nil if Protobuf's message indexes start the payload
}

var errMalformedHeader = errors.New("the schema header holds neither a GUID nor an id")

// ParseFrame reports whether a key or a value names a schema. header is the value of the record's
// last KeyHeader or ValueHeader, or nil. As in Confluent's deserializers, it takes precedence over
// an id before the data, and null data has no schema.
func ParseFrame(data, header []byte) (_ Frame, ok bool) {
	if header == nil || data == nil {
		if id, ok := readID(data); ok {
			return Frame{Ref: Ref{ID: id}, payload: data[idBytes:]}, true
		}
		return Frame{}, false
	}
	if id, ok := readID(header); ok {
		return Frame{Ref: Ref{ID: id}, payload: data, indexes: header[idBytes:]}, true
	}
	if len(header) < guidBytes || header[0] != 1 {
		return Frame{Err: errMalformedHeader}, true
	}
	return Frame{Ref: Ref{GUID: uuid.UUID(header[1:guidBytes])}, payload: data, indexes: header[guidBytes:]}, true
}

// readID accepts only positive ids, so most binary data that merely starts with zeros is not
// mistaken for a frame.
func readID(b []byte) (id int32, ok bool) {
	if len(b) < idBytes || b[0] != 0 {
		return 0, false
	}
	id = int32(binary.BigEndian.Uint32(b[1:]))
	return id, id > 0
}

// Size returns the length of the encoded data.
func (f Frame) Size() int { return len(f.payload) }
