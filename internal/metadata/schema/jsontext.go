package schema

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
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

// asWritten leaves repeated members to the callers, reads half of a surrogate pair as U+FFFD, and
// keeps the escapes in strings, which are part of a stored schema's text.
var asWritten = jsonv2.JoinOptions(jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true), jsontext.PreserveRawStrings(true))

// compactJSON validates a document, and returns it with the number of its values.
func compactJSON(text []byte, maxDepth int) (_ jsonValue, values int, _ error) {
	if !utf8.Valid(text) {
		return nil, 0, errors.New("invalid JSON: the text is not UTF-8")
	}
	compact, err := jsontext.AppendFormat(nil, text, asWritten)
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		line := 1 + bytes.Count(text[:syntax.ByteOffset], []byte("\n"))
		return nil, 0, fmt.Errorf("invalid JSON on line %d, at byte %d: %w", line, syntax.ByteOffset+1, syntax.Err)
	}
	d := jsonValue(compact).decoder()
	defer decoders.Put(d)
	for {
		token, err := d.ReadToken()
		switch {
		case err != nil: // the end
			return compact, values, nil
		case d.StackDepth() > maxDepth:
			return nil, 0, tooDeep(maxDepth)
		}
		container, tokens := d.StackIndex(d.StackDepth())
		isName := container == '{' && tokens%2 == 1
		if !isName && token.Kind() != '{' && token.Kind() != '[' { // the end of a container counts
			values++
		}
	}
}

func tooDeep(limit int) error { return fmt.Errorf("nested more than %d levels deep", limit) }

var decoders = sync.Pool{New: func() any { return new(jsontext.Decoder) }}

// decoder returns a decoder from the pool, to which reading v cannot fail. It neither copies nor changes v.
func (v jsonValue) decoder() *jsontext.Decoder {
	d := decoders.Get().(*jsontext.Decoder)
	d.Reset(bytes.NewBuffer(v), asWritten)
	return d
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
		var name jsonValue
		for i, element := range v.elements() {
			if i%2 == 0 {
				name = element
			} else if !yield(name.unquote(), element) {
				return
			}
		}
	}
}

// elements iterates over an array, or over the alternating names and values of an object.
func (v jsonValue) elements() iter.Seq2[int, jsonValue] {
	return func(yield func(int, jsonValue) bool) {
		d := v.decoder()
		defer decoders.Put(d)
		_, _ = d.ReadToken() // the opening bracket
		for i := 0; d.PeekKind() != ']' && d.PeekKind() != '}'; i++ {
			element, err := d.ReadValue()
			end := int(d.InputOffset())
			if err != nil || !yield(i, v[end-len(element):end]) {
				return
			}
		}
	}
}

// pathTo returns the path of the member or element whose token contains an offset.
func (v jsonValue) pathTo(offset int64) string {
	d := v.decoder()
	defer decoders.Put(d)
	for d.InputOffset() <= min(offset, int64(len(v)-1)) {
		_, _ = d.ReadToken()
	}
	path := "$"
	for i, step := range slices.Collect(d.StackPointer().Tokens()) {
		if container, _ := d.StackIndex(i + 1); container == '[' {
			path += "[" + step + "]"
		} else {
			path += memberStep(step)
		}
	}
	return path
}

// unquote returns the content of a string. The result may alias v.
func (v jsonValue) unquote() []byte {
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1]
	}
	content, _ := jsontext.AppendUnquote(nil, v) // it replaces half of a surrogate pair, and continues
	return content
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

// exactNumbers decodes the numbers of a tree as json.Number.
var exactNumbers = jsonv2.WithUnmarshalers(jsonv2.UnmarshalFromFunc(func(d *jsontext.Decoder, node *any) error {
	if d.PeekKind() != '0' {
		return errors.ErrUnsupported // selects the default
	}
	number, err := d.ReadValue()
	if err == nil && !moderateNumber(number) {
		return fmt.Errorf("number %s is out of range", jsonValue(number).describe())
	}
	*node = json.Number(number)
	return err
}))

// tree converts the value to maps, slices and json.Number. It rejects duplicate members, because
// readers disagree about which of them counts.
func (v jsonValue) tree() (tree any, _ *FieldError) {
	err := jsonv2.Unmarshal(v, &tree, exactNumbers, jsontext.AllowInvalidUTF8(true))
	if duplicate, ok := errors.AsType[*jsontext.SyntacticError](err); ok { // v has no other flaw
		return nil, &FieldError{Path: v.pathTo(duplicate.ByteOffset), Reason: "duplicate field"}
	}
	if number, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		return nil, &FieldError{Path: v.pathTo(number.ByteOffset), Reason: number.Err.Error()}
	}
	return tree, nil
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
