package recordjson

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/requestjson"
)

// maxDepth is how deep arrays and objects may nest.
const maxDepth = 1000

// arenaBlock is the most that the arena allocates beyond what one string needs.
const arenaBlock = 64 << 10

const byteOrderMark = "\ufeff"

// ErrSeveralValues means that another JSON value follows where the input should end.
var ErrSeveralValues = errors.New("more than one JSON value")

// scanner reads JSON (RFC 8259) in place. Like encoding/json it accepts invalid UTF-8 in strings.
// Unescaped strings are written to arena.
//
// It exists for speed. With encoding/json/jsontext in its place, the broker needs 3 to 8% more CPU time
// to produce NDJSON that has small documents or long strings.
type scanner struct {
	b     []byte
	i     int
	arena []byte

	portable bool // see IsPortable
}

// reset starts on new input. Strings read earlier stay valid.
func (r *scanner) reset(b []byte) { r.b, r.i = b, 0 }

// fail returns an error that names the current column, in bytes from 1.
func (r *scanner) fail(format string, args ...any) error {
	if r.portable {
		return errNotPortable
	}
	return fmt.Errorf("at byte %d: %w", r.i-bytes.LastIndexByte(r.b[:r.i], '\n'), fmt.Errorf(format, args...))
}

// checkUTF8 fails at the first byte that is not valid UTF-8, if there is one.
func (r *scanner) checkUTF8() error {
	if utf8.Valid(r.b) {
		return nil
	}
	for {
		c, size := utf8.DecodeRune(r.b[r.i:])
		if c == utf8.RuneError && size == 1 {
			return r.fail("%#02x is not UTF-8; convert Latin-1 or UTF-16 input to UTF-8", r.b[r.i])
		}
		r.i += size
	}
}

func (r *scanner) space() {
	for r.i < len(r.b) {
		switch r.b[r.i] {
		case ' ', '\t', '\n', '\r':
			r.i++
		default:
			return
		}
	}
}

// peek is the next byte after white space; 0 at the end.
func (r *scanner) peek() byte {
	r.space()
	if r.i == len(r.b) {
		return 0
	}
	return r.b[r.i]
}

// take moves past c, which must come next after white space.
func (r *scanner) take(c byte) error {
	if r.peek() != c {
		if r.portable {
			return errNotPortable
		}
		return r.unexpected(fmt.Sprintf("%q", c))
	}
	r.i++
	return nil
}

func (r *scanner) unexpected(wanted string) error {
	if r.portable {
		return errNotPortable
	}
	if r.i >= len(r.b) {
		return r.fail("expected %s, found the end of the input", wanted)
	}
	c, _ := utf8.DecodeRune(r.b[r.i:])
	return r.fail("expected %s, found %q", wanted, c)
}

// end checks that only white space is left.
func (r *scanner) end() error {
	if r.space(); r.i == len(r.b) {
		return nil
	}
	if rest := *r; rest.skip() == nil {
		return r.fail("%w", ErrSeveralValues)
	}
	return r.unexpected("the end of the input")
}

// elements calls each for every element of the next array; each must consume the element.
func (r *scanner) elements(each func() error) error { return r.list('[', ']', each) }

// fields calls each for every field of the next object; each must consume the value.
func (r *scanner) fields(each func(name []byte) error) error {
	return r.list('{', '}', func() error {
		name, err := r.str()
		if err != nil {
			return err
		}
		if err := r.take(':'); err != nil {
			return err
		}
		return each(name)
	})
}

// uniqueFields is fields for an object of the record format, which must not repeat a name. The input
// must be UTF-8, and each must limit the number of fields.
func (r *scanner) uniqueFields(each func(name []byte) error) error {
	const separator = 0xff                           // never part of UTF-8
	names := append(make([]byte, 0, 128), separator) // copies, because each may reset the arena
	return r.fields(func(name []byte) error {
		end := len(names)
		names = append(append(names, name...), separator)
		if bytes.Contains(names[:end], names[end-1:]) {
			return fmt.Errorf("%w %.50q", requestjson.ErrDuplicate, name)
		}
		return each(name)
	})
}

func (r *scanner) list(opening, closing byte, each func() error) error {
	if err := r.take(opening); err != nil {
		return err
	}
	for first := true; r.peek() != closing; first = false {
		if !first && r.take(',') != nil {
			return r.unexpected(fmt.Sprintf("',' or %q", closing))
		}
		if err := each(); err != nil {
			return err
		}
	}
	r.i++
	return nil
}

// Check returns an error unless b is exactly one JSON value.
func Check(b []byte) error {
	r := scanner{b: b}
	if err := r.skip(); err != nil {
		return err
	}
	return r.end()
}

