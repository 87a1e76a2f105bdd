package schema_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/metadata/schema"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/descriptorpb"
)

const proto3 = `syntax = "proto3"; `

func parse(t testing.TB, format schema.Format, text string, references ...schema.Reference) *schema.Schema {
	t.Helper()
	s, err := schema.Parse(format, text, references)
	if err != nil {
		t.Fatalf("Parse(%.200s): %v", text, err)
	}
	return s
}

func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got error %v, want one with %q", err, text)
	}
}

// repeat joins n formatted items, in which %[1]d is the index and %[2]d the next one.
func repeat(n int, format, separator string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.NewReplacer("%[1]d", fmt.Sprint(i), "%[2]d", fmt.Sprint(i+1)).Replace(format)
	}
	return strings.Join(items, separator)
}

func TestIdentity(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		format          schema.Format
		same, different []string
	}{
		{schema.Avro, []string{`"string"`, `{"type": "string"}`, "\ufeff \"string\"\r\n"}, []string{`{"type":"string","logicalType":"uuid"}`}},
		{schema.Avro, []string{
			`{"type":"record","name":"a.R","fields":[{"name":"x","type":["null","a.R"],"default":null}]}`,
			`{"fields":[{"default":null,"type":[{"type":"null"},"R"],"name":"x"}],"namespace":"a","name":"R","type":"record"}`,
		}, []string{
			`{"type":"record","name":"a.R","fields":[{"name":"x","type":["null","a.R"]}]}`,
			`{"type":"record","name":"a.R","doc":"d","fields":[{"name":"x","type":["null","a.R"],"default":null}]}`,
			`{"type":"record","name":"b.R","fields":[{"name":"x","type":["null","R"],"default":null}]}`,
		}},
		{schema.Protobuf, []string{
			proto3 + `package a; message M { M next = 1; optional int64 n = 2; } message N {}`,
			"// comment\rsyntax = 'proto3';\rpackage a;\rmessage M { M next = 1; optional int64 n = 2; }\rmessage N {}\r",
			"// comment\r\nsyntax = 'proto3';\r\npackage a;\r\nmessage M {\r\n  .a.M next = 1;\r\n  optional int64 n = 0x2;\r\n}\r\nmessage N {}\r\n",
		}, []string{
			proto3 + `package a; message N {} message M { M next = 1; optional int64 n = 2; }`, // other indexes
			proto3 + `package a; message M { M next = 1; int64 n = 2; } message N {}`,
		}},
		{schema.Protobuf, []string{
			proto3 + `package a; import "confluent/meta.proto"; message M { map<string, M> by_id = 1 [(confluent.field_meta) = {doc: "d"}]; optional int32 n = 2; }`,
			proto3 + `package a; import "confluent/meta.proto"; message M { repeated ByIdEntry by_id = 1 [(confluent.field_meta) = {doc: "d"}]; optional int32 n = 2;
				message ByIdEntry { option map_entry = true; string key = 1; .a.M value = 2; } }`,
		}, nil},
		{schema.JSON, []string{`{"type":"object","title":"<a>"}`, "{\n\"title\": \"\\u003ca>\", \"type\": \"object\"}"}, []string{`{"type":"object"}`}},
	} {
		first := parse(t, c.format, c.same[0])
		for _, text := range c.same {
			s := parse(t, c.format, text)
			for _, form := range []string{text, s.Text(), s.Normalized(), s.Serialized()} {
				if again := parse(t, c.format, form); again.Identity() != first.Identity() || again.Normalized() != first.Normalized() {
					t.Errorf("%s differs from %s:\n%s\n%s", form, c.same[0], again.Normalized(), first.Normalized())
				}
			}
		}
		for _, text := range c.different {
			if parse(t, c.format, text).Identity() == first.Identity() {
				t.Errorf("%s has the identity of %s", text, c.same[0])
			}
		}
	}
}

