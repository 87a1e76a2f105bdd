package records

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"unicode/utf8"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// appendJSON appends the record as one line of JSON that "produce --records" accepts. A JSON value
// is embedded; other text becomes a string, marked by "text":true.
func appendJSON(dst []byte, r *client.Record, d core.DecodedRecord) []byte {
	dst = append(dst, `{"topic":`...)
	dst = recordjson.AppendString(dst, []byte(r.Topic))
	dst = append(dst, `,"partition":`...)
	dst = strconv.AppendInt(dst, int64(r.Partition), 10)
	dst = append(dst, `,"offset":`...)
	dst = strconv.AppendInt(dst, r.Offset, 10)
	dst = append(dst, `,"timestamp":`...)
	dst = strconv.AppendInt(dst, r.Timestamp.UnixMilli(), 10)
	dst = append(dst, `,"key":`...)
	if d.Key.NamesSchema() {
		dst = recordjson.AppendDecodedKey(dst, r.Key, d.Key.SchemaID, d.Key.Error)
	} else {
		dst = recordjson.AppendBytes(dst, r.Key)
	}
	dst = appendHeadersField(dst, r.Headers)
	if r.Deliveries > 1 {
		dst = append(dst, `,"deliveries":`...)
		dst = strconv.AppendInt(dst, int64(r.Deliveries), 10)
	}
	dst = append(dst, `,"value":`...)
	if d.Value.NamesSchema() {
		return append(recordjson.AppendDecodedValue(dst, r.Value, d.Value.SchemaID, d.Value.Error), '}', '\n')
	}
	dst, isText := appendDocument(dst, r.Value)
	if isText {
		dst = append(dst, `,"text":true`...)
	}
	return append(dst, '}', '\n')
}

// appendHeadersField appends a comma and the field "headers", unless there are none.
func appendHeadersField(dst []byte, headers []client.Header) []byte {
	if len(headers) == 0 {
		return dst
	}
	dst = append(dst, `,"headers":[`...)
	for i, h := range headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, '[')
		dst = recordjson.AppendBytes(dst, []byte(h.Name))
		dst = append(dst, ',')
		dst = recordjson.AppendBytes(dst, h.Value)
		dst = append(dst, ']')
	}
	return append(dst, ']')
}

// appendDocument is like recordjson.AppendValue, but it writes JSON on one line and does not limit
// its depth or its numbers.
func appendDocument(dst, value []byte) (_ []byte, isText bool) {
	switch {
	case value == nil:
		return append(dst, "null"...), false
	case !utf8.Valid(value):
		return recordjson.AppendBase64(dst, value), false
	case !json.Valid(value), hasLoneSurrogate(value):
		return recordjson.AppendString(dst, value), true
	case recordjson.IsAmbiguous(value):
		return recordjson.AppendBase64(dst, value), false
	case bytes.IndexByte(value, '\n') < 0 && bytes.IndexByte(value, '\r') < 0:
		return append(dst, value...), false
	}
	out := bytes.NewBuffer(dst)
	if err := json.Compact(out, value); err != nil { // unreachable, since value is valid
		return recordjson.AppendBase64(dst, value), false
	}
	return out.Bytes(), false
}

// escapes matches JSON escapes so that a surrogate pair is one match, and a lone surrogate is a
// match of six bytes.
var escapes = regexp.MustCompile(`\\[^u]|\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[dD][89a-fA-F]..`)

// hasLoneSurrogate reports whether valid JSON has an unpaired surrogate in a string. jq and other
// parsers stop at one.
func hasLoneSurrogate(value []byte) bool {
	return bytes.Contains(value, []byte(`\u`)) &&
		slices.ContainsFunc(escapes.FindAll(value, -1), func(e []byte) bool { return len(e) == len(`\uXXXX`) })
}
