package apiclient

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core/recordjson"
)

// Record is a record in a JSON response.
type Record struct {
	Offset    int64          `json:"offset"`
	Timestamp int64          `json:"timestamp"` // ms since the epoch
	Key       Value          `json:"key"`
	Headers   []RecordHeader `json:"headers"`
	Value     Value          `json:"value"`
	Text      bool           `json:"text"` // the value is text, not a JSON document
}

// Bytes returns the decoded value, or nil for null.
func (r *Record) Bytes() ([]byte, error) { return r.Value.Document(r.Text) }

// RecordHeader is a header of a Record.
type RecordHeader struct {
	Key   string
	Value Value
}

// UnmarshalJSON decodes [key, value].
func (h *RecordHeader) UnmarshalJSON(b []byte) error {
	var pair []json.RawMessage
	if err := json.Unmarshal(b, &pair); err != nil || len(pair) != 2 {
		return fmt.Errorf("a record header is not a pair of key and value: %.100s", b)
	}
	if err := json.Unmarshal(pair[0], &h.Key); err != nil {
		return fmt.Errorf("key of a record header: %w", err)
	}
	h.Value = Value(pair[1])
	return nil
}

// MarshalJSON encodes [key, value].
func (h RecordHeader) MarshalJSON() ([]byte, error) { return json.Marshal([]any{h.Key, h.Value}) }

// Value is the JSON encoding of a byte string: null, {"$base64":"..."}, {"$text":"..."}, a string,
// or other JSON that represents itself.
type Value json.RawMessage

// MarshalJSON returns v unchanged.
func (v Value) MarshalJSON() ([]byte, error) {
	if v == nil {
		return []byte("null"), nil
	}
	return v, nil
}

// UnmarshalJSON keeps a copy of b.
func (v *Value) UnmarshalJSON(b []byte) error {
	*v = append((*v)[:0], b...)
	return nil
}

func (v Value) isNull() bool { return len(v) == 0 || string(v) == "null" }

// Document decodes a record value. A string keeps its quotes unless text is true.
func (v Value) Document(text bool) ([]byte, error) {
	if !text && len(v) > 0 && v[0] == '"' {
		return v, nil
	}
	return v.Bytes()
}

// Bytes decodes a key or header value. It returns nil for null.
func (v Value) Bytes() ([]byte, error) {
	switch {
	case v.isNull():
		return nil, nil
	case v[0] == '"':
		var s string
		if err := json.Unmarshal(v, &s); err != nil {
			return nil, fmt.Errorf("decode a string value: %w", err)
		}
		return []byte(s), nil
	case v[0] == '{' && bytes.Contains(v, []byte(`"$`)):
		return v.unwrap()
	}
	return v, nil
}

// unwrap decodes an object whose only field is $base64 or $text, and returns others unchanged.
func (v Value) unwrap() ([]byte, error) {
	var object map[string]json.RawMessage
	if json.Unmarshal(v, &object) != nil || len(object) != 1 {
		return v, nil
	}
	var s string
	if raw, ok := object["$text"]; ok && json.Unmarshal(raw, &s) == nil {
		return []byte(s), nil
	}
	if raw, ok := object["$base64"]; ok && json.Unmarshal(raw, &s) == nil {
		b, err := base64.StdEncoding.DecodeString(s)
		if err != nil {
			return nil, fmt.Errorf("decode a $base64 value: %w", err)
		}
		return b, nil
	}
	return v, nil
}

// AppendText appends a record value that the broker stores as exactly b, even if b looks like JSON.
func AppendText(dst, b []byte) []byte {
	if b == nil || !utf8.Valid(b) {
		return recordjson.AppendBytes(dst, b)
	}
	return append(recordjson.AppendString(append(dst, `{"$text":`...), b), '}')
}

// AppendKey appends a record key, in base64 unless it is text without control characters.
func AppendKey(dst, b []byte) []byte {
	if bytes.ContainsFunc(b, unicode.IsControl) {
		return recordjson.AppendBase64(dst, b)
	}
	return recordjson.AppendBytes(dst, b)
}