// The order of nested messages is part of the wire format, and options are part of the identity.
func TestDescriptorSurvivesPrinting(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		proto3 + `message M { message A {} map<string, A> a = 1; message B {} oneof o { int32 x = 5; B y = 3; }
			map<int32, B> b = 2; message C { map<bool, bool> c = 1; message D {} } enum E { Z = 0; } optional E e = 9; reserved 7; reserved "r"; }`,
		proto3 + `package p; import "confluent/meta.proto"; import "confluent/type/decimal.proto"; import "google/protobuf/timestamp.proto";
			option java_package = "x"; option go_package = "y";
			message M { confluent.type.Decimal d = 1 [(confluent.field_meta) = {params: {key: "scale" value: "2"} tags: "PII"}];
				google.protobuf.Timestamp t = 2 [json_name = "when", deprecated = true]; } service S { rpc Get(M) returns (stream M); }`,
		`syntax = "proto2"; message M { required string s = 1 [default = "a\"\n"]; extensions 10 to 20; } extend M { optional int32 e = 10; }`,
		`edition = "2023"; message M { int32 n = 1 [features.field_presence = IMPLICIT]; }`,
	} {
		s := parse(t, schema.Protobuf, text)
		if again := parse(t, schema.Protobuf, s.Serialized()); again.Serialized() != s.Serialized() {
			t.Errorf("%s\nwas printed as\n%s", text, again.Text())
		}
	}
}

// Generated code embeds descriptors with the file's own name and without JSON names.
func TestDescriptorOfAClient(t *testing.T) {
	t.Parallel()
	encoded, _ := proto.Marshal(&descriptorpb.FileDescriptorProto{
		Name: new("shop/order.proto"), Syntax: new("proto3"), Package: new("shop"), Dependency: []string{"google/type/money.proto"},
		MessageType: []*descriptorpb.DescriptorProto{{Name: new("Order"), Field: []*descriptorpb.FieldDescriptorProto{{
			Name: new("net_total"), Number: new(int32(1)), TypeName: new(".google.type.Money"),
			Type: descriptorpb.FieldDescriptorProto_TYPE_MESSAGE.Enum(), Label: descriptorpb.FieldDescriptorProto_LABEL_OPTIONAL.Enum(),
		}}}},
	})
	got := parse(t, schema.Protobuf, base64.StdEncoding.EncodeToString(encoded))
	want := parse(t, schema.Protobuf, proto3+`package shop; import "google/type/money.proto"; message Order { google.type.Money net_total = 1; }`)
	if got.Identity() != want.Identity() || !strings.Contains(got.Text(), "google.type.Money net_total = 1;") {
		t.Errorf("the descriptor became\n%s", got.Text())
	}
}

func TestImplicitImports(t *testing.T) {
	t.Parallel()
	text := proto3
	for dir, names := range map[string]string{
		"confluent":       "meta type/decimal types/decimal type/variant",
		"google/protobuf": "any api descriptor duration empty field_mask source_context struct timestamp type wrappers",
		"google/type": "calendar_period color date datetime dayofweek decimal expr fraction interval latlng localized_text " +
			"money month phone_number postal_address quaternion timeofday",
	} {
		for name := range strings.FieldsSeq(names) {
			text += fmt.Sprintf(`import "%s/%s.proto";`, dir, name)
		}
	}
	parse(t, schema.Protobuf, text)
}

func TestReferences(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		format                  schema.Format
		leafName, leaf, changed string
		middleName, middle      string
		root                    string
	}{
		{
			schema.Avro, "a.Leaf", `{"type":"record","name":"a.Leaf","fields":[{"name":"n","type":"long"}]}`,
			`{"type":"record","name":"a.Leaf","fields":[{"name":"n","type":"string"}]}`,
			"b.Middle", `{"type":"record","name":"b.Middle","fields":[{"name":"leaf","type":"a.Leaf"}]}`,
			`{"type":"record","name":"b.Root","fields":[{"name":"middle","type":"Middle"},{"name":"leaf","type":"a.Leaf"}]}`,
		},
		{
			schema.Protobuf, "a/leaf.proto", proto3 + `package a; message Leaf { int64 n = 1; }`, proto3 + `package a; message Leaf { string n = 1; }`,
			"middle.proto", proto3 + `import "a/leaf.proto"; message Middle { a.Leaf leaf = 1; }`,
			proto3 + `import "middle.proto"; import "a/leaf.proto"; message Root { Middle middle = 1; a.Leaf leaf = 2; }`,
		},
		{
			schema.JSON, "../leaf.json", `{"properties":{"n":{"type":"integer"}}}`, `{"properties":{"n":{"type":"string"}}}`,
			"https://example.com/x/middle.json", `{"definitions":{"m":{"properties":{"leaf":{"$ref":"../leaf.json"}}}}}`,
			`{"properties":{"middle":{"$ref":"https://example.com/x/middle.json#/definitions/m"},"leaf":{"$ref":"../leaf.json"}}}`,
		},
	} {
		build := func(text string) *schema.Schema {
			leaf := schema.Reference{Name: c.leafName, Schema: parse(t, c.format, text)}
			return parse(t, c.format, c.root, schema.Reference{Name: c.middleName, Schema: parse(t, c.format, c.middle, leaf)}, leaf)
		}
		root := build(c.leaf)
		const document = `{"middle":{"leaf":{"n":1}},"leaf":{"n":2}}`
		if got := roundTrip(t, root, document); got != document {
			t.Errorf("%s: got %s", c.format, got)
		}
		_, err := encode(t, root, `{"middle":{"leaf":{"n":true}},"leaf":{"n":2}}`)
		wantError(t, err, "$.middle.leaf.n: ")
		if len(schema.Incompatibilities(build(c.changed), root)) == 0 {
			t.Errorf("%s: a changed reference is compatible", c.format)
		}
		if _, err := schema.Parse(c.format, c.root, nil); !errors.Is(err, schema.ErrInvalid) {
			t.Errorf("%s without references: %v", c.format, err)
		}
	}
}

