package schema

import (
	"encoding/json"
	"math/big"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// This file reads the keywords that drafts of JSON Schema spell differently. A nil schema accepts
// every value.

// jsonTypes is a set of disjoint types: "number" is jsonInteger|jsonFraction.
type jsonTypes uint8

const (
	jsonNull jsonTypes = 1 << iota
	jsonBoolean
	jsonInteger
	jsonFraction
	jsonString
	jsonArray
	jsonObject
	jsonAny = jsonObject<<1 - 1
)

var jsonTypesByName = map[string]jsonTypes{
	"null": jsonNull, "boolean": jsonBoolean, "integer": jsonInteger, "number": jsonInteger | jsonFraction,
	"string": jsonString, "array": jsonArray, "object": jsonObject,
}

var jsonTypeNames = map[jsonTypes]string{
	jsonNull: "null", jsonBoolean: "booleans", jsonInteger: "integers", jsonFraction: "fractional numbers",
	jsonString: "strings", jsonArray: "arrays", jsonObject: "objects",
}

var rejectAll = &jsonschema.Schema{Bool: new(false)}

// allowedTypes returns the types that the schema's own type keyword allows.
func allowedTypes(s *jsonschema.Schema) (types jsonTypes) {
	switch {
	case s.Bool != nil && !*s.Bool:
		return 0
	case s.Types == nil || s.Types.IsEmpty():
		return jsonAny
	}
	for _, name := range s.Types.ToStrings() {
		types |= jsonTypesByName[name]
	}
	return types
}

func typeOf(value any) jsonTypes {
	switch value := value.(type) {
	case bool:
		return jsonBoolean
	case string:
		return jsonString
	case []any:
		return jsonArray
	case map[string]any:
		return jsonObject
	case json.Number:
		if !strings.ContainsAny(string(value), ".eE") {
			return jsonInteger
		}
		if r, ok := new(big.Rat).SetString(string(value)); ok && r.IsInt() {
			return jsonInteger
		}
		return jsonFraction
	}
	return jsonNull
}

// asSchema converts a keyword that is absent, a boolean or a schema.
func asSchema(keyword any) *jsonschema.Schema {
	if keyword == false {
		return rejectAll
	}
	s, _ := keyword.(*jsonschema.Schema)
	return s
}

// tupleItems returns the schemas of an array's first elements, and the schema of the others.
func tupleItems(s *jsonschema.Schema) (first []*jsonschema.Schema, rest *jsonschema.Schema) {
	switch items := s.Items.(type) {
	case []*jsonschema.Schema:
		return items, asSchema(s.AdditionalItems)
	case *jsonschema.Schema:
		return nil, items
	}
	return s.PrefixItems, s.Items2020
}

func itemSchema(s *jsonschema.Schema, index int) *jsonschema.Schema {
	first, rest := tupleItems(s)
	if index < len(first) {
		return first[index]
	}
	return rest
}

// propertySchemas returns the schemas that apply to a member of an object.
func propertySchemas(s *jsonschema.Schema, name string) (all []*jsonschema.Schema) {
	if p := s.Properties[name]; p != nil {
		all = append(all, p)
	}
	for re, p := range s.PatternProperties {
		if re.MatchString(name) {
			all = append(all, p)
		}
	}
	if p := asSchema(s.AdditionalProperties); len(all) == 0 && p != nil {
		all = append(all, p)
	}
	return all
}

// dependency returns the members and the schemas that an object needs if it has the named member.
func dependency(s *jsonschema.Schema, name string) (required []string, schemas []*jsonschema.Schema) {
	switch d := s.Dependencies[name].(type) {
	case []string:
		required = append(required, d...)
	case *jsonschema.Schema:
		schemas = append(schemas, d)
	}
	if d := s.DependentSchemas[name]; d != nil {
		schemas = append(schemas, d)
	}
	return append(required, s.DependentRequired[name]...), schemas
}

// enumeration returns the only values that a schema can accept, if it lists them.
func enumeration(s *jsonschema.Schema) ([]any, bool) {
	switch {
	case s.Const != nil:
		return []any{*s.Const}, true
	case s.Enum != nil:
		return s.Enum.Values, true
	}
	return nil, false
}
