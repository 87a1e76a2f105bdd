package schema

import (
	"fmt"
	"strconv"
)

// avroType is a node of the graph that converts records and compares schemas. Avro libraries build
// each record in memory first, and so cannot stop at a size limit.
type avroType struct {
	kind     string // a primitive, record, enum, fixed, array, map or union
	name     string // the full name of a named type, otherwise the kind
	logical  string
	fields   []avroField
	symbols  []string
	index    map[string]int // of the fields, the symbols or the branches, by name
	element  *avroType      // of an array or a map
	branches []*avroType
	size     int // of a fixed

	aliases          []string // the full names that a named type also reads
	hasDefaultSymbol bool     // of an enum

	// Kafka Connect applies the scale of a decimal even if that is invalid, and logical is empty.
	declaresDecimal  bool
	precision, scale int

	// signature is equal for all spellings of a type. That of a named type is its name, and definition
	// covers its contents.
	signature, definition string

	forms [jsonForms]int // of a union: the number of branches with each form
}

// jsonForm is a type of JSON value.
type jsonForm int

const (
	nullForm jsonForm = iota
	booleanForm
	numberForm
	stringForm
	arrayForm
	objectForm
	jsonForms
)

// form returns the JSON type that values of t decode to. NaN and the infinities are exceptions.
func (t *avroType) form() jsonForm {
	switch t.kind {
	case "null":
		return nullForm
	case "boolean":
		return booleanForm
	case "int", "long", "float", "double":
		return numberForm
	case "bytes", "fixed":
		if t.logical == "decimal" {
			return numberForm
		}
		return stringForm
	case "string", "enum":
		return stringForm
	case "array":
		return arrayForm
	}
	return objectForm
}

type avroField struct {
	name         string
	aliases      []string
	typ          *avroType
	defaultValue jsonValue // nil if there is none
	canDefault   bool      // a reader can fill in defaultValue
}

func (t *avroType) isNamed() bool { return t.definition != "" }

// intAttribute returns an attribute that is a number or a quoted number, and otherwise 0.
func intAttribute(v any) int {
	f, _ := strconv.ParseFloat(fmt.Sprint(v), 64)
	return int(f)
}