func TestSchemasCannotReachOutside(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("the parser requested %s", r.URL)
		fmt.Fprint(w, "{}")
	}))
	defer server.Close()
	jsonFile, protoFile := filepath.Join(t.TempDir(), "s.json"), filepath.Join(t.TempDir(), "s.proto")
	if err := errors.Join(os.WriteFile(jsonFile, []byte("{}"), 0o600), os.WriteFile(protoFile, []byte(proto3), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, url := range []string{server.URL + "/s.json", "file://" + jsonFile, jsonFile} {
		for _, text := range []string{`{"$ref":%q}`, `{"$id":%q,"$ref":"other.json"}`} {
			_, err := schema.Parse(schema.JSON, fmt.Sprintf(text, url), nil)
			wantError(t, err, "not among the schema's references")
		}
		parse(t, schema.JSON, fmt.Sprintf(`{"$schema":%q}`, url))
	}
	for _, path := range []string{protoFile, server.URL + "/s.proto"} {
		_, err := schema.Parse(schema.Protobuf, fmt.Sprintf("%simport %q; message M { Imported i = 1; }", proto3, path), nil)
		wantError(t, err, "not among the schema's references")
	}
}

func TestInvalidSchemas(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		format     schema.Format
		text, want string
	}{
		{schema.Avro, " \n", "empty"},
		{schema.Avro, "{\n\"type\": \"int\",\n}", "line 3"},
		{schema.JSON, `{"type":"string","type":"null"}`, "$.type: duplicate field"},
		{schema.Avro, `{"type":"record","name":"R","fields":[{"name":"a","type":"Missing"}]}`, "Missing"},
		{schema.Avro, `{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":"x"}]}`, "default"},
		{schema.Avro, strings.Repeat(`{"type":"array","items":`, 200) + `"int"` + strings.Repeat("}", 200), "levels deep"},
		{schema.Avro, `{"type":"int","doc":"` + strings.Repeat("a", schema.MaxBytes) + `"}`, "exceed the limit"},
		{schema.Avro, "\"\xff\"", "UTF-8"},
		{schema.Protobuf, proto3 + "\nmessage M { Missing m = 1; }", "line 2:"},
		{schema.Protobuf, "AAAA", "neither a .proto file"},
		{schema.Protobuf, proto3 + "option (x) = " + strings.Repeat("{a:/*}*/", 200), "levels deep"},
		{schema.JSON, `{"properties":{"a":{"type":"text"}}}`, "$.properties.a.type"},
		{schema.JSON, `{"pattern":"("}`, "$.pattern"},
		{schema.JSON, `{"maximum":1e999999}`, "out of range"},
		{schema.JSON, `{"anyOf":[` + repeat(10_000, "{}", ",") + `]}`, "more than 10000"},
		{schema.JSON, `{"anyOf":[` + repeat(300, `{"pattern":"%[1]da{1000}"}`, ",") + `]}`, "too large"},
		{schema.Avro, `{"type":"fixed","size":1,"name":"F","namespace":"` + strings.Repeat("a", 600) + `"}`, "qualified name"},
		{schema.Protobuf, proto3 + strings.Repeat("message "+strings.Repeat("a", 200)+" {", 3) + "}}}", "qualified name"},
		{schema.JSON, `{"properties":{"` + strings.Repeat("a", 100_000) + `":{"anyOf":[` + repeat(100, "{}", ",") + `]}}}`, "paths"},
		{"XML", `<a/>`, "unknown type"},
	} {
		_, err := schema.Parse(c.format, c.text, nil)
		if wantError(t, err, c.want); !errors.Is(err, schema.ErrInvalid) {
			t.Errorf("%v does not wrap ErrInvalid", err)
		}
	}
}

