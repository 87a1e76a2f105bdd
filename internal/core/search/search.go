// Package search selects records by their content and timestamp. A Matcher takes its texts exactly, for
// the filters of queues and streams. Typed serves the searches of the console and "broker consume".
//
// A query matches records as those two show them: binary content also matches its hexadecimal form,
// and callers decode keys and values that have a schema before they call Match.
package search

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// MaxTextBytes limits each text of a Query.
const MaxTextBytes = 4 << 10

// Query selects the records that meet all of its conditions. A zero field sets no condition.
type Query struct {
	// Contains occurs in the value, the key or a header's value, in any case and with or
	// without JSON's escapes.
	Contains string
	// Key is the whole key. A key that is a JSON string also matches without its quotes,
	// and JSON also matches without its whitespace, as decoded keys have none.
	Key string
	// Headers must all be present. Each is NAME, NAME=VALUE or NAME: VALUE.
	Headers []string
	// Field compares a field of a JSON value, as in `items[0].sku = "wool"`. A record without the
	// field never matches.
	Field string
	// Since and Until select the record timestamps in [Since, Until).
	Since, Until time.Time
}

// Matcher applies a Query. It is not safe for concurrent use.
type Matcher struct {
	query     Query
	field     *field   // nil without Query.Field
	spellings [][]byte // of Contains, in lower case
	unicode   bool     // Contains is not ASCII
	binary    []byte   // Contains as hexadecimal, or nil
	key       [][]byte // plain, quoted and, for JSON, compact
	binaryKey []byte
	lower     []byte // scratch
	unescaped []byte // scratch
}

// New compiles q.
func New(q Query) (*Matcher, error) {
	for _, text := range append([]string{q.Contains, q.Key, q.Field}, q.Headers...) {
		if len(text) > MaxTextBytes {
			return nil, fmt.Errorf("%.20q is longer than %d bytes", text, MaxTextBytes)
		}
	}
	if !q.Since.IsZero() && !q.Until.IsZero() && !q.Since.Before(q.Until) {
		return nil, fmt.Errorf("the end time %s is not after the start time %s", q.Until.Format(time.RFC3339), q.Since.Format(time.RFC3339))
	}
	if q.Field != "" {
		if _, err := parseField(q.Field); err != nil {
			return nil, fmt.Errorf("field %.60q: %w", q.Field, err)
		}
	}
	return compile(q), nil
}

// compile requires a valid Query.Field.
func compile(q Query) *Matcher {
	m := &Matcher{
		query: q, binary: parseHex(q.Contains), binaryKey: parseHex(q.Key),
		unicode: strings.ContainsFunc(q.Contains, func(r rune) bool { return r >= utf8.RuneSelf }),
		key:     [][]byte{[]byte(q.Key), []byte(`"` + q.Key + `"`)},
	}
	if compact := new(bytes.Buffer); json.Compact(compact, []byte(q.Key)) == nil && strings.ContainsAny(q.Key[:1], "{[") {
		m.key = append(m.key, compact.Bytes())
	}
	for _, text := range spellingsOf(q.Contains) {
		m.spellings = append(m.spellings, bytes.Clone(m.toLower([]byte(text))))
	}
	if q.Field != "" {
		m.field, _ = parseField(q.Field)
	}
	return m
}