// value moves past the next value and returns its text, without white space around it.
func (r *scanner) value() ([]byte, error) {
	r.space()
	from := r.i
	if err := r.skip(); err != nil {
		return nil, err
	}
	return r.b[from:r.i:r.i], nil
}

// skip moves past the next value. It keeps the kinds of the open arrays and objects as bits.
func (r *scanner) skip() error {
	var kinds [(maxDepth + 63) / 64]uint64 // bit set: an object
	depth := 0
	for {
		open, err := r.scalarOrOpen()
		if err != nil {
			return err
		}
		if open != 0 {
			if depth == maxDepth || r.portable && depth == MaxPortableDepth {
				return r.fail("arrays and objects nest deeper than %d", maxDepth)
			}
			bit := uint64(1) << (depth & 63)
			kinds[depth>>6] &^= bit
			if open == '{' {
				kinds[depth>>6] |= bit
			}
			depth++
			empty, err := r.first(open)
			if err != nil {
				return err
			}
			if !empty {
				continue
			}
			depth--
		}
		for { // a value has ended
			if depth == 0 {
				return nil
			}
			object := kinds[(depth-1)>>6]>>((depth-1)&63)&1 != 0
			more, err := r.next(object)
			if err != nil {
				return err
			}
			if more {
				break
			}
			depth--
		}
	}
}

// scalarOrOpen moves past a string, number or word, or past the bracket that opens an array or object, which it returns.
func (r *scanner) scalarOrOpen() (byte, error) {
	switch c := r.peek(); c {
	case '{', '[':
		r.i++
		return c, nil
	case '"':
		_, err := r.rawString()
		return 0, err
	case 't':
		return 0, r.word("true")
	case 'f':
		return 0, r.word("false")
	case 'n':
		return 0, r.word("null")
	default:
		if c == '-' || c >= '0' && c <= '9' {
			return 0, r.number()
		}
		return 0, r.unexpected("a value")
	}
}

// first moves to the first value of an array or object that was just opened, or past its end when it is empty.
func (r *scanner) first(open byte) (empty bool, err error) {
	c := r.peek()
	if open == '[' && c == ']' || open == '{' && c == '}' {
		r.i++
		return true, nil
	}
	if open == '{' {
		return false, r.name()
	}
	return false, nil
}

// next moves past the comma and name before another value, or past the end of the array or object.
func (r *scanner) next(object bool) (more bool, err error) {
	switch c := r.peek(); {
	case c == ',':
		r.i++
		if object {
			return true, r.name()
		}
		return true, nil
	case object && c == '}', !object && c == ']':
		r.i++
		return false, nil
	case object:
		return false, r.unexpected(`"," or "}"`)
	default:
		return false, r.unexpected(`"," or "]"`)
	}
}

// name moves past a name and its colon.
func (r *scanner) name() error {
	if r.peek() != '"' {
		return r.unexpected("a name")
	}
	if _, err := r.rawString(); err != nil {
		return err
	}
	return r.take(':')
}

func (r *scanner) word(w string) error {
	if len(r.b)-r.i < len(w) || string(r.b[r.i:r.i+len(w)]) != w {
		return r.unexpected("a value")
	}
	r.i += len(w)
	return nil
}

func (r *scanner) digits() bool {
	from := r.i
	for r.i < len(r.b) && r.b[r.i]-'0' <= 9 {
		r.i++
	}
	return r.i > from
}

func (r *scanner) number() error {
	start := r.i
	if r.b[r.i] == '-' {
		r.i++
	}
	if r.i < len(r.b) && r.b[r.i] == '0' {
		r.i++
	} else if !r.digits() {
		return r.unexpected("a digit")
	}
	if r.i < len(r.b) && r.b[r.i] == '.' {
		r.i++
		if !r.digits() {
			return r.unexpected("a digit")
		}
	}
	hasExponent := r.i < len(r.b) && r.b[r.i]|0x20 == 'e'
	if hasExponent {
		r.i++
		if r.i < len(r.b) && (r.b[r.i] == '+' || r.b[r.i] == '-') {
			r.i++
		}
		if !r.digits() {
			return r.unexpected("a digit")
		}
	}
	if r.portable && !isPortableNumber(r.b[start:r.i], hasExponent) {
		return errNotPortable
	}
	return nil
}

const (
	ones  = 0x0101010101010101
	highs = 0x8080808080808080
)

// plainBytes counts the bytes at the front of b that stand for themselves in a string: no quote, backslash or control
// character. It looks at eight at a time.
func plainBytes(b []byte) int {
	n := 0
	for len(b)-n >= 8 {
		x := binary.LittleEndian.Uint64(b[n:])
		quote, slash := x^(ones*'"'), x^(ones*'\\')
		special := ((quote-ones)&^quote | (slash-ones)&^slash | (x-ones*0x20)&^x) & highs
		if special != 0 {
			return n + bits.TrailingZeros64(special)/8
		}
		n += 8
	}
	for n < len(b) && b[n] != '"' && b[n] != '\\' && b[n] >= 0x20 {
		n++
	}
	return n
}

