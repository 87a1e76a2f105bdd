package recordjson

// maxFieldDepth is how many nested objects KeyField enters at most.
const maxFieldDepth = 8

// KeyField returns a field of the JSON object b as a record key: a string without its quotes, or a
// number or boolean as it is written. It returns nil if b is no object, or if the field is missing,
// empty, null, an array or an object.
//
// A dot in path either belongs to a name or leads into a nested object, so "host.name" finds both
// {"host.name":"a"} and {"host":{"name":"a"}}. If several fields match, the last usable one counts.
func KeyField(b []byte, path string) []byte {
	s := scanner{b: b}
	key, err := s.keyField(path, maxFieldDepth)
	if err != nil || s.end() != nil {
		return nil
	}
	return key
}

func (r *scanner) keyField(path string, depth int) (key []byte, _ error) {
	err := r.fields(func(name []byte) (err error) {
		n := len(name)
		isParent := n < len(path) && path[n] == '.' && path[:n] == string(name)
		var found []byte
		switch {
		case string(name) == path:
			found, err = r.keyScalar()
		case isParent && depth > 0 && r.peek() == '{':
			found, err = r.keyField(path[n+1:], depth-1)
		default:
			err = r.skip()
		}
		if len(found) > 0 {
			key = found
		}
		return err
	})
	return key, err
}

// keyScalar moves past the next value, and returns it unless it cannot be a key.
func (r *scanner) keyScalar() ([]byte, error) {
	switch r.peek() {
	case '"':
		return r.str()
	case '{', '[', 'n':
		return nil, r.skip()
	default:
		return r.value()
	}
}
