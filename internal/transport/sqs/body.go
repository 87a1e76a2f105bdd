package sqs

import (
	"bytes"
	"encoding/json"
	"unicode/utf16"
	"unicode/utf8"
)

// messageBody is a JSON string that decodes into the bytes of a record's value. encoding/json would
// examine each character again, and its result would have to be copied.
type messageBody []byte

// UnmarshalJSON relies on decodeRequest, which has checked the syntax, the UTF-8 and the surrogate pairs.
func (b *messageBody) UnmarshalJSON(literal []byte) error {
	if literal[0] != '"' {
		return json.Unmarshal(literal, new(string)) // accepts null, and names any other type
	}
	rest := literal[1 : len(literal)-1]
	body := make([]byte, 0, len(rest))
	for {
		at := bytes.IndexByte(rest, '\\')
		if at < 0 {
			*b = append(body, rest...)
			return nil
		}
		r, length := decodeEscape(rest[at:])
		body = append(body, rest[:at]...)
		body = utf8.AppendRune(body, r)
		rest = rest[at+length:]
	}
}

// decodeEscape returns the character and the length of the valid JSON escape that text begins with.
func decodeEscape(text []byte) (r rune, length int) {
	const short, long = len(`\n`), len(`\u0000`)
	switch text[1] {
	case 'b':
		return '\b', short
	case 'f':
		return '\f', short
	case 'n':
		return '\n', short
	case 'r':
		return '\r', short
	case 't':
		return '\t', short
	case 'u':
		r = escapedRune(text)
		if utf16.IsSurrogate(r) {
			return utf16.DecodeRune(r, escapedRune(text[long:])), 2 * long
		}
		return r, long
	}
	return rune(text[1]), short
}
