package client

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"time"
	"unicode/utf8"
)

// recordsMedia is the media type of JSON records.
const recordsMedia = "application/vnd.skein.records+json"

// encodeJSON returns records as JSON lines.
func encodeJSON(records []Record, withTopic bool, schemas Schemas) ([]byte, error) {
	var body []byte
	for i := range records {
		r := &records[i]
		fields, err := recordFields(r)
		if err != nil {
			return nil, err
		}
		if r.Key != nil && schemas.convertsKey(r.Topic) {
			if !json.Valid(r.Key) {
				return nil, invalid("key %.100q of record %d: must be JSON, because it has a schema", r.Key, i)
			}
			fields["key"] = json.RawMessage(r.Key)
		}
		if withTopic {
			fields["topic"] = r.Topic
		}
		line, err := json.Marshal(fields)
		if err != nil {
			return nil, err
		}
		body = append(append(body, line...), '\n')
	}
	return body, nil
}

// recordFields returns the members of a JSON record, without its topic.
func recordFields(r *Record) (map[string]any, error) {
	binary := func(b []byte) any {
		if b == nil {
			return nil
		}
		return map[string]string{"$base64": base64.StdEncoding.EncodeToString(b)}
	}
	headers := [][]any{}
	for _, h := range r.Headers {
		if !utf8.ValidString(h.Name) {
			return nil, invalid("header name %q: must be UTF-8", h.Name)
		}
		headers = append(headers, []any{h.Name, binary(h.Value)})
	}
	fields := map[string]any{"key": binary(r.Key), "value": binary(r.Value), "headers": headers}
	if !r.Timestamp.IsZero() {
		fields["timestamp"] = r.Timestamp.UnixMilli()
	}
	return fields, nil
}

// recordJSON is a record in the response to a request with raw=true.
type recordJSON struct {
	Topic             string
	Partition         int32
	Offset, Timestamp int64
	Deliveries        int
	Key, Value        jsonBytes
	Headers           jsonHeaders
}

func (r *recordJSON) record() Record {
	return Record{
		Topic: r.Topic, Key: r.Key, Value: r.Value, Headers: r.Headers.headers(), Timestamp: time.UnixMilli(r.Timestamp),
		Partition: r.Partition, Offset: r.Offset, Deliveries: r.Deliveries,
	}
}

// decodedJSON is a record in the response to a request with decode=true.
type decodedJSON struct {
	recordJSON
	Key, Value                  json.RawMessage
	Text                        bool // Value is a string that stands for its content
	SchemaID, KeySchemaID       int
	DecodeError, KeyDecodeError string
}

func (r *decodedJSON) record() (Record, error) {
	record := r.recordJSON.record()
	decoded := Decoded{SchemaID: r.SchemaID, KeySchemaID: r.KeySchemaID, Error: r.DecodeError, KeyError: r.KeyDecodeError}
	if decoded != (Decoded{}) {
		record.Decoded = &decoded
	}

	isWrapped := r.Text || isWrapper(r.Value)
	var keyErr, valueErr error
	record.Key, keyErr = unwrapJSON(r.Key, r.KeySchemaID == 0)
	record.Value, valueErr = unwrapJSON(r.Value, r.SchemaID == 0 && isWrapped)
	return record, errors.Join(keyErr, valueErr)
}

// isWrapper reports whether a value stands for null or for bytes. A stored document that looks like such a
// wrapper is itself sent as text or base64.
func isWrapper(value json.RawMessage) bool {
	return string(value) == "null" || bytes.HasPrefix(value, []byte(`{"$base64":`))
}

// unwrapJSON returns the bytes that text stands for if it is wrapped as jsonBytes, and otherwise text.
func unwrapJSON(text json.RawMessage, isWrapped bool) ([]byte, error) {
	if !isWrapped || text == nil {
		return text, nil
	}
	var b jsonBytes
	err := b.UnmarshalJSON(text) // text is valid JSON, so it need not be checked again
	return b, err
}

type jsonHeaders [][2]jsonBytes

func (pairs jsonHeaders) headers() (headers []Header) {
	for _, pair := range pairs {
		headers = append(headers, Header{string(pair[0]), pair[1]})
	}
	return headers
}

// jsonBytes is null, a string or {"$base64":"…"}.
type jsonBytes []byte

func (b *jsonBytes) UnmarshalJSON(data []byte) error {
	if data[0] == '"' {
		// In valid JSON, the only error is invalid UTF-8. That is replaced, as by json.Unmarshal.
		*b, _ = jsontext.AppendUnquote(make([]byte, 0, len(data)), data)
		return nil
	}
	var wrapped map[string][]byte
	err := json.Unmarshal(data, &wrapped)
	*b = wrapped["$base64"]
	return err
}
