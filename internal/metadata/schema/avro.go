package schema

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/avro"
)

type avroSchema struct {
	parsed *avro.Schema
	root   *avroType
}

// avroType is a node of the graph that converts records. The library's own conversion builds each
// record in memory first, and so cannot stop at a size limit.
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

	precision, scale int // of a decimal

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
	typ          *avroType
	defaultValue jsonValue // nil if there is none
}

var avroPrimitives = []string{"null", "boolean", "int", "long", "float", "double", "bytes", "string"}

func (s *Schema) parseAvro(text string, references []Reference) error {
	compact, tree, err := parseDocument(text)
	if err != nil {
		return err
	}
	var cache avro.SchemaCache
	c := avroCompiler{named: map[string]*avroType{}, steps: 1<<20 + 16*s.totalBytes}
	seen := map[[32]byte]bool{}
	for _, r := range references {
		if seen[r.Schema.identity] {
			continue // one schema under the names of several of its types
		}
		seen[r.Schema.identity] = true
		_, tree, _ := parseDocument(r.Schema.text) // it was parsed before
		if _, _, _, err := c.parse(&cache, r.Schema.text, tree); err != nil {
			return fmt.Errorf("reference %q: %w", r.Name, err)
		}
	}
	parsed, root, normalized, err := c.parse(&cache, compact, tree)
	if err != nil {
		return err
	}
	s.avro = &avroSchema{parsed: parsed, root: root}
	s.text, s.normalized = compact, marshalTree(normalized)
	s.setIdentity(s.normalized)
	return nil
}

// checkAvroName accepts the names that Java's Avro library accepts, and hyphens, which Debezium
// copies from topic names into namespaces.
func checkAvroName(name string) error {
	return avro.JavaNaming(strings.ReplaceAll(name, "-", "_"))
}

// avroCompiler builds the types of a schema and its references. It tolerates most mistakes, which
// the library then reports.
type avroCompiler struct {
	named  map[string]*avroType // by full name
	fields []avroField          // with defaults that are not checked yet
	steps  int                  // remaining for those checks
	err    error
}

// parse adds one document, and returns the library's schema, the type and the normal form.
func (c *avroCompiler) parse(cache *avro.SchemaCache, text string, tree any) (*avro.Schema, *avroType, any, error) {
	root, normalized := c.compile(tree, "")
	for _, f := range c.fields {
		if c.err == nil && !c.expand(f.typ, f.defaultValue, 0) {
			c.err = fmt.Errorf("the default of field %q is too large or too deep once nested defaults are filled in", f.name)
		}
	}
	if c.fields = nil; c.err != nil {
		return nil, nil, nil, c.err
	}
	parsed, err := cache.Parse(text, avro.WithLaxNames(checkAvroName))
	return parsed, root, normalized, err
}

// expand reports whether filling in a default stays within the budget. The library does that without
// a limit, and a record that defaults two fields to {} doubles the size at each level.
func (c *avroCompiler) expand(t *avroType, v jsonValue, depth int) bool {
	if c.steps -= len(v) + len(t.fields) + len(t.branches); c.steps < 0 || depth > MaxDepth {
		return false
	}
	ok := true
	visit := func(t *avroType, v jsonValue) { ok = ok && (v == nil || c.expand(t, v, depth+1)) }
	switch {
	case t.kind == "union":
		for _, branch := range t.branches {
			visit(branch, v)
		}
	case t.kind == "array" && v.isArray():
		for _, element := range v.elements() {
			visit(t.element, element)
		}
	case t.kind == "map" && v.isObject():
		for _, member := range v.members() {
			visit(t.element, member)
		}
	case t.kind == "record" && v.isObject():
		given := map[string]jsonValue{}
		for name, member := range v.members() {
			given[string(name)] = member
		}
		for _, f := range t.fields {
			if member, ok := given[f.name]; ok {
				visit(f.typ, member)
			} else {
				visit(f.typ, f.defaultValue)
			}
		}
	}
	return ok
}

// compile returns the type and the normal form of a schema.
func (c *avroCompiler) compile(tree any, namespace string) (*avroType, any) {
	switch tree := tree.(type) {
	case string:
		if slices.Contains(avroPrimitives, tree) {
			return &avroType{kind: tree, name: tree}, tree
		}
		for _, name := range []string{qualify(tree, namespace), tree} {
			if t := c.named[name]; t != nil {
				return t, t.name
			}
		}
	case []any:
		t := &avroType{kind: "union", name: "union", index: map[string]int{}}
		normal := make([]any, len(tree))
		for i, branch := range tree {
			var b *avroType
			b, normal[i] = c.compile(branch, namespace)
			t.branches, t.index[b.name] = append(t.branches, b), i
			t.forms[b.form()]++
		}
		return t, normal
	case map[string]any:
		return c.compileObject(tree, namespace)
	}
	if c.err == nil {
		c.err = fmt.Errorf("%s is not a primitive type, a type defined earlier, or a type of a reference", marshalTree(tree))
	}
	return &avroType{}, nil
}

