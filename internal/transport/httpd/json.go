package httpd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ReadJSON reads a body of up to limit bytes into v. The errors are those of ReadBody and DecodeJSON.
func ReadJSON(w http.ResponseWriter, r *http.Request, limit int64, v any) error {
	body, release, err := ReadBody(w, r, limit)
	if err != nil {
		return err
	}
	defer release()
	return DecodeJSON(body, v)
}

// DecodeJSON reads body, one JSON value, into v. A member that v does not have is refused, so that one that is misspelt is
// not taken for one that was left out. Errors are topology.ErrInvalid with what is wrong and what is allowed, in terms of
// JSON and without the names of our types.
func DecodeJSON(body []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return fmt.Errorf("%w body: %s", topology.ErrInvalid, explainJSON(err, v))
	}
	if _, err := d.Token(); err != io.EOF {
		return fmt.Errorf("%w body: unexpected data after the JSON value", topology.ErrInvalid)
	}
	return nil
}

func explainJSON(err error, v any) string {
	var wrong *json.UnmarshalTypeError
	var syntax *json.SyntaxError
	switch {
	case errors.As(err, &wrong):
		field := cmp.Or(wrong.Field, "the body")
		return fmt.Sprintf("%s is a JSON %s; expected %s", field, wrong.Value, jsonType(wrong.Type.String()))
	case errors.As(err, &syntax):
		return fmt.Sprintf("malformed JSON at byte %d: %v", syntax.Offset, syntax)
	case errors.Is(err, io.EOF):
		return "empty; expected a JSON object"
	case errors.Is(err, io.ErrUnexpectedEOF):
		return "unexpected end of JSON input"
	default:
		text := strings.TrimPrefix(err.Error(), "json: ")
		if strings.HasPrefix(text, "unknown field ") {
			text += "; known fields: " + strings.Join(members(reflect.TypeOf(v)), ", ")
		}
		return text
	}
}

// members are the names that the fields of a struct have in JSON, and those of the structs in it.
func members(t reflect.Type) (names []string) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return nil
	}
	for f := range t.Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" {
			names = append(append(names, name), members(f.Type)...)
		}
	}
	return names
}

func jsonType(goType string) string {
	switch goType = strings.TrimLeft(goType, "*"); {
	case goType == "int", goType == "int32", goType == "int64", goType == "topology.Partition", goType == "topology.Offset":
		return "a whole number"
	case goType == "string":
		return "a string"
	case goType == "bool":
		return "true or false"
	case strings.HasPrefix(goType, "["):
		return "a JSON array"
	default:
		return "a JSON object"
	}
}
