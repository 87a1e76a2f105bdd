package recordjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
)

// ProxyFormat is an embedded format of Confluent REST Proxy's v1 and v2 produce requests.
type ProxyFormat int

const (
	ProxyJSON   ProxyFormat = iota // keys and values are any JSON
	ProxyBinary                    // keys and values are base64 strings
)

// ProxyRecord is an element of such a request's "records". Null and missing fields are nil.
type ProxyRecord struct {
	Key, Value []byte
	Partition  *int32
}

// DecodeProxy calls emit for each record of a REST Proxy request, which must be UTF-8:
//
//	{"records": [{"key": K, "value": V, "partition": P}, ...]}
//
// A JSON value is returned as it is written. A JSON key is returned without white space and, as in
// Decode, a string without its quotes, unless d.Schemas is set. Records alias b and stay valid until
// Reset. Errors, including those of emit, are wrapped in *Error.
func (d *Decoder) DecodeProxy(b []byte, format ProxyFormat, emit func(ProxyRecord) error) error {
	s := &d.json
	s.reset(bytes.TrimRight(b, " \t\r\n")) // truncated input is reported on its last line
	defer func() { s.b = nil }()
	err := s.checkUTF8()
	if err == nil {
		err = d.proxyRequest(format, emit)
	}
	if err == nil {
		err = s.end()
	}
	return s.locate(err)
}

func (d *Decoder) proxyRequest(format ProxyFormat, emit func(ProxyRecord) error) error {
	s := &d.json
	if s.peek() != '{' {
		return s.unexpected(`{"records": [...]}`)
	}
	hasRecords := false
	err := s.uniqueFields(func(name []byte) error {
		switch string(name) {
		case "records":
			hasRecords = true
			return s.elements(func() error { return d.proxyRecord(format, emit) })
		case "key_schema", "key_schema_id", "value_schema", "value_schema_id": // for other formats
			return s.skip()
		default:
			return fmt.Errorf("unknown field %.50q; expected records", name)
		}
	})
	if err == nil && !hasRecords {
		return errors.New(`missing field "records"`)
	}
	return err
}

func (d *Decoder) proxyRecord(format ProxyFormat, emit func(ProxyRecord) error) error {
	s := &d.json
	if s.peek() != '{' {
		return s.unexpected(`a record such as {"value": ...}`)
	}
	var r ProxyRecord
	hasData := false
	err := s.uniqueFields(func(name []byte) (err error) {
		switch string(name) {
		case "key":
			hasData = true
			r.Key, err = d.proxyKey(format)
		case "value":
			hasData = true
			r.Value, err = d.proxyData(format)
		case "partition":
			r.Partition, err = d.proxyPartition()
		default:
			return fmt.Errorf("unknown field %.50q; expected key, value or partition", name)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !hasData {
		return errors.New(`missing field "value"; use null for a record without a value`)
	}
	if len(r.Key) == 0 {
		r.Key = nil
	}
	return emit(r)
}

// proxyData parses a key or a value. Only null yields nil.
func (d *Decoder) proxyData(format ProxyFormat) ([]byte, error) {
	s := &d.json
	if s.peek() == 'n' {
		return nil, s.word("null")
	}
	if format == ProxyJSON {
		return s.value()
	}
	data, err := s.base64()
	if errors.Is(err, errBase64) {
		return nil, errors.New("must be a string of standard base64 with padding")
	}
	return data, err
}

func (d *Decoder) proxyKey(format ProxyFormat) ([]byte, error) {
	key, err := d.proxyData(format)
	if err != nil || key == nil || format == ProxyBinary {
		return key, err
	}
	switch {
	case key[0] == '"' && !d.Schemas:
		return d.json.unescape(key[1 : len(key)-1]), nil
	case key[0] == '{', key[0] == '[': // its layout must not choose the partition
		var compact bytes.Buffer
		err := json.Compact(&compact, key)
		return bytes.Clone(compact.Bytes()), err // the buffer is as large as the indented text
	default:
		return key, nil
	}
}

func (d *Decoder) proxyPartition() (*int32, error) {
	text, err := d.scalar()
	if err != nil || text == nil {
		return nil, err
	}
	n, err := strconv.ParseUint(string(text), 10, 31)
	if err != nil {
		return nil, fmt.Errorf("expected a partition number, found %.40q", text)
	}
	return new(int32(n)), nil
}
