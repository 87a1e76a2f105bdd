package schema

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Arbitrary-precision arithmetic takes time in proportion to a number's magnitude, so the digits
// and the exponent are limited.
const (
	maxNumberBytes    = 1000
	maxExponentDigits = 3
)

// FieldError reports the part of a JSON document that is invalid.
type FieldError struct {
	Path   string // such as $.items[2].price
	Reason string
}

func (e *FieldError) Error() string { return e.Path + ": " + e.Reason }

func fieldErrorf(format string, args ...any) *FieldError {
	return &FieldError{Path: "$", Reason: fmt.Sprintf(format, args...)}
}

// inMember moves the error's path into the member of an enclosing object.
func (e *FieldError) inMember(name string) *FieldError {
	e.Path = "$" + memberStep(name) + e.Path[1:]
	return e
}

// inElement moves the error's path into the element of an enclosing array.
func (e *FieldError) inElement(index int) *FieldError {
	e.Path = "$[" + strconv.Itoa(index) + "]" + e.Path[1:]
	return e
}

var identifier = regexp.MustCompile(`^[\pL_][\pL\d_]*$`)

func memberStep(name string) string {
	if len(name) <= 100 && identifier.MatchString(name) {
		return "." + name
	}
	return "[" + strconv.Quote(abbreviate(name, 100)) + "]"
}

// jsonValue is valid JSON without whitespace. Its methods read it in place, so that a document
// needs no tree in memory and its numbers stay exact.
type jsonValue []byte

// compactJSON validates a document, and returns it with the number of its values.
func compactJSON(text []byte, maxDepth int) (_ jsonValue, values int, _ error) {
	if !utf8.Valid(text) {
		return nil, 0, errors.New("invalid JSON: the text is not UTF-8")
	}
	var b bytes.Buffer
	if err := json.Compact(&b, text); err != nil {
		// Unlike Compact, Unmarshal reports the offset.
		if syntax, ok := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(struct{}))); ok {
			line := 1 + bytes.Count(text[:max(syntax.Offset-1, 0)], []byte("\n"))
			return nil, 0, fmt.Errorf("invalid JSON on line %d, at byte %d: %w", line, syntax.Offset, err)
		}
		return nil, 0, fmt.Errorf("invalid JSON: %w", err)
	}
	v := jsonValue(b.Bytes())
	values = 1
	for i, depth := 0, 0; i < len(v); i++ {
		switch v[i] {
		case '"':
			i += v[i:].firstLen() - 1
		case '{', '[':
			values++
			if depth++; depth > maxDepth {
				return nil, 0, tooDeep(maxDepth)
			}
		case '}', ']':
			depth--
		case ',':
			values++
		}
	}
	return v, values, nil
}

func tooDeep(limit int) error { return fmt.Errorf("nested more than %d levels deep", limit) }

// firstLen returns the length of the value at the start of v.
func (v jsonValue) firstLen() int {
	depth := 0
	for i := 0; i < len(v); i++ {
		switch v[i] {
		case '"':
			for i++; v[i] != '"'; i++ {
				if v[i] == '\\' {
					i++
				}
			}
			if depth == 0 {
				return i + 1
			}
		case '{', '[':
			depth++
		case '}', ']':
			if depth == 0 {
				return i
			}
			if depth--; depth == 0 {
				return i + 1
			}
		case ',':
			if depth == 0 {
				return i
			}
		}
	}
	return len(v)
}

func (v jsonValue) isObject() bool { return v[0] == '{' }
func (v jsonValue) isArray() bool  { return v[0] == '[' }
func (v jsonValue) isString() bool { return v[0] == '"' }
func (v jsonValue) isNull() bool   { return v[0] == 'n' }
func (v jsonValue) isBool() bool   { return v[0] == 't' || v[0] == 'f' }
func (v jsonValue) isNumber() bool { return v[0] == '-' || '0' <= v[0] && v[0] <= '9' }

