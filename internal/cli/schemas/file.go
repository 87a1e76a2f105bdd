package schemas

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// maxFileBytes allows for the escapes of a schema in an envelope.
const maxFileBytes = 4 * schema.MaxBytes

var extensions = map[string]string{".avsc": "avro", ".avro": "avro", ".proto": "protobuf", ".json": "json"}

// readSchema reads a schema, which may be in a registry's envelope. format and references are flags.
func (a commands) readSchema(file, format string, references []string) (s core.Schema, _ error) {
	f, err := a.Open(file)
	if err != nil {
		return s, err
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(units.NewTextReader(f), maxFileBytes))
	if err == nil {
		s, err = decodeSchema(text, format, extensions[strings.ToLower(filepath.Ext(file))])
	}
	if err != nil {
		return s, fmt.Errorf("%s: %w", command.InputName(file), err)
	}
	if len(references) > 0 {
		s.References, err = parseReferences(references)
	}
	return s, err
}

// decodeSchema unwraps and checks the text of a file. implied is the format of its extension, or "".
func decodeSchema(text []byte, format, implied string) (s core.Schema, _ error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(text, &fields) != nil || fields["schema"] == nil || hasAny(fields, "type", "$schema") {
		s.Text = string(text)
	} else if err := json.Unmarshal(text, &s); err != nil {
		return s, errors.New(`this is neither a schema nor a registry's envelope, whose "schema" is a string`)
	} else {
		s.GUID, implied = "", cmp.Or(s.Type, "avro") // registries omit the type of Avro
	}
	if format = cmp.Or(format, implied); format == "" {
		return s, errors.New("cannot tell the type; add --type avro, protobuf or json")
	}
	parsed, err := schema.ParseFormat(format)
	switch {
	case err != nil:
		return s, err
	case s.Type != "" && !strings.EqualFold(s.Type, string(parsed)):
		return s, fmt.Errorf("the schemaType is %s, but --type is %s", s.Type, format)
	case len(s.Text) > schema.MaxBytes:
		return s, fmt.Errorf("a schema is limited to %d bytes", schema.MaxBytes)
	case parsed == schema.JSON:
		err = checkJSONSchema(s.Text)
	}
	s.Type = string(parsed)
	return s, err
}

// checkJSONSchema rejects an object that was not meant as a schema. JSON Schema ignores unknown keywords,
// so the registry would store it as one that accepts everything. All other checks are the registry's.
func checkJSONSchema(text string) error {
	var fields map[string]json.RawMessage
	if _ = json.Unmarshal([]byte(text), &fields); len(fields) == 0 {
		return nil
	}
	if kind := string(fields["type"]); kind == `"record"` || kind == `"enum"` || kind == `"fixed"` {
		return errors.New("this is an Avro schema, not a JSON Schema; add --type avro")
	}
	if !hasAny(fields, "$schema", "$ref", "$defs", "definitions", "type", "enum", "const", "allOf", "anyOf", "oneOf", "not", "if",
		"properties", "patternProperties", "additionalProperties", "required") {
		return errors.New(`this looks like data, not a JSON Schema: it has no keyword such as "type" or "properties". If it is a schema, add "$schema"`)
	}
	return nil
}

func hasAny(fields map[string]json.RawMessage, names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return fields[name] != nil })
}

func parseReferences(flags []string) (list []core.SchemaReference, _ error) {
	for _, text := range flags {
		name, target, _ := strings.Cut(text, "=")
		colon := strings.LastIndex(target, ":")
		version, err := strconv.ParseInt(target[colon+1:], 10, 32)
		if strings.EqualFold(target[colon+1:], "latest") { // the registry stores the number
			version, err = core.LatestVersion, nil
		}
		if name == "" || colon < 1 || err != nil {
			return nil, fmt.Errorf("invalid --reference %q: must be NAME=SUBJECT:VERSION, with a number or latest", text)
		}
		list = append(list, core.SchemaReference{Name: name, Subject: target[:colon], Version: int32(version)})
	}
	return list, nil
}