func TestReferenceLimits(t *testing.T) {
	t.Parallel()
	var references []schema.Reference
	leaf := parse(t, schema.JSON, `{}`)
	for i := range schema.MaxReferences {
		references = append(references, schema.Reference{Name: fmt.Sprint(i), Schema: leaf})
	}
	full := parse(t, schema.JSON, `{}`, references...)
	_, err := schema.Parse(schema.JSON, `{}`, []schema.Reference{{Name: "full", Schema: full}})
	wantError(t, err, "more than 100 references")
	_, err = schema.Parse(schema.Avro, `"int"`, references[:1])
	wantError(t, err, "is JSON, not AVRO")
}

func TestLastOfRepeatedAvroMembersCounts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, stored string }{
		{`{"type":"Missing","doc":"d","type":"long"}`, `{"type":"long","doc":"d"}`},
		{`["null",{"type":"int","doc":"a", /* b */ "d\u006fc":"c"}]`, `["null",{"type":"int","doc":"c"}]`},
		{`{"type":"int","x":{"a":1},"x":{"b":[],"b":{}}}`, `{"type":"int","x":{"b":{}}}`},
	} {
		s := parse(t, schema.Avro, c.text)
		if s.Text() != c.stored {
			t.Errorf("%s is stored as %s, want %s", c.text, s.Text(), c.stored)
		}
		if s.Identity() != parse(t, schema.Avro, c.stored).Identity() {
			t.Errorf("%s has another identity than %s", c.text, c.stored)
		}
	}
}

// Confluent's registry accepts all of these.
func TestToleratedSpellings(t *testing.T) {
	t.Parallel()
	const record = `{"type":"record","name":"R","fields":[%s]}`
	for _, c := range []struct {
		format schema.Format
		text   string
	}{
		{schema.Avro, "/* licence */ " + fmt.Sprintf(record, `{"name":"a","doc":"http://a/*","type":"int"} // a`+"\n")},
		{schema.Avro, fmt.Sprintf(record, `{"name":"a","type":"F"},{"name":"b","type":{"type":"fixed","name":"F","size":1}}`)},
		{schema.Avro, fmt.Sprintf(record, repeat(2, `{"name":"f%[1]d","type":{"type":"record","name":"N","fields":[]}}`, ","))},
		{schema.Avro, fmt.Sprintf(record, `{"name":"a","type":"int","aliases":["b"]},{"name":"b","type":"int"}`)},
		{schema.Avro, `{"type":"enum","name":"E","symbols":["A"],"default":"B"}`},
		{schema.Avro, `{"type":"bytes","logicalType":"decimal","precision":64,"scale":127}`},
		{schema.Protobuf, proto3 + `message M { int32 c = 1 [(confluent.field_meta) = {params: [{key: "connect.type", value: "int16"}]}]; }`},
		{schema.Protobuf, proto3 + `package io.confluent.x; import "confluent/meta.proto"; message M { int32 c = 1 [(confluent.field_meta).doc = "d"]; }`},
		{schema.Protobuf, proto3 + `import "validate/validate.proto"; option (a.b) = 1; message M { option c = 2; string s = 1 [(validate.rules).string.min_len = 1]; }`},
		{schema.Protobuf, proto3 + `message M { repeated by_idEntry by_id = 1; message by_idEntry { option map_entry = true; string key = 1; int32 value = 2; } }`},
		{schema.Protobuf, proto3 + `message M {` + repeat(200, `optional int32 f%[1]d = %[2]d;`, "") + `oneof o { int32 a = 300; int32 b = 301; } }`},
		{schema.JSON, `{"properties":{"examples":{"type":"string","examples":"a"}},"required":["examples","examples"]}`},
		{schema.JSON, `{"enum":["a","a"]}`},
		{schema.JSON, `{"$schema":"https://json-schema.org/draft/2020-12/schema","properties":{"a":{"$id":"#/properties/a"}}}`},
		{schema.JSON, `{"$schema":"https://example.com/draft"}`},
		{schema.JSON, `{"anyOf":[{"pattern":"\\p{Alpha}"},{"pattern":"a++"}]}`},
	} {
		s := parse(t, c.format, c.text)
		if parse(t, c.format, s.Text()).Identity() != s.Identity() || !schema.Equivalent(parse(t, c.format, s.Normalized()), s) {
			t.Errorf("%.200s changes when it is stored as\n%.500s", c.text, s.Normalized())
		}
	}
	rule := func(n int) *schema.Schema {
		return parse(t, schema.Protobuf, fmt.Sprintf(`%smessage M { string s = 1 [(rules).min_len = %d]; }`, proto3, n))
	}
	if rule(1).Identity() == rule(2).Identity() || schema.Equivalent(rule(1), rule(2)) {
		t.Error("an unresolved option does not count")
	}
}

