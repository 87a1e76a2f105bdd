package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"
)

const (
	// MaxRecordDepth limits the nesting of a record. Many JSON parsers stop at 64 levels, and a
	// response adds four.
	MaxRecordDepth = 60

	// MaxValues limits the fields and elements of a Protobuf or JSON Schema record that is converted.
	// Those libraries build the record in memory.
	MaxValues = 100_000
)

// ErrTooLarge reports that the result of a conversion exceeds the caller's limit.
var ErrTooLarge = errors.New("the converted record is too large")

var errTooManyValues = fmt.Errorf("more than %d fields and elements", MaxValues)

// Encoder converts JSON documents to records of one schema. It is safe for concurrent use.
type Encoder struct {
	header []byte
	encode func(dst []byte, document jsonValue, limit int) ([]byte, error)
	inTree bool // the document is built in memory
}

// Encoder returns an encoder that frames records with the given id. message names a Protobuf
// message; the empty name selects the file's first.
func (s *Schema) Encoder(id int32, message string) (*Encoder, error) {
	e := &Encoder{header: binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), inTree: s.format != Avro}
	switch {
	case s.noEncoder != nil:
		return nil, s.noEncoder
	case s.isOpaque():
		return nil, s.Flaw()
	case s.format == Protobuf:
		descriptor, err := s.proto.findMessage(message)
		if err != nil {
			return nil, err
		}
		e.header = appendMessageIndexes(e.header, descriptor)
		e.encode = func(dst []byte, document jsonValue, _ int) ([]byte, error) {
			return s.proto.encode(dst, descriptor, document)
		}
	case message != "":
		return nil, fmt.Errorf("a message name applies only to Protobuf, but the schema is %s", s.format)
	case s.format == Avro:
		e.encode = s.encodeAvro
	default:
		e.encode = s.encodeJSON
	}
	return e, nil
}

// WithoutEncoder returns a copy of s whose Encoder method fails with reason.
func (s *Schema) WithoutEncoder(reason error) *Schema {
	restricted := *s
	restricted.noEncoder = reason
	return &restricted
}

// AsStale returns a copy of s that was the latest version of its subject until the registry began to fail
// with cause. A document that it rejects may match a newer version.
func (s *Schema) AsStale(cause error) *Schema {
	marked := *s
	marked.stale = cause
	return &marked
}

// Stale returns the cause that was passed to AsStale, or nil.
func (s *Schema) Stale() error { return s.stale }

// Encode validates a JSON document and appends it to dst as a record of at most limit bytes. A
// document that does not match the schema yields a *FieldError. On error, dst is returned unchanged.
func (e *Encoder) Encode(dst, document []byte, limit int) ([]byte, error) {
	return appendBounded(dst, limit, func(end int) ([]byte, error) {
		v, values, err := compactJSON(document, MaxRecordDepth)
		if err != nil {
			return nil, err
		}
		if e.inTree && values > MaxValues {
			return nil, errTooManyValues
		}
		return e.encode(append(dst, e.header...), v, end)
	})
}

// Decode appends a frame's data to dst as compact JSON of at most limit bytes. On error, dst is
// returned unchanged.
func (s *Schema) Decode(dst []byte, f Frame, limit int) ([]byte, error) {
	return appendBounded(dst, limit, func(end int) ([]byte, error) {
		switch {
		case s.isOpaque() && s.format != JSON:
			return nil, s.Flaw()
		case s.format == Avro:
			return decodeAvro(dst, s.avro, f.payload, end)
		case s.format == Protobuf:
			return s.proto.decode(dst, f, end)
		}
		v, _, err := compactJSON(f.payload, MaxRecordDepth)
		return append(dst, v...), err
	})
}

// Workspace estimates the memory, besides its result, that converting size bytes takes in either
// direction.
func (s *Schema) Workspace(size int) int {
	const maxEscapedBytes, valueBytes = 6, 256
	if s.format == Avro {
		return maxEscapedBytes * size
	}
	return maxEscapedBytes*size + valueBytes*min(size/2, MaxValues)
}

// appendBounded runs a conversion, which may stop early once its output is longer than end.
func appendBounded(dst []byte, limit int, convert func(end int) ([]byte, error)) (out []byte, err error) {
	defer func() {
		if err != nil {
			out = dst
		}
	}()
	defer recoverAsError(&err)
	if out, err = convert(len(dst) + limit); errors.Is(err, ErrTooLarge) || err == nil && len(out) > len(dst)+limit {
		err = fmt.Errorf("%w: the limit is %d bytes", ErrTooLarge, limit)
	}
	return out, err
}

func (s *Schema) encodeJSON(dst []byte, document jsonValue, _ int) ([]byte, error) {
	tree, invalid := document.tree()
	if invalid != nil {
		return nil, invalid
	}
	// Each value may meet each subschema, as in a long oneOf. Only exponential work needs more.
	steps := 16*len(document) + s.totalBytes + min(2*countValues(tree)*s.json.subschemas, maxPairSteps)
	return append(dst, document...), validateJSON(s.json.root, tree, &steps)
}

// appendString appends text as a JSON string.
func appendString[T string | []byte](dst []byte, text T) []byte {
	dst = append(dst, '"')
	for i := range len(text) {
		dst = appendEscaped(dst, text[i])
	}
	return append(dst, '"')
}

// appendCodePoints appends bytes as Avro's JSON encoding does: as a string of one character a byte.
func appendCodePoints(dst, data []byte) []byte {
	dst = append(dst, '"')
	for _, c := range data {
		if c < utf8.RuneSelf {
			dst = appendEscaped(dst, c)
		} else {
			dst = utf8.AppendRune(dst, rune(c))
		}
	}
	return append(dst, '"')
}

func appendEscaped(dst []byte, c byte) []byte {
	const hex = "0123456789abcdef"
	switch {
	case c == '"' || c == '\\':
		return append(dst, '\\', c)
	case c >= ' ':
		return append(dst, c)
	case c == '\n':
		return append(dst, `\n`...)
	case c == '\t':
		return append(dst, `\t`...)
	}
	return append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
}

// appendFloat appends a number, or one of the strings that Avro and Protobuf use for the values
// that JSON lacks.
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch abs := math.Abs(f); {
	case math.IsNaN(f):
		return append(dst, `"NaN"`...)
	case math.IsInf(f, 1):
		return append(dst, `"Infinity"`...)
	case math.IsInf(f, -1):
		return append(dst, `"-Infinity"`...)
	case abs != 0 && (abs < 1e-6 || abs >= 1e15):
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// appendSeparator appends a comma unless dst ends with the start of an object or an array.
func appendSeparator(dst []byte) []byte {
	if last := dst[len(dst)-1]; last == '{' || last == '[' {
		return dst
	}
	return append(dst, ',')
}
