package schema_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// change is a pair of versions. Each reason is part of the expected one, or empty for none.
type change struct{ old, new, backward, forward string }

func testChanges(t *testing.T, format schema.Format, wrap string, changes []change) {
	t.Parallel()
	for _, c := range changes {
		before, after := parse(t, format, fmt.Sprintf(wrap, c.old)), parse(t, format, fmt.Sprintf(wrap, c.new))
		check := func(direction string, reader, writer *schema.Schema, want string) {
			got := strings.Join(schema.Incompatibilities(reader, writer), "; ")
			if (got == "") != (want == "") || !strings.Contains(got, want) {
				t.Errorf("%s from %s to %s: got %q, want %q", direction, c.old, c.new, got, want)
			}
		}
		check("backward", after, before, c.backward)
		check("forward", before, after, c.forward)
	}
}

func TestAvroCompatibility(t *testing.T) {
	const enum = `{"name":"e","type":{"type":"enum","name":"E","symbols":`
	const decimal = `{"name":"d","type":{"type":"bytes","logicalType":"decimal",`
	const fixed = `{"name":"f","type":{"type":"fixed","size":1,`
	testChanges(t, schema.Avro, `{"type":"record","name":"R","fields":[%s]}`, []change{
		{``, `{"name":"added","type":"int","default":0}`, "", ""},
		{``, `{"name":"added","type":"int"}`, "added", ""},
		{`{"name":"n","type":"int"}`, `{"name":"n","type":"long"}`, "", "reader: int, writer: long"},
		{`{"name":"n","type":"int"}`, `{"name":"n","type":["null","int"]}`, "", "null"},
		{`{"name":"before","type":"int"}`, `{"name":"after","aliases":["before"],"type":"int"}`, "", "before"},
		{enum + `["A"]}}`, enum + `["A","NEW"]}}`, "", "NEW"},
		{enum + `["A"],"default":"A"}}`, enum + `["A","NEW"]}}`, "", ""},
		{enum + `["A"],"default":"Z"}}`, enum + `["A","NEW"]}}`, "", "NEW"},
		{``, enum + `["A"]},"default":"Z"}`, "invalid default", ""},
		{``, `{"name":"note","type":["null","string"]}`, "note: reader field has no default", ""},
		{`{"name":"r","type":{"type":"record","name":"N","fields":[{"name":"n","type":["null","int"]}]}}`, `{"name":"r","type":{"type":"record","name":"N","fields":[]}}`, "", "r: n: "},
		{decimal + `"precision":10,"scale":2}}`, decimal + `"precision":12,"scale":2}}`, "", ""},
		{decimal + `"precision":64,"scale":127}}`, decimal + `"precision":64,"scale":-2}}`, "scale", "scale"},
		{`{"name":"t","type":{"type":"long","logicalType":"timestamp-millis"}}`, `{"name":"t","type":["double",{"type":"long","logicalType":"timestamp-micros"}]}`, "unit", "double"},
		{fixed + `"name":"a.F"}}`, fixed + `"name":"b.G","aliases":["F"]}}`, "do not match", "do not match"},
		{fixed + `"name":"a.F"}}`, fixed + `"name":"b.G","aliases":["a.F"]}}`, "", "do not match"},
	})
}

func TestProtobufCompatibility(t *testing.T) {
	testChanges(t, schema.Protobuf, `syntax = "proto2"; %s`, []change{
		{`message M {}`, `message M { optional int32 a = 1; }`, "", ""},
		{`message M {}`, `message M { required int32 a = 1; }`, "M.a: the reader requires", "does not have required"},
		{`message M {}`, `message M { message N {} }`, "", "M.N: the reader does not have this message"},
		{`message M { optional E a = 1; } enum E { Z = 0; }`, `message M { optional F a = 1; enum F { Z = 0; } }`, "", ""},
		{`package a;`, `package b;`, "package", "package"},
		{`message M { optional int32 a = 1; }`, `message M { optional uint64 renamed = 1; }`, "", ""},
		{`message M { optional int32 a = 1; }`, `message M { optional E a = 1; } enum E { Z = 0; }`, "", ""},
		{`message M { optional int32 a = 1; }`, `message M { optional sint32 a = 1; }`, "field 1 is sint32 for the reader, but int32", "M.a"},
		{`message M { optional int32 a = 1; }`, `message M { repeated int32 a = 1; }`, "repeated", "repeated"},
		{`message M { optional string a = 1; }`, `message M { repeated bytes a = 1; }`, "", ""},
		{`message M { optional bytes a = 1; }`, `message M { optional M a = 1; }`, "M.a", "M.a"},
		{`message M { optional M a = 1; } message N {}`, `message M { optional N a = 1; } message N {}`, "M.a", "M.a"},
		{`message M { map<string, int32> a = 1; }`, `message M { map<string, int64> b = 1; }`, "", ""},
		{`message M { map<string, int32> a = 1; }`, `message M { map<string, string> a = 1; }`, "value", "value"},
		{`message M { optional int32 a = 1; }`, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, "", ""},
		{`message M { optional int32 a = 1; optional int32 b = 2; }`, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, "both a and b", ""},
		{`message M { oneof o { int32 a = 1; } }`, `message M { oneof o { int32 a = 1; int32 b = 2; } }`, "", "oneof o does not have field 2"},
	})
}