func TestFlawedSchemas(t *testing.T) {
	t.Parallel()
	lenient := func(format schema.Format, text string) *schema.Schema {
		s, err := schema.ParseLeniently(format, text, nil)
		if _, strict := schema.Parse(format, text, nil); err != nil || strict == nil || s.Flaw() == nil {
			t.Fatalf("%s: got %v, and %v from Parse", text, err, strict)
		}
		return s
	}
	flawed := lenient(schema.Avro, `{"type":"record","name":"srv.2024db.R","fields":[{"name":"f","type":"string","default":null}]}`)
	if got := roundTrip(t, flawed, `{"f":"a"}`); got != `{"f":"a"}` {
		t.Errorf("got %s", got)
	}
	parse(t, schema.Avro, `["null","srv.2024db.R"]`, schema.Reference{Name: "r", Schema: flawed})

	opaque := lenient(schema.Protobuf, proto3+`message M { Missing m = 1; }`)
	_, err := opaque.Encoder(1, "")
	wantError(t, err, "Missing")
	_, err = opaque.Decode(nil, frameOf([]byte(header+"\x00")), limit)
	wantError(t, err, "Missing")
	if len(schema.Incompatibilities(parse(t, schema.Protobuf, proto3+`message M {}`), opaque)) == 0 {
		t.Error("an opaque schema is compatible")
	}
	_, err = schema.ParseLeniently(schema.Avro, `{"type":`, nil)
	wantError(t, err, "invalid JSON")
}

func TestEquivalence(t *testing.T) {
	t.Parallel()
	message := func(body string) *schema.Schema { return parse(t, schema.Protobuf, proto3+`message M {`+body+`}`) }
	original := message(`message A {} message B {} oneof o { int32 a = 1; } optional int32 b = 2; map<bool, A> c = 3;`)
	if !schema.Equivalent(original, message(`map<bool, A> c = 3; optional int32 b = 2; oneof o { int32 a = 1; } message A {} message B {}`)) {
		t.Error("the order of fields counts")
	}
	if schema.Equivalent(original, message(`message B {} message A {} oneof o { int32 a = 1; } optional int32 b = 2; map<bool, A> c = 3;`)) {
		t.Error("the order of messages, by which records name them, does not count")
	}

	const leaf, root = `{"type":"record","name":"Leaf","fields":[{"name":"n","type":"long"}]}`,
		`{"type":"record","name":"a.Root","fields":[{"name":"x","type":%s},{"name":"y","type":"Leaf"}]}`
	referring := parse(t, schema.Avro, fmt.Sprintf(root, `"Leaf"`), schema.Reference{Name: "Leaf", Schema: schema.Unparsed(schema.Avro, leaf, nil)})
	inline := strings.Replace(leaf, `"name"`, `"namespace":"","name"`, 1)
	for text, want := range map[string]bool{
		referring.Resolved(): true, fmt.Sprintf(root, inline): true, fmt.Sprintf(root, leaf): false,
		fmt.Sprintf(root, strings.Replace(inline, "long", "int", 1)): false,
	} {
		if schema.Equivalent(referring, parse(t, schema.Avro, text)) != want {
			t.Errorf("%s: want %t", text, want)
		}
	}
}

