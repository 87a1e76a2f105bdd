package recordjson

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// headerBlock is the number of headers allocated at a time.
const headerBlock = 4 * MaxHeaders

// CheckHeaderName rejects a name that clients may not give to a record header.
func CheckHeaderName(name string) error {
	if strings.HasPrefix(name, recordbatch.HiddenPrefix) {
		return fmt.Errorf("%w record header %.100q: names that begin with %s are reserved", topology.ErrInvalid, name, recordbatch.HiddenPrefix)
	}
	return topology.CheckName("record header", name)
}

// headerList parses the headers of a record and returns them after the default headers.
func (d *Decoder) headerList() ([]recordbatch.RecordHeader, error) {
	if len(d.headers) > headerBlock-MaxHeaders {
		d.headers = make([]recordbatch.RecordHeader, 0, headerBlock)
	}
	from := len(d.headers)
	d.headers = append(d.headers, d.defaults.Headers...)
	add := func(name, value []byte, err error) error {
		if err != nil {
			return err
		}
		if len(d.headers)-from >= MaxHeaders {
			return fmt.Errorf("a record may have at most %d", MaxHeaders)
		}
		h := recordbatch.RecordHeader{Key: string(name), Value: value}
		d.headers = append(d.headers, h)
		return CheckHeaderName(h.Key)
	}
	var err error
	switch s := &d.json; s.peek() {
	case 'n':
		err = s.word("null")
	case '{':
		err = s.uniqueFields(func(name []byte) error {
			value, err := d.scalar()
			return add(name, value, err)
		})
	case '[':
		err = s.elements(func() error {
			if s.peek() == '{' {
				return add(d.headerObject())
			}
			return add(d.headerPair())
		})
	default:
		err = s.unexpected("an object, an array of pairs or null")
	}
	return slices.Clip(d.headers[from:]), err
}

// headerPair parses ["name", value].
func (d *Decoder) headerPair() (name, value []byte, err error) {
	n := 0
	err = d.json.elements(func() (err error) {
		n++
		name = value
		value, err = d.scalar()
		return err
	})
	if err == nil && n != 2 {
		err = fmt.Errorf("expected a [name, value] pair, found %d elements", n)
	}
	return name, value, err
}

// headerObject parses {"key": "name", "value": value}, as Kafka tools write headers.
func (d *Decoder) headerObject() (name, value []byte, err error) {
	err = d.json.uniqueFields(func(field []byte) (err error) {
		switch string(field) {
		case "key", "name":
			name, err = d.json.str()
		case "value":
			value, err = d.scalar()
		default:
			err = fmt.Errorf("unknown field %.50q; expected key and value", field)
		}
		return err
	})
	return name, value, err
}

// errHeadersRead ends the scan of KeyAndHeaders.
var errHeadersRead = errors.New("headers read")

// KeyAndHeaders returns the key and the headers that a broker wrote into the JSON of a consumed
// record. A key that was decoded by its schema is returned as JSON. The value, which follows the
// headers, is not scanned. The result aliases b and is valid until Reset.
func (d *Decoder) KeyAndHeaders(b []byte) (r recordbatch.Record, err error) {
	s := &d.json
	s.reset(b)
	defer s.reset(nil) // d must not keep b alive
	isDecoded := false
	err = s.fields(func(name []byte) (err error) {
		switch string(name) {
		case "key":
			r.Key, err = s.value()
			return err
		case "keySchemaId":
			isDecoded = true
		case "headers":
			err = s.elements(d.appendHeader)
			return cmp.Or(err, errHeadersRead)
		}
		return s.skip()
	})
	if err != errHeadersRead {
		return r, cmp.Or(err, errors.New("the record has no headers field"))
	}
	r.Headers = d.headers
	if isDecoded {
		return r, nil
	}
	s.reset(r.Key)
	r.Key, err = d.scalar()
	return r, err
}

// appendHeader parses a stored header. Kafka clients may write names, and more headers, than
// headerList accepts.
func (d *Decoder) appendHeader() error {
	name, value, err := d.headerPair()
	d.headers = append(d.headers, recordbatch.RecordHeader{Key: string(name), Value: value})
	return err
}
