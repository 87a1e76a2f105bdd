package recordjson

import "strconv"

// AppendDecodedValue appends a record's value that names a schema, and the fields that follow it.
// value is JSON unless reason says why it could not be decoded.
func AppendDecodedValue(b, value []byte, schemaID int32, reason string) []byte {
	return appendDecoded(b, value, `,"schemaId":`, schemaID, `,"decodeError":`, reason)
}

// AppendDecodedKey is AppendDecodedValue for a key.
func AppendDecodedKey(b, key []byte, schemaID int32, reason string) []byte {
	return appendDecoded(b, key, `,"keySchemaId":`, schemaID, `,"keyDecodeError":`, reason)
}

func appendDecoded(b, data []byte, idField string, schemaID int32, reasonField, reason string) []byte {
	if reason != "" {
		return AppendString(append(AppendBase64(b, data), reasonField...), []byte(reason))
	}
	return strconv.AppendInt(append(append(b, data...), idField...), int64(schemaID), 10)
}

// key parses a record's key: as its bytes, or with Schemas as JSON.
func (d *Decoder) key() ([]byte, error) {
	if !d.Schemas {
		return d.scalar()
	}
	s := &d.json
	if s.peek() == 'n' {
		return nil, s.word("null")
	}
	return s.value()
}

// PlainKey returns the bytes of a key that a Decoder with Schemas has emitted, as one without would
// have.
func PlainKey(key []byte) ([]byte, error) {
	var d Decoder
	d.json.reset(key)
	b, err := d.scalar()
	if len(b) == 0 {
		return nil, err
	}
	return b, err
}
