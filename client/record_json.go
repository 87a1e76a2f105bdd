package client

import (
	"encoding/base64"
	"encoding/json"
	"time"
	"unicode/utf8"
)

// encodeJSON returns records as JSON lines.
func encodeJSON(records []Record, withTopic bool) ([]byte, error) {
	var body []byte
	for i := range records {
		fields, err := recordFields(&records[i])
		if err != nil {
			return nil, err
		}
		if withTopic {
			fields["topic"] = records[i].Topic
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

type jsonHeaders [][2]jsonBytes

func (pairs jsonHeaders) headers() (headers []Header) {
	for _, pair := range pairs {
		headers = append(headers, Header{string(pair[0]), pair[1]})
	}
	return headers
}

// jsonBytes is null, a string or {"$base64":"…"}.
type jsonBytes []byte

func (b *jsonBytes) UnmarshalJSON(data []byte) (err error) {
	if data[0] == '"' {
		var text string
		err = json.Unmarshal(data, &text)
		*b = []byte(text)
		return err
	}
	var wrapped map[string][]byte
	err = json.Unmarshal(data, &wrapped)
	*b = wrapped["$base64"]
	return err
}