func (c *avroCompiler) compileObject(object map[string]any, namespace string) (*avroType, any) {
	normal := maps.Clone(object)
	kind, _ := object["type"].(string)
	for _, required := range []string{"type", map[string]string{"array": "items", "map": "values"}[kind]} {
		if required != "" && object[required] == nil && c.err == nil {
			c.err = fmt.Errorf("%s has no %q", abbreviate(marshalTree(object), 100), required)
		}
	}
	t := &avroType{kind: kind, name: kind}
	switch kind {
	case "array":
		t.element, normal["items"] = c.compile(object["items"], namespace)
	case "map":
		t.element, normal["values"] = c.compile(object["values"], namespace)
	case "record", "error", "enum", "fixed":
		c.define(t, normal, namespace)
	default:
		t, normal["type"] = c.compile(object["type"], namespace)
		if len(normal) == 1 {
			return t, normal["type"]
		}
		if !slices.Contains(avroPrimitives, kind) {
			return t, normal // attributes beside a name do not change the named type
		}
	}
	t.logical, _ = object["logicalType"].(string)
	if t.logical == "decimal" {
		t.precision, t.scale = intAttribute(object["precision"]), intAttribute(object["scale"])
		if t.precision < 1 || t.precision > maxNumberBytes || t.scale < 0 || t.scale > t.precision {
			t.logical = "" // the specification says to ignore an invalid logical type
		}
	}
	return t, normal
}

// define completes a named type, and normalizes its attributes in place.
func (c *avroCompiler) define(t *avroType, object map[string]any, enclosing string) {
	namespace, ok := object["namespace"].(string)
	if !ok {
		namespace = enclosing
	}
	name, _ := object["name"].(string)
	t.name = qualify(name, namespace)
	if len(t.name) > maxNameBytes {
		c.err = errLongName
		return
	}
	dot := strings.LastIndexByte(t.name, '.')
	namespace = t.name[:max(dot, 0)]
	object["name"], object["namespace"] = t.name[dot+1:], namespace
	if namespace == enclosing {
		delete(object, "namespace")
	}
	c.named[t.name] = t

	t.index = map[string]int{}
	switch t.kind {
	case "fixed":
		t.size = intAttribute(object["size"])
	case "enum":
		symbols, _ := object["symbols"].([]any)
		for i, symbol := range symbols {
			symbol, _ := symbol.(string)
			t.symbols, t.index[symbol] = append(t.symbols, symbol), i
		}
	default:
		t.kind = "record"
		fields, _ := object["fields"].([]any)
		for i, attributes := range fields {
			attributes, _ := attributes.(map[string]any)
			name, _ := attributes["name"].(string)
			if name == "" || attributes["type"] == nil {
				c.err = fmt.Errorf(`field %d of record %q must be an object with a "name" and a "type"`, i+1, t.name)
				return
			}
			f := avroField{name: name}
			f.typ, attributes["type"] = c.compile(attributes["type"], namespace)
			if value, ok := attributes["default"]; ok {
				f.defaultValue = jsonValue(marshalTree(value))
				c.fields = append(c.fields, f)
			}
			t.fields, t.index[f.name] = append(t.fields, f), i
		}
	}
}

func qualify(name, namespace string) string {
	if namespace == "" || strings.Contains(name, ".") {
		return strings.TrimPrefix(name, ".")
	}
	return namespace + "." + name
}

// intAttribute returns an attribute that is a number or a quoted number, and otherwise 0.
func intAttribute(v any) int {
	f, _ := json.Number(fmt.Sprint(v)).Float64()
	return int(f)
}

func avroIncompatibilities(reader, writer *avroSchema) []string {
	err := avro.CheckCompatibility(writer.parsed, reader.parsed)
	if e, ok := errors.AsType[*avro.CompatibilityError](err); ok {
		reason := e.Detail
		if e.ReaderType != "" && e.WriterType != "" { // a missing field has only one type
			reason += fmt.Sprintf(" (reader: %s, writer: %s)", e.ReaderType, e.WriterType)
		}
		if e.Path != "" {
			reason = e.Path + ": " + reason
		}
		return []string{reason}
	} else if err != nil {
		return []string{err.Error()}
	}
	return nil
}
