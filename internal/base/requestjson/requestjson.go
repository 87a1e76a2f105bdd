// Package requestjson decodes the JSON that clients send. It accepts and reads the same as encoding/json,
// except that a repeated field is an error: a later value must not silently replace an earlier one.
//
// Stored JSON and peer messages use encoding/json itself.
package requestjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

var (
	// ErrDuplicate means that an object has a field twice. For a struct, the two names may differ in case.
	ErrDuplicate = errors.New("duplicate field")
	// ErrMalformed means that the text is not one JSON value.
	ErrMalformed = errors.New("malformed JSON")
)

// RejectUnknown is an option of Unmarshal. It keeps a misspelled field from passing as an omitted one.
var RejectUnknown = jsonv2.RejectUnknownMembers(true)

// options has the errors of v2, because those of v1 tell their cause only by their text.
var options = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsontext.AllowDuplicateNames(false), json.ReportErrorsWithLegacySemantics(false))

// Unmarshal decodes one JSON value into v, which may be partly filled after an error. Errors are
// written for the client: they name the field, and no Go type.
func Unmarshal(text []byte, v any, opts ...jsonv2.Options) error {
	err := jsonv2.Unmarshal(text, v, options, jsonv2.JoinOptions(opts...))
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return explainSyntax(syntax, text)
	}
	if mismatch, ok := errors.AsType[*jsonv2.SemanticError](err); ok {
		return explainMismatch(mismatch, reflect.TypeOf(v))
	}
	return err
}

// Verbatim is like json.RawMessage, but may repeat fields. It is for a record's value, which is stored
// as written, and for text that another parser checks.
type Verbatim []byte

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom.
func (v *Verbatim) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	return jsonv2.UnmarshalDecode(d, (*jsontext.Value)(v), jsontext.AllowDuplicateNames(true))
}

func explainSyntax(e *jsontext.SyntacticError, text []byte) error {
	switch {
	case errors.Is(e, jsontext.ErrDuplicateName):
		return fmt.Errorf("%w %.200q", ErrDuplicate, dotted(e.JSONPointer))
	case len(bytes.TrimSpace(text)) == 0:
		return errors.New("empty; expected a JSON object")
	case errors.Is(e, io.ErrUnexpectedEOF):
		return fmt.Errorf("%w: unexpected end of the input", ErrMalformed)
	}
	return fmt.Errorf("%w at byte %d: %w", ErrMalformed, e.ByteOffset+1, e.Err)
}

var kindNames = map[jsontext.Kind]string{'"': "string", '0': "number", 't': "boolean", 'f': "boolean", '[': "array", '{': "object"}

func explainMismatch(e *jsonv2.SemanticError, root reflect.Type) error {
	field := cmp.Or(dotted(e.JSONPointer), "the body")
	switch {
	case errors.Is(e, jsonv2.ErrUnknownName):
		return fmt.Errorf("unknown field %.200q; known fields: %s", e.JSONPointer.LastToken(), strings.Join(fieldNames(root), ", "))
	case e.Err == nil:
		return fmt.Errorf("%.200s is a JSON %s; expected %s", field, kindNames[e.JSONKind], expected(e.GoType))
	case e.Err == strconv.ErrSyntax:
		return fmt.Errorf("%.200s is a JSON %s %.40s; expected %s", field, kindNames[e.JSONKind], e.JSONValue, expected(e.GoType))
	}
	return fmt.Errorf("%.200s: %w", field, e.Err)
}

func dotted(p jsontext.Pointer) string { return strings.Join(slices.Collect(p.Tokens()), ".") }

// fieldNames returns the JSON names of the fields of a struct, and of the structs in it.
func fieldNames(t reflect.Type) (names []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			names = append(append(names, name), fieldNames(f.Type)...)
		}
	}
	return names
}

// expected names the JSON that t takes.
func expected(t reflect.Type) string {
	if t == reflect.TypeFor[json.Number]() { // its kind is that of a string
		return "a number"
	}
	switch t.Kind() {
	case reflect.String:
		return "a string"
	case reflect.Bool:
		return "true or false"
	case reflect.Slice, reflect.Array:
		return "a JSON array"
	case reflect.Struct, reflect.Map:
		return "a JSON object"
	case reflect.Float64:
		return "a number"
	}
	return "a whole number"
}