// Large schemas are compiled in another way.
func TestWideJSONSchemas(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"#/definitions/a~1b%20c", "#/properties/p0"} {
		s := parse(t, schema.JSON, `{"definitions":{"a/b c":{"type":"integer"}},"required":["p0"],"properties":{"self":{"$ref":"#"},"n":{"$ref":"`+target+`"},`+
			`"codes":{"items":{"oneOf":[`+repeat(250, `{"const":"c%[1]d"}`, ",")+`]}},`+repeat(300, `"p%[1]d":{"type":"integer"}`, ",")+`}}`)
		roundTrip(t, s, `{"p0":1,"n":2,"self":{"p0":1},"codes":[`+repeat(200, `"c%[1]d"`, ",")+`]}`)
		for document, want := range map[string]string{`{"p0":1,"n":"a"}`: "$.n", `{"p0":1,"self":{}}`: "$.self.p0", `{"p0":1,"p299":true}`: "$.p299"} {
			_, err := encode(t, s, document)
			wantError(t, err, want)
		}
	}
}

func TestReferencesCountTowardTheSizeOfAProtobufFile(t *testing.T) {
	t.Parallel()
	weigh := func(line string) error {
		file := schema.Unparsed(schema.Protobuf, strings.Repeat(line, 600_000/len(line)), nil)
		_, err := schema.Weigh(schema.Protobuf, proto3, []schema.Reference{{Name: "a", Schema: file}, {Name: "b", Schema: file}})
		return err
	}
	if wantError(t, weigh("message M {}\n"), "exceed the limit"); weigh("// a comment\n") != nil {
		t.Error("comments count")
	}
}

// BenchmarkGrowth has shapes of schema at two sizes, whose times should differ about tenfold.
func BenchmarkGrowth(b *testing.B) {
	parsing := func(format schema.Format, text string) func() { return func() { parse(b, format, text) } }
	comparing := func(members string) func() {
		return func() {
			if reasons := schema.Incompatibilities(parse(b, schema.JSON, `{`+members+`}`), parse(b, schema.JSON, `{"maxLength":1,`+members+`}`)); len(reasons) > 0 {
				b.Fatal(reasons)
			}
		}
	}
	for name, shape := range map[string]func(scale int) func(){
		"required": func(k int) func() { return comparing(`"required":[` + repeat(4000*k, `"n%[1]d"`, ",") + `]`) },
		"enum":     func(k int) func() { return comparing(`"enum":[` + repeat(1000*k, `%[1]d`, ",") + `]`) },
		"optional": func(k int) func() {
			return parsing(schema.Protobuf, proto3+`message M {`+repeat(1800*k, `optional int32 f%[1]d = %[2]d;`, "")+`}`)
		},
		"oneofs": func(k int) func() {
			return parsing(schema.Protobuf, proto3+`message M {`+repeat(1800*k, `oneof o%[1]d { int32 f%[1]d = %[2]d; }`, "")+`}`)
		},
		"properties": func(k int) func() {
			return parsing(schema.JSON, `{"properties":{`+repeat(990*k, `"p%[1]d":{"type":"string"}`, ",")+`}}`)
		},
		"refs": func(k int) func() {
			return parsing(schema.JSON, `{"properties":{`+repeat(490*k, `"p%[1]d":{"$ref":"#/definitions/d%[1]d"}`, ",")+
				`},"definitions":{`+repeat(490*k, `"d%[1]d":{"type":"string"}`, ",")+`}}`)
		},
		"chain": func(k int) func() {
			references := []schema.Reference{{Name: "R0", Schema: schema.Unparsed(schema.Avro, `{"type":"fixed","name":"R0","size":1}`, nil)}}
			for i := 1; i < 10*k; i++ {
				text := fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"f","type":"R%d"}]}`, i, i-1)
				references = []schema.Reference{{Name: fmt.Sprint("R", i), Schema: schema.Unparsed(schema.Avro, text, references)}}
			}
			return func() { parse(b, schema.Avro, `"`+references[0].Name+`"`, references...) }
		},
	} {
		for _, scale := range []int{1, 10} {
			b.Run(fmt.Sprint(name, "/", scale), func(b *testing.B) {
				for run := shape(scale); b.Loop(); {
					run()
				}
			})
		}
	}
}

func TestOptionalHasNoEffectOnAnExtension(t *testing.T) {
	t.Parallel()
	const text = proto3 + `import "google/protobuf/descriptor.proto"; extend google.protobuf.FieldOptions { %s int32 n = 5000; }`
	if parse(t, schema.Protobuf, fmt.Sprintf(text, "optional")).Identity() != parse(t, schema.Protobuf, fmt.Sprintf(text, "")).Identity() {
		t.Error("the identity differs from the one that registries have stored")
	}
}
