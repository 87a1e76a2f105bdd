package recordjson

import "bytes"

// Elements calls emit with the text of each element of the JSON array b. The slices alias b.
// Errors, including those of emit, are wrapped in *Error.
func Elements(b []byte, emit func(element []byte) error) error {
	s := scanner{b: b}
	err := s.elements(func() error {
		v, err := s.value()
		if err != nil {
			return err
		}
		return emit(v)
	})
	if err == nil {
		err = s.end()
	}
	return s.locate(err)
}

// StringField returns a top-level string field of the JSON object b, or nil if there is none.
func StringField(b []byte, field string) []byte {
	s := scanner{b: b}
	var value []byte
	err := s.fields(func(name []byte) (err error) {
		if string(name) != field || s.peek() != '"' {
			return s.skip()
		}
		value, err = s.str()
		return err
	})
	if err != nil {
		return nil
	}
	return value
}

// Depth returns how many more arrays and objects a line opens than it closes. A caller that reads
// line by line has complete input for Decode when the sum over its lines is no longer positive.
func Depth(line []byte) int {
	s, depth := scanner{b: line}, 0
	for s.i < len(line) {
		switch line[s.i] {
		case '"':
			if _, err := s.rawString(); err != nil {
				return 0 // Decode reports it
			}
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		s.i++
	}
	return depth
}

// locate wraps a non-nil err with the line that the scanner stopped on.
func (r *scanner) locate(err error) error {
	if err == nil {
		return nil
	}
	return &Error{Line: 1 + bytes.Count(r.b[:r.i], []byte{'\n'}), Err: err}
}