// rawString moves past a string and returns what is between the quotes.
func (r *scanner) rawString() ([]byte, error) {
	r.i++
	from := r.i
	for {
		r.i += plainBytes(r.b[r.i:])
		if r.i == len(r.b) {
			return nil, r.fail("unterminated string")
		}
		switch r.b[r.i] {
		case '"':
			r.i++
			return r.b[from : r.i-1 : r.i-1], nil
		case '\\':
			if err := r.escape(); err != nil {
				return nil, err
			}
		default:
			return nil, r.fail("unescaped control character %#02x in a string", r.b[r.i])
		}
	}
}

// escape moves past an escape.
func (r *scanner) escape() error {
	if r.i+1 == len(r.b) {
		r.i++
		return r.fail("unterminated string")
	}
	switch r.b[r.i+1] {
	case '"', '\\', '/', 'b', 'f', 'n', 'r', 't':
		r.i += 2
		return nil
	case 'u':
		if len(r.b)-r.i >= 6 && hex4(r.b[r.i+2:]) >= 0 {
			if r.i += 6; r.portable {
				return r.lowSurrogate(hex4(r.b[r.i-4:]))
			}
			return nil
		}
	}
	return r.fail("invalid escape in a string")
}

// hex4 is the value of four hexadecimal digits, -1 if they are none.
func hex4(b []byte) rune {
	var v rune
	for _, c := range b[:4] {
		switch {
		case c-'0' <= 9:
			c -= '0'
		case c|0x20 >= 'a' && c|0x20 <= 'f':
			c = c | 0x20 - 'a' + 10
		default:
			return -1
		}
		v = v<<4 | rune(c)
	}
	return v
}

// str reads a string. The result aliases the text, or the arena if it had escapes.
func (r *scanner) str() ([]byte, error) {
	if r.peek() != '"' {
		return nil, r.unexpected("a string")
	}
	raw, err := r.rawString()
	if err != nil {
		return nil, err
	}
	return r.unescape(raw), nil
}

// reserve makes space for n bytes in the arena. It starts a new block instead of copying, because
// earlier strings keep the old block alive anyway.
func (r *scanner) reserve(n int) {
	if r.arena == nil || cap(r.arena)-len(r.arena) < n {
		r.arena = make([]byte, 0, max(n, min(2*cap(r.arena), arenaBlock)))
	}
}

// unescape resolves the escapes in raw, which rawString has checked. An unpaired surrogate becomes
// U+FFFD.
func (r *scanner) unescape(raw []byte) []byte {
	if bytes.IndexByte(raw, '\\') < 0 {
		return raw
	}
	r.reserve(len(raw))
	at := len(r.arena)
	dst := r.arena
	for i := 0; i < len(raw); {
		if raw[i] != '\\' {
			n := plainBytes(raw[i:])
			dst = append(dst, raw[i:i+n]...)
			i += n
			continue
		}
		c := raw[i+1]
		i += 2
		switch c {
		case 'b':
			dst = append(dst, '\b')
		case 'f':
			dst = append(dst, '\f')
		case 'n':
			dst = append(dst, '\n')
		case 'r':
			dst = append(dst, '\r')
		case 't':
			dst = append(dst, '\t')
		case 'u':
			v := hex4(raw[i:])
			i += 4
			if utf16.IsSurrogate(v) {
				low := rune(-1)
				if len(raw)-i >= 6 && raw[i] == '\\' && raw[i+1] == 'u' {
					low = hex4(raw[i+2:])
				}
				if v = utf16.DecodeRune(v, low); v != utf8.RuneError {
					i += 6
				}
			}
			dst = utf8.AppendRune(dst, v)
		default:
			dst = append(dst, c)
		}
	}
	r.arena = dst
	return dst[at:len(dst):len(dst)]
}

var errBase64 = errors.New(`"$base64" must be a string of standard base64 with padding`)

// base64 reads a string of base64 into the arena.
func (r *scanner) base64() ([]byte, error) {
	if r.peek() != '"' {
		return nil, errBase64
	}
	s, err := r.str()
	if err != nil {
		return nil, err
	}
	r.reserve(base64.StdEncoding.DecodedLen(len(s)))
	at := len(r.arena)
	dst, err := base64.StdEncoding.Strict().AppendDecode(r.arena, s)
	if err != nil {
		return nil, errBase64
	}
	r.arena = dst
	return dst[at:len(dst):len(dst)], nil
}