var (
	afterName = regexp.MustCompile(`": ?`)
	jsonToken = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|[,:]|\s+`) // a string, a separator or whitespace
)

// spellingsOf returns text with and without spaces after JSON's separators, as encoders differ.
// Text that is copied from indented JSON must find its record.
func spellingsOf(text string) []string {
	all := []string{text, afterName.ReplaceAllString(text, `":`), afterName.ReplaceAllString(text, `": `)}
	if afterName.MatchString(text) {
		all = append(all, respace(text, ""), respace(text, " "))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// respace removes the whitespace between the tokens of a piece of JSON, and adds space after each separator.
func respace(text, space string) string {
	return jsonToken.ReplaceAllStringFunc(text, func(token string) string {
		switch token[0] {
		case '"':
			return token
		case ',', ':':
			return token + space
		}
		return ""
	})
}

// parseHex returns nil unless text is pairs of hexadecimal digits and any spaces.
func parseHex(text string) []byte {
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	if err != nil || len(b) == 0 {
		return nil
	}
	return b
}

// IsBinary reports whether b cannot be shown as text.
func IsBinary(b []byte) bool {
	return !utf8.Valid(b) || bytes.ContainsFunc(b, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

// Match reports whether r meets all conditions. r must not have hidden headers.
func (m *Matcher) Match(r *recordbatch.Record) bool {
	q := &m.query
	switch at := time.UnixMilli(r.Timestamp); {
	case !q.Since.IsZero() && r.Timestamp < q.Since.UnixMilli(), !q.Until.IsZero() && !at.Before(q.Until):
		return false
	case q.Key != "" && !m.isKey(r.Key), m.field != nil && !m.field.match(r.Value):
		return false
	}
	for _, text := range q.Headers {
		if !slices.ContainsFunc(r.Headers, func(h recordbatch.RecordHeader) bool { return isHeader(h, text) }) {
			return false
		}
	}
	return q.Contains == "" || m.contains(r.Value) || m.contains(r.Key) ||
		slices.ContainsFunc(r.Headers, func(h recordbatch.RecordHeader) bool { return m.contains(h.Value) })
}

func (m *Matcher) isKey(key []byte) bool {
	equals := func(text []byte) bool {
		return slices.ContainsFunc(m.key, func(want []byte) bool { return bytes.Equal(text, want) })
	}
	return equals(key) || m.unescape(key) && json.Valid(key) && equals(m.unescaped) || equalsBinary(key, m.binaryKey)
}

func equalsBinary(field, want []byte) bool { return bytes.Equal(field, want) && IsBinary(field) }

var headerSeparators = []string{"=", ":", ": "}

// isHeader compares without parsing text, because names and values may contain the separators.
func isHeader(h recordbatch.RecordHeader, text string) bool {
	rest, ok := strings.CutPrefix(text, h.Key)
	if !ok || rest == "" {
		return ok
	}
	for _, separator := range headerSeparators {
		if value, ok := strings.CutPrefix(rest, separator); ok && (value == string(h.Value) || IsBinary(h.Value) && equalsBinary(h.Value, parseHex(value))) {
			return true
		}
	}
	return false
}

func (m *Matcher) contains(field []byte) bool {
	return m.containsText(field) || m.unescape(field) && m.containsText(m.unescaped) ||
		m.binary != nil && bytes.Contains(field, m.binary) && IsBinary(field)
}

func (m *Matcher) containsText(text []byte) bool {
	lower := m.toLower(text)
	return slices.ContainsFunc(m.spellings, func(s []byte) bool { return bytes.Contains(lower, s) })
}

// unescape stores b in m.unescaped with JSON's escapes resolved, and reports whether it had any.
// Encoders differ in what they escape: Python's all but ASCII, Go's "<" and "&", PHP's "/".
// b need not be valid JSON.
func (m *Matcher) unescape(b []byte) (changed bool) {
	out := m.unescaped[:0]
	for {
		i := bytes.IndexByte(b, '\\')
		if i < 0 || i == len(b)-1 {
			break
		}
		out, b = append(out, b[:i]...), b[i:]
		r, n := decodeEscape(b)
		if utf16.IsSurrogate(r) {
			low, more := decodeEscape(b[n:])
			if r = utf16.DecodeRune(r, low); r != utf8.RuneError {
				n += more
			}
		}
		if n == 0 {
			r, n = '\\', 1
		}
		out, b, changed = utf8.AppendRune(out, r), b[n:], changed || n > 1
	}
	if changed {
		out = append(out, b...)
	}
	m.unescaped = out
	return changed
}

// decodeEscape returns the code unit and length of the JSON escape that b starts with, or zeros.
func decodeEscape(b []byte) (rune, int) {
	if len(b) < 2 || b[0] != '\\' {
		return 0, 0
	}
	if i := strings.IndexByte(`"\/bfnrt`, b[1]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2
	}
	var unit [2]byte
	if b[1] == 'u' && len(b) >= 6 {
		if _, err := hex.Decode(unit[:], b[2:6]); err == nil {
			return rune(unit[0])<<8 | rune(unit[1]), 6
		}
	}
	return 0, 0
}

var lowerASCII = func() (table [256]byte) {
	for i := range table {
		if table[i] = byte(i); 'A' <= i && i <= 'Z' {
			table[i] += 'a' - 'A'
		}
	}
	return table
}()

// toLower returns b in lower case, valid until the next call. An ASCII query needs no Unicode tables.
func (m *Matcher) toLower(b []byte) []byte {
	if m.unicode {
		return bytes.ToLower(b)
	}
	lower := slices.Grow(m.lower[:0], len(b))[:len(b)]
	for i, c := range b {
		lower[i] = lowerASCII[c]
	}
	m.lower = lower
	return lower
}
