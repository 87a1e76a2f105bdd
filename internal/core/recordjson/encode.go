package recordjson

import (
	"bytes"
	"encoding/base64"
	"slices"
	"unicode/utf8"
)

// AppendValue appends the JSON form of the value of a record:
//
//   - null for null, and "" for an empty value
//   - JSON as it is, if it is UTF-8 and IsPortable
//   - other text as a string; isText is then true
//   - other bytes as {"$base64":"…"}
//
// With exact, so is JSON that stands for something else where a client unwraps this form: null, and such objects.
func AppendValue(b, value []byte, exact bool) (_ []byte, isText bool) {
	switch {
	case value == nil:
		return append(b, "null"...), false
	case !utf8.Valid(value):
		return AppendBase64(b, value), false
	case IsPortable(value):
		if exact && IsAmbiguous(value) {
			return AppendBase64(b, value), false
		}
		return append(b, value...), false
	case expandsTooMuch(value):
		return AppendBase64(b, value), false
	}
	return AppendString(b, value), true
}

// AppendRawValue is like AppendValue, but treats JSON as text, so that a parser keeps its exact bytes.
func AppendRawValue(b, value []byte) (_ []byte, isText bool) {
	start := len(b)
	b = AppendBytes(b, value)
	return b, b[start] == '"'
}

// AppendBytes appends what is a text mostly: null, a string, or {"$base64":"…"} where p is not UTF-8.
func AppendBytes(b, p []byte) []byte {
	switch {
	case p == nil:
		return append(b, "null"...)
	case utf8.Valid(p) && !expandsTooMuch(p):
		return AppendString(b, p)
	}
	return AppendBase64(b, p)
}

// maxEscapedBytes is the largest text that is a string however much its escapes enlarge it.
const maxEscapedBytes = 16 << 20

// expandsTooMuch reports whether text is very large and would be shorter in base64. Control
// characters take six bytes each, so such a record alone could exhaust a broker's memory.
func expandsTooMuch(text []byte) bool {
	if len(text) <= maxEscapedBytes {
		return false
	}
	added := 0
	for _, c := range text {
		switch {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			added++
		case c < ' ':
			added += 5
		}
	}
	return added > len(text)/3
}

// AppendBase64 appends p as {"$base64":"..."}.
func AppendBase64(b, p []byte) []byte {
	b = append(b, `{"$base64":"`...)
	b = base64.StdEncoding.AppendEncode(b, p)
	return append(b, `"}`...)
}

// IsAmbiguous reports whether a decoder would mistake valid JSON for a null value or a wrapper.
func IsAmbiguous(value []byte) bool { return isNull(value) || isWrapped(value) }

// isNull reports whether valid JSON is null, which is not the same as a record without a value.
func isNull(value []byte) bool { return string(bytes.Trim(value, " \t\r\n")) == "null" }

// isWrapped reports whether valid JSON is an object whose first key is, or by its escapes may be, $base64 or $text.
func isWrapped(value []byte) bool {
	v := bytes.TrimLeft(value, " \t\r\n")
	if v[0] != '{' {
		return false
	}
	v = bytes.TrimLeft(v[1:], " \t\r\n")
	key, _, ok := bytes.Cut(bytes.TrimPrefix(v, []byte{'"'}), []byte{'"'})
	return ok && (string(key) == "$base64" || string(key) == "$text" || bytes.IndexByte(key, '\\') >= 0)
}

// AppendString appends p, which is UTF-8, as a JSON string.
func AppendString(b, p []byte) []byte {
	const hex = "0123456789abcdef"
	if len(p) > 64<<10 { // growing escape by escape would leave several copies as garbage
		size := len(p) + 512 // for the rest of the record
		for _, c := range p {
			if c < ' ' {
				size += len(`\u0000`) - 1
			}
		}
		b = slices.Grow(b, size)
	}
	b = append(b, '"')
	for {
		n := plainBytes(p)
		if b = append(b, p[:n]...); n == len(p) {
			return append(b, '"')
		}
		c := p[n]
		p = p[n+1:]
		switch c {
		case '"', '\\':
			b = append(b, '\\', c)
		case '\n':
			b = append(b, '\\', 'n')
		case '\r':
			b = append(b, '\\', 'r')
		case '\t':
			b = append(b, '\\', 't')
		default:
			b = append(b, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
}
