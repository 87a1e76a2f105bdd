package recordjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Limits of a record.
const (
	MaxHeaders   = 100
	MaxTimestamp = math.MaxInt64 / 1000 // in ms; the binary protocol must fit it into microseconds
)

// Error is a failure at a line of the input, counted from 1.
type Error struct {
	Line int
	Err  error
}

func (e *Error) Error() string { return fmt.Sprintf("line %d: %v", e.Line, e.Err) }
func (e *Error) Unwrap() error { return e.Err }

// Decoder parses records. The zero value is ready to use. It is not safe for concurrent use.
type Decoder struct {
	// IgnoredDestination is set by Decode if a record has a topic or partition but no offset. Such
	// a record is not consumer output, and its author probably expects it to be routed there.
	IgnoredDestination bool

	// Schemas means that the records are converted by a schema. A key may then be any JSON, and is
	// emitted as JSON. The fields that decoding adds to consumed records are ignored.
	Schemas bool

	routed   bool        // inside DecodeRouted
	to       destination // of the current record or envelope, if routed
	json     scanner
	defaults recordbatch.Record
	headers  []recordbatch.RecordHeader // current block; full blocks are kept alive by their records
}

// Reset invalidates the records emitted so far and reuses their memory. It may be called from emit.
func (d *Decoder) Reset() {
	d.json.arena = d.json.arena[:0]
	if cap(d.json.arena) > arenaBlock {
		d.json.arena = nil
	}
	clear(d.headers)
	d.headers = d.headers[:0]
}

// Decode calls emit for each record in b, which must be UTF-8. A record without a key or timestamp
// field gets that of defaults, and its headers follow those of defaults. Records alias b and stay
// valid until Reset. Errors, including those of emit, are wrapped in *Error.
func (d *Decoder) Decode(b []byte, defaults recordbatch.Record, emit func(recordbatch.Record) error) error {
	s := &d.json
	s.reset(bytes.TrimRight(b, " \t\r\n")) // truncated input is reported on its last line
	d.defaults, d.IgnoredDestination = defaults, false
	defer func() { s.b, d.defaults = nil, recordbatch.Record{} }()
	err := s.checkUTF8()
	for err == nil && s.i < len(s.b) {
		switch c := s.peek(); {
		case c == '[':
			err = s.elements(func() error { return d.object(emit, false) })
		case bytes.HasPrefix(s.b[s.i:], []byte(byteOrderMark)): // concatenated files have several
			s.i += len(byteOrderMark)
		default:
			err = d.object(emit, false)
		}
	}
	return s.locate(err)
}

// The fields seen in an object.
const (
	hasValue       = 1 << iota
	hasOption      // key, text, headers or timestamp
	hasDestination // topic or partition
	hasOffset
	hasRecords
)