// members iterates over an object. The names are unquoted.
func (v jsonValue) members() iter.Seq2[[]byte, jsonValue] {
	return func(yield func([]byte, jsonValue) bool) {
		for rest := v[1:]; len(rest) > 1; {
			name := rest[:rest.firstLen()]
			rest = rest[len(name)+1:]
			n := rest.firstLen()
			if !yield(name.unquote(), rest[:n]) {
				return
			}
			rest = rest[n+1:]
		}
	}
}

// elements iterates over an array.
func (v jsonValue) elements() iter.Seq2[int, jsonValue] {
	return func(yield func(int, jsonValue) bool) {
		for i, rest := 0, v[1:]; len(rest) > 1; i++ {
			n := rest.firstLen()
			if !yield(i, rest[:n]) {
				return
			}
			rest = rest[n+1:]
		}
	}
}

// unquote returns the content of a string. The result may alias v.
func (v jsonValue) unquote() []byte {
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1]
	}
	var s string
	_ = json.Unmarshal(v, &s) // v is valid
	return []byte(s)
}

// describe names the value in an error message.
func (v jsonValue) describe() string {
	switch {
	case v.isObject():
		return "an object"
	case v.isArray():
		return "an array"
	}
	return abbreviate(string(v), 50)
}

// tree converts the value to maps, slices and json.Number. Unlike encoding/json it rejects
// duplicate members, because readers disagree about which of them counts.
func (v jsonValue) tree() (any, *FieldError) {
	switch {
	case v.isObject():
		object := map[string]any{}
		for name, member := range v.members() {
			value, err := member.tree()
			if _, ok := object[string(name)]; ok {
				err = fieldErrorf("duplicate field")
			}
			if err != nil {
				return nil, err.inMember(string(name))
			}
			object[string(name)] = value
		}
		return object, nil
	case v.isArray():
		array := []any{}
		for i, element := range v.elements() {
			value, err := element.tree()
			if err != nil {
				return nil, err.inElement(i)
			}
			array = append(array, value)
		}
		return array, nil
	case v.isString():
		return string(v.unquote()), nil
	case v.isBool():
		return v[0] == 't', nil
	case v.isNull():
		return nil, nil
	case !moderateNumber(v):
		return nil, fieldErrorf("number %s is out of range", v.describe())
	}
	return json.Number(v), nil
}

// appendWithoutRepeats appends the value with each member of its objects only once. As in Jackson,
// which Avro's Java library uses, a repeated member keeps its first position and its last value.
func (v jsonValue) appendWithoutRepeats(dst []byte) []byte {
	switch {
	case v.isObject():
		var names []string
		last := map[string]jsonValue{}
		for name, member := range v.members() {
			if last[string(name)] == nil {
				names = append(names, string(name))
			}
			last[string(name)] = member
		}
		dst = append(dst, '{')
		for i, name := range names {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(dst, marshalTree(name)+":"...)
			dst = last[name].appendWithoutRepeats(dst)
		}
		return append(dst, '}')
	case v.isArray():
		dst = append(dst, '[')
		for i, element := range v.elements() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = element.appendWithoutRepeats(dst)
		}
		return append(dst, ']')
	}
	return append(dst, v...)
}

func moderateNumber(number []byte) bool {
	e := bytes.IndexAny(number, "eE")
	return len(number) <= maxNumberBytes && (e < 0 || len(bytes.TrimLeft(number[e+1:], "+-0")) <= maxExponentDigits)
}

// parseDocument returns the compact text and the tree of a schema that is written in JSON.
func parseDocument(text string) (compact string, tree any, err error) {
	v, _, err := compactJSON([]byte(text), MaxDepth)
	if err != nil {
		return "", nil, err
	}
	tree, invalid := v.tree()
	if invalid != nil {
		return "", nil, invalid
	}
	return string(v), tree, nil
}

// marshalTree returns compact JSON with sorted members.
func marshalTree(tree any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(tree); err != nil {
		panic("schema: a JSON tree cannot be marshaled: " + err.Error())
	}
	return strings.TrimSuffix(b.String(), "\n")
}
