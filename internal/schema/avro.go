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
	named := avroNames{}
	seen := map[[32]byte]bool{}
	for _, r := range references {
		if seen[r.Schema.identity] {
			continue // one schema under the names of several of its types
		}
		seen[r.Schema.identity] = true
		if _, err := cache.Parse(r.Schema.text, avro.WithLaxNames(checkAvroName)); err != nil {
			return fmt.Errorf("reference %q: %w", r.Name, err)
		}
		_, tree, _ := parseDocument(r.Schema.text) // it was parsed before
		named.compile(tree, "")
	}
	parsed, err := cache.Parse(compact, avro.WithLaxNames(checkAvroName))
	if err != nil {
		return err
	}
	root, normalized := named.compile(tree, "")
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

// avroNames holds the named types by their full names.
type avroNames map[string]*avroType

// compile returns the type and the normal form of a schema that the library has validated.
func (named avroNames) compile(tree any, namespace string) (*avroType, any) {
	switch tree := tree.(type) {
	case string:
		if slices.Contains(avroPrimitives, tree) {
			return &avroType{kind: tree, name: tree}, tree
		}
		for _, name := range []string{qualify(tree, namespace), tree} {
			if t := named[name]; t != nil {
				return t, t.name
			}
		}
	case []any:
		t := &avroType{kind: "union", name: "union", index: map[string]int{}}
		normal := make([]any, len(tree))
		for i, branch := range tree {
			var b *avroType
			b, normal[i] = named.compile(branch, namespace)
			t.branches, t.index[b.name] = append(t.branches, b), i
		}
		return t, normal
	case map[string]any:
		return named.compileObject(tree, namespace)
	}
	panic(fmt.Sprintf("unresolved Avro type %v", tree))
}

func (named avroNames) compileObject(object map[string]any, namespace string) (*avroType, any) {
	normal := maps.Clone(object)
	kind, _ := object["type"].(string)
	t := &avroType{kind: kind, name: kind}
	switch kind {
	case "array":
		t.element, normal["items"] = named.compile(object["items"], namespace)
	case "map":
		t.element, normal["values"] = named.compile(object["values"], namespace)
	case "record", "error", "enum", "fixed":
		named.define(t, normal, namespace)
	default:
		t, normal["type"] = named.compile(object["type"], namespace)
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
func (named avroNames) define(t *avroType, object map[string]any, enclosing string) {
	namespace, ok := object["namespace"].(string)
	if !ok {
		namespace = enclosing
	}
	name, _ := object["name"].(string)
	t.name = qualify(name, namespace)
	dot := strings.LastIndexByte(t.name, '.')
	namespace = t.name[:max(dot, 0)]
	object["name"], object["namespace"] = t.name[dot+1:], namespace
	if namespace == enclosing {
		delete(object, "namespace")
	}
	named[t.name] = t

	t.index = map[string]int{}
	switch t.kind {
	case "fixed":
		t.size = intAttribute(object["size"])
	case "enum":
		symbols, _ := object["symbols"].([]any)
		for i, symbol := range symbols {
			t.symbols, t.index[symbol.(string)] = append(t.symbols, symbol.(string)), i
		}
	default:
		t.kind = "record"
		fields, _ := object["fields"].([]any)
		for i, attributes := range fields {
			attributes := attributes.(map[string]any)
			f := avroField{name: attributes["name"].(string)}
			f.typ, attributes["type"] = named.compile(attributes["type"], namespace)
			if value, ok := attributes["default"]; ok {
				f.defaultValue = jsonValue(marshalTree(value))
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
		reason := fmt.Sprintf("%s (reader: %s, writer: %s)", e.Detail, e.ReaderType, e.WriterType)
		if e.Path != "" {
			reason = e.Path + ": " + reason
		}
		return []string{reason}
	} else if err != nil {
		return []string{err.Error()}
	}
	return nil
}