func TestJSONSchemaCompatibility(t *testing.T) {
	const (
		closed = `"type":"object","additionalProperties":false,`
		sealed = `"$schema":"https://json-schema.org/draft/2020-12/schema","unevaluatedProperties":false,`
		cat    = `{"type":"object","required":["kind"],"properties":{"kind":{"const":"cat"}}}`
		dog    = `{"type":"object","required":["kind"],"properties":{"kind":{"const":"dog"}}}`
		either = `"oneOf":[{"required":["a"]},{"required":["b"]}],"if":{"required":["a"]},"then":{"required":["c"]},"not":{"required":["d"]}`
	)
	testChanges(t, schema.JSON, `{%s}`, []change{
		{`"title":"a"`, `"title":"b"`, "", ""},
		{closed + `"properties":{}`, closed + `"properties":{"a":{"type":"string"}}`, "", `$.a: the writer has this field`},
		{`"type":"object"`, `"type":"object","properties":{"a":{"type":"string"}}`, `$.a: the reader constrains this field`, ""},
		{`"type":"object"`, `"type":"object","properties":{"a":{}}`, "", ""},
		{`"type":"object"`, closed + `"title":""`, "additionalProperties", ""},
		{`"type":"object"`, `"type":"object","required":["a"]`, "$.a: the reader requires", ""},
		{`"type":"integer"`, `"type":"number"`, "", "fractional numbers"},
		{`"type":["string","null"]`, `"oneOf":[{"type":"null"},{"type":"string"}]`, "", ""},
		{`"type":"string"`, `"anyOf":[{"type":"string"},{"type":"null"}]`, "", "allows null"},
		{`"type":"integer"`, `"oneOf":[{"type":"integer"},{"type":"number"}]`, "both branch 0 and branch 1", "fractional"},
		{`"oneOf":[` + cat + `]`, `"oneOf":[` + dog + `,` + cat + `]`, "", `$.kind: the writer allows "dog"`},
		{`"enum":["a"]`, `"enum":["b","a"]`, "", `allows "b"`},
		{`"enum":[1,2]`, `"type":"integer","maximum":2`, "", "only listed values"},
		{`"minimum":9007199254740993`, `"minimum":9007199254740992`, "", "minimum"},
		{`"exclusiveMaximum":5`, `"maximum":5`, "", "exclusiveMaximum"},
		{`"multipleOf":0.3`, `"multipleOf":0.1`, "", "multipleOf"},
		{`"maxLength":5,"pattern":"^(?!a)"`, `"maxLength":6,"pattern":"^(?!a)"`, "", "maxLength"},
		{`"pattern":"a"`, `"pattern":"a|b"`, "pattern", "pattern"},
		{`"items":[{"type":"null"}],"additionalItems":false`, `"items":{"type":"null"}`, "", "$[1]"},
		{`"items":{"items":{"type":"integer"}}`, `"items":{"items":{"type":"number"}}`, "", "$[0][0]"},
		{`"patternProperties":{"^a":{"type":"integer"}}`, `"patternProperties":{"^a":{"type":"number"}}`, "", "patternProperties"},
		{`"dependencies":{"a":["b","c"]}`, `"dependencies":{"a":["b"]}`, "", "dependencies"},
		{either + `,"maxProperties":5`, either, "", "maxProperties"},
		{`"properties":{"n":{"type":"integer"},"next":{"$ref":"#"}}`, `"properties":{"n":{"type":"number"},"next":{"$ref":"#"}}`, "", "$.n"},
		{`"allOf":[{"required":["a"]},{"required":["b"]}]`, `"required":["a","b"]`, "", ""},
		{`"type":"null"`, `"anyOf":[{"$ref":"#"}]`, "too complex", "booleans"},
		{``, sealed + `"title":""`, "additionalProperties", ""},
		{sealed + `"properties":{"a":{}}`, sealed + `"properties":{"a":{},"b":{"type":"string"}}`, "", "$.b"},
		{sealed + `"allOf":[{"properties":{"a":{}}}]`, sealed + `"allOf":[{"properties":{"a":{},"b":{"type":"string"}}}]`, "", "$.b"},
		{sealed + either, sealed + either + `,"description":"d"`, "", ""},
		{sealed + either, sealed + either + `,"maxProperties":5`, "cannot be proven", "cannot be proven"},
		{closed + `"properties":{}`, closed + `"properties":{"b":{"default":1}},"required":["b"]`, "", "$.b"},
		{`"type":"string"`, `"type":"string","format":"date-time"`, "", ""},
		{`"format":"date"`, `"format":"date-time"`, "format", "format"},
		{`"oneOf":[{` + closed + `"properties":{"a":{}}},{` + closed + `"properties":{"b":{}}}]`,
			`"oneOf":[{` + closed + `"properties":{"a":{},"d":{}}},{` + closed + `"properties":{"b":{}}},{` + closed + `"properties":{"c":{}}}]`, "", "the writer has this field"},
		{`"enum":[` + repeat(10_000, "%[1]d", ",") + `]`, `"enum":[` + repeat(10_001, "%[1]d", ",") + `]`, "", "allows 10000"},
	})
}