// object parses a record or an envelope.
func (d *Decoder) object(emit func(recordbatch.Record) error, inEnvelope bool) error {
	s := &d.json
	if s.peek() != '{' {
		return s.unexpected(`a record such as {"value": ...}`)
	}
	indented := s.i+1 < len(s.b) && (s.b[s.i+1] == '\n' || s.b[s.i+1] == '\r')
	r, seen := d.defaults, 0
	var quoted, text bool
	outer := d.to
	defer func() { d.to = outer }()
	err := s.uniqueFields(func(name []byte) (err error) {
		switch string(name) {
		case "key":
			seen |= hasOption
			if r.Key, err = d.key(); len(r.Key) == 0 {
				r.Key = nil
			}
		case "value":
			seen |= hasValue
			quoted = s.peek() == '"'
			r.Value, err = d.value(indented)
		case "text":
			seen |= hasOption
			text, err = d.boolean()
		case "headers":
			seen |= hasOption
			r.Headers, err = d.headerList()
		case "timestamp":
			seen |= hasOption
			r.Timestamp, err = d.timestamp()
		case "topic":
			seen |= hasDestination
			err = d.topic(seen)
		case "partition":
			seen |= hasDestination
			err = d.partition(seen)
		case "offset":
			seen |= hasOffset
			err = s.skip()
		case "generation", "deliveries", "receipt", "token", "rangeIndex", "version", "startOffset", "start", "highWatermark", "next", "damaged":
			err = s.skip()
		case "id":
			err = d.skipJobID()
		case "schemaId", "keySchemaId", "decodeError", "keyDecodeError":
			if err = s.skip(); !d.Schemas {
				return fmt.Errorf("field %q marks a decoded record; produce it with a schema, or remove the field", name)
			}
		case "records", "values":
			if inEnvelope {
				return fmt.Errorf("%q cannot be nested", name)
			}
			seen |= hasRecords
			if string(name) == "values" {
				return s.elements(func() error { return d.bareValue(emit, indented) })
			}
			return s.elements(func() error { return d.object(emit, true) })
		default:
			if d.routed {
				return fmt.Errorf("unknown field %.50q; expected topic, partition, key, value, text, headers or timestamp", name)
			}
			return fmt.Errorf("unknown field %.50q; expected key, value, text, headers or timestamp", name)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case seen&hasRecords != 0 && seen&(hasValue|hasOption) != 0:
		return errors.New("key, value, text, headers and timestamp belong in each record, not beside the array")
	case seen&hasRecords != 0:
		return nil
	case seen&hasValue == 0:
		return errors.New(`missing field "value"; use null for a record without a value`)
	}
	if text && quoted {
		r.Value = s.unescape(r.Value[1 : len(r.Value)-1])
	}
	if seen&hasDestination != 0 && seen&hasOffset == 0 {
		d.IgnoredDestination = true
	}
	return emit(r)
}

// bareValue parses one of the "values" of a plain JSON poll response.
func (d *Decoder) bareValue(emit func(recordbatch.Record) error, indented bool) (err error) {
	if d.json.peek() == '"' {
		return errors.New(`a string in "values" could be text or a JSON string; poll with Accept: application/vnd.skein.records+json`)
	}
	r := d.defaults
	if r.Value, err = d.value(indented); err != nil {
		return err
	}
	return emit(r)
}

// value parses a record value. In a pretty-printed record the indentation is not part of the value.
func (d *Decoder) value(indented bool) ([]byte, error) {
	s := &d.json
	if s.peek() == 'n' {
		return nil, s.word("null")
	}
	if v, ok, err := d.wrapped(); ok || err != nil {
		return v, err
	}
	v, err := s.value()
	if err != nil || !indented || bytes.IndexByte(v, '\n') < 0 {
		return v, err
	}
	var compact bytes.Buffer
	err = json.Compact(&compact, v)
	return bytes.Clone(compact.Bytes()), err // the buffer is as large as the indented text
}

// wrapped parses {"$base64": "..."} or {"$text": "..."}. If anything else comes next, it consumes
// nothing and ok is false.
func (d *Decoder) wrapped() (b []byte, ok bool, err error) {
	s := &d.json
	from := s.i
	if s.peek() != '{' {
		return nil, false, nil
	}
	s.i++
	var name []byte
	if s.peek() == '"' {
		if name, err = s.str(); err != nil {
			return nil, false, err
		}
	}
	if string(name) != "$base64" && string(name) != "$text" {
		s.i = from
		return nil, false, nil
	}
	if err := s.take(':'); err != nil {
		return nil, false, err
	}
	if string(name) == "$base64" {
		b, err = s.base64()
	} else {
		b, err = s.str()
	}
	if err != nil {
		return nil, false, err
	}
	if err := s.take('}'); err != nil {
		return nil, false, fmt.Errorf("%w: %s must be the only field of its object", err, name)
	}
	return b, true, nil
}

// scalar parses a key or a header value. Only null yields nil.
func (d *Decoder) scalar() ([]byte, error) {
	s := &d.json
	switch s.peek() {
	case 'n':
		return nil, s.word("null")
	case '"':
		return s.str()
	case '{', '[':
		b, ok, err := d.wrapped()
		if err == nil && !ok {
			err = s.unexpected(`a string, a number, {"$base64": "..."} or null`)
		}
		return b, err
	default:
		return s.value()
	}
}

// skipJobID lets a received job be produced again. Any other id is the user's data, which must not be dropped.
func (d *Decoder) skipJobID() error {
	text, err := d.scalar()
	if err == nil {
		_, err = topology.ParseJobID(string(text))
	}
	if err != nil {
		return errors.New("unknown field; expected key, value, text, headers or timestamp")
	}
	return nil
}

func (d *Decoder) boolean() (bool, error) {
	c := d.json.peek()
	if c != 't' && c != 'f' && c != 'n' {
		return false, d.json.unexpected("true or false")
	}
	return c == 't', d.json.skip()
}

func (d *Decoder) timestamp() (int64, error) {
	text, err := d.scalar()
	if err != nil || text == nil {
		return d.defaults.Timestamp, err
	}
	ms, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		var t time.Time
		t, err = units.ParseTime(string(text), time.UTC)
		ms = t.UnixMilli()
	}
	if err != nil || ms < 0 || ms > MaxTimestamp {
		return 0, fmt.Errorf("expected an RFC 3339 time or whole milliseconds since the epoch (0 to %d), found %.40q", int64(MaxTimestamp), text)
	}
	return ms, nil
}
