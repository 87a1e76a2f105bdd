package recordjson

import (
	"errors"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// Limits of portable JSON. Many parsers stop at 64 levels and at the range of a float64, and one
// record must not make a whole response unreadable.
const (
	MaxPortableDepth  = 60
	MaxPortableNumber = 300 // characters
)

// errNotPortable replaces all errors in portable mode, so that rejecting plain text allocates nothing.
var errNotPortable = errors.New("not portable JSON")

// IsPortable reports whether b is one JSON value that is within the limits above and has no
// unpaired surrogate. It does not validate UTF-8.
func IsPortable(b []byte) bool {
	r := scanner{b: b, portable: true}
	return r.skip() == nil && r.end() == nil
}

func isPortableNumber(text []byte, hasExponent bool) bool {
	if !hasExponent || len(text) > MaxPortableNumber {
		return len(text) <= MaxPortableNumber
	}
	_, err := strconv.ParseFloat(string(text), 64)
	return err == nil
}

// lowSurrogate moves past the second half of a surrogate pair, if first requires one.
func (r *scanner) lowSurrogate(first rune) error {
	if !utf16.IsSurrogate(first) {
		return nil
	}
	b := r.b[r.i:]
	if len(b) < 6 || b[0] != '\\' || b[1] != 'u' || utf16.DecodeRune(first, hex4(b[2:])) == utf8.RuneError {
		return errNotPortable
	}
	r.i += 6
	return nil
}