func TestChangeOfFormat(t *testing.T) {
	t.Parallel()
	const text = `{"type":"string"}`
	if len(schema.Incompatibilities(parse(t, schema.Avro, text), parse(t, schema.JSON, text))) == 0 {
		t.Error("an Avro schema reads a JSON schema's records")
	}
}

// Shared definitions must be proven once, not once for each path that leads to them.
func TestJSONSchemaWithSharedDefinitions(t *testing.T) {
	t.Parallel()
	version := func(leaf string) *schema.Schema {
		return parse(t, schema.JSON, `{"$ref":"#/$defs/0","$defs":{"30":{"type":"`+leaf+`"},`+
			repeat(30, `"%[1]d":{"properties":{"a":{"$ref":"#/$defs/%[2]d"},"b":{"$ref":"#/$defs/%[2]d"},"root":{"$ref":"#/$defs/0"}}}`, ",")+`}}`)
	}
	if reasons := schema.Incompatibilities(version("number"), version("integer")); len(reasons) > 0 {
		t.Error(reasons)
	}
}

var pairs = flag.Int("pairs", 300, "random pairs of JSON schemas to check")

// If a reader is proven compatible, no value may satisfy the writer and violate the reader.
func TestJSONSchemaProofsAreSound(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	var values []string
	for _, v := range strings.Fields(`null true 0 1 2 1.5 "" "a" "bb" [] [1] ["a"] [1,1] [1,"a"] {} {"a":1} {"a":"a"} {"b":1}`) {
		values = append(values, v, `[`+v+`]`, `[1,`+v+`]`, `{"a":`+v+`}`, `{"a":1,"b":`+v+`}`, `{"ab":`+v+`}`, `{"c":`+v+`}`)
	}
	proven := 0
	for seed := range uint64(*pairs) {
		// The two generators make the same choices, except for a few.
		generate := func(mutations uint64) *schema.Schema {
			g := generator{rand.New(rand.NewPCG(seed, 0)), rand.New(rand.NewPCG(seed, mutations))}
			text, _ := json.Marshal(g.schema(2))
			return parse(t, schema.JSON, string(text))
		}
		reader, writer := generate(1), generate(2)
		if reader.Identity() == writer.Identity() || len(schema.Incompatibilities(reader, writer)) > 0 {
			continue
		}
		proven++
		for _, v := range values {
			if _, err := encode(t, writer, v); err != nil {
				continue
			}
			if _, err := encode(t, reader, v); err != nil && !strings.Contains(err.Error(), "too much work") {
				t.Fatalf("seed %d: %s satisfies\n%s\nbut not\n%s\n%v", seed, v, writer.Text(), reader.Text(), err)
			}
		}
	}
	if proven < *pairs/10 {
		t.Errorf("only %d of %d pairs were proven", proven, *pairs)
	}
}

type generator struct{ shared, own *rand.Rand }

func (g generator) pick(choices ...any) any {
	i := g.shared.IntN(len(choices))
	if g.own.IntN(8) == 0 {
		i = g.own.IntN(len(choices))
	}
	return choices[i]
}

func (g generator) schema(depth int) any {
	type object = map[string]any
	sub := func() any { return g.schema(depth - 1) }
	inner := func() any { return g.pick(sub(), sub(), false, object{"$ref": "#"}) }
	s := object{}
	for range 1 + g.shared.IntN(3) {
		var keyword, value any
		switch g.shared.IntN(4 + 7*min(depth, 1)) {
		case 0, 1:
			keyword, value = "type", g.pick("integer", "number", "string", "object", "array", []string{"null", "string"})
		case 2:
			keyword, value = g.pick("minimum", "maximum", "exclusiveMinimum", "multipleOf", "maxLength", "minItems", "maxProperties"), g.pick(1, 2)
		case 3:
			keyword, value = g.pick("required", "enum"), g.pick([]string{"a"}, []string{"a", "b"})
		case 4:
			keyword, value = g.pick("anyOf", "oneOf", "allOf", "items"), []any{sub(), sub()}
		case 5:
			keyword, value = g.pick("properties", "patternProperties"), object{g.pick("a", "b").(string): inner()}
		case 6:
			keyword, value = g.pick("additionalProperties", "items", "additionalItems", "contains"), inner()
		case 7:
			keyword, value = g.pick("not", "propertyNames"), sub()
		case 8:
			s["if"] = sub()
			keyword, value = g.pick("then", "else"), sub()
		case 9:
			keyword, value = "dependencies", object{"a": g.pick([]string{"b"}, sub())}
		default:
			s["additionalProperties"] = g.pick(false, sub())
			keyword, value = "properties", object{"a": inner()}
		}
		if g.own.IntN(12) > 0 {
			s[keyword.(string)] = value
		}
	}
	return s
}
