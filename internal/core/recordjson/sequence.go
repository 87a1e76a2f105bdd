package recordjson

import "bytes"

// recordSeparator precedes each value of a JSON text sequence (RFC 7464).
const recordSeparator = 0x1e

// Values calls emit with the text of each JSON value in b. The values follow each other directly or
// after white space. The slices alias b. Errors, including those of emit, are wrapped in *Error.
func Values(b []byte, emit func(value []byte) error) error {
	s := scanner{b: bytes.TrimRight(b, " \t\r\n")} // truncated input is reported on its last line
	for s.skipSeparators(); s.i < len(s.b); s.skipSeparators() {
		value, err := s.delimitedValue()
		if err == nil {
			err = emit(value)
		}
		if err != nil {
			return s.locate(err)
		}
	}
	return nil
}

// skipSeparators moves past all that may stand between two values of a sequence.
func (r *scanner) skipSeparators() {
	for {
		switch {
		case r.peek() == recordSeparator:
			r.i++
		case bytes.HasPrefix(r.b[r.i:], []byte(byteOrderMark)): // concatenated files have several
			r.i += len(byteOrderMark)
		default:
			return
		}
	}
}

// delimitedValue is value, but requires a separator after a number or a word. Otherwise text such as
// 2026-01-02 would pass as several numbers.
func (r *scanner) delimitedValue() ([]byte, error) {
	value, err := r.value()
	if err != nil {
		return nil, err
	}
	switch value[0] {
	case '{', '[', '"':
		return value, nil
	}
	end := r.i
	r.skipSeparators()
	next := r.i
	r.i = end
	if next == end && end < len(r.b) {
		return nil, r.unexpected("white space")
	}
	return value, nil
}

// HasJoinedObjects reports whether b begins with a JSON object that another one follows. It is cheap
// for a single object, which it parses only if a string in it looks like such a joint.
func HasJoinedObjects(b []byte) bool {
	s := scanner{b: b}
	s.skipSeparators()
	if s.peek() != '{' || !hasJoint(b) || s.skip() != nil {
		return false
	}
	s.skipSeparators()
	return s.peek() == '{'
}

// hasJoint reports whether an opening brace follows a closing one, with only separators between them.
func hasJoint(b []byte) bool {
	s := scanner{b: b}
	for {
		n := bytes.IndexByte(b[s.i:], '}')
		if n < 0 {
			return false
		}
		s.i += n + 1
		s.skipSeparators()
		if s.peek() == '{' {
			return true
		}
	}
}
