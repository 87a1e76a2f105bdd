package schema_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/twmb/avro"
)

const (
	limit  = 1 << 20
	header = "\x00\x00\x00\x01\x02" // schema 258

	avroOrder = `{"type":"record","name":"shop.Order","fields":[
		{"name":"id","type":"long"},
		{"name":"note","type":["null","string"]},
		{"name":"state","type":{"type":"enum","name":"State","symbols":["NEW","PAID"]},"default":"NEW"},
		{"name":"items","default":[],"type":{"type":"array","items":{"type":"record","name":"Item","fields":[
			{"name":"sku","type":"string"},{"name":"count","type":"int","default":1}]}}},
		{"name":"tags","type":{"type":"map","values":"double"},"default":{}},
		{"name":"next","type":["null","Order"],"default":null}]}`

	protoOrder = proto3 + `package shop; import "google/protobuf/any.proto"; import "google/protobuf/struct.proto";
		import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
		message Order {
			message Item { string sku = 1; uint64 unit_count = 2; }
			enum State { NEW = 0; PAID = 1; }
			int64 id = 1; repeated Item items = 2;
			oneof extra { State state = 3; bytes blob = 4; Order next = 5; google.protobuf.Any any = 6; google.protobuf.Value json = 7;
				google.protobuf.Timestamp at = 8; google.protobuf.Int64Value big = 9; float ratio = 10; Lists lists = 11; }
		}
		message Lists { map<int32, string> names = 1; repeated sint64 numbers = 2; }`

	jsonOrder = `{"type":"object","additionalProperties":false,"required":["id"],"properties":{
		"id":{"type":"integer","maximum":9223372036854775807},
		"next":{"oneOf":[{"type":"null"},{"$ref":"#"}]},
		"items":{"type":"array","items":{"properties":{"sku":{"type":"string","pattern":"^[\\u0061-z]+$"}}}}}}`
)

func encode(t testing.TB, s *schema.Schema, document string) ([]byte, error) {
	t.Helper()
	e, err := s.Encoder(258, "")
	if err != nil {
		t.Fatal(err)
	}
	return e.Encode(nil, []byte(document), limit)
}

func roundTrip(t testing.TB, s *schema.Schema, document string) string {
	t.Helper()
	framed, err := encode(t, s, document)
	if err != nil {
		t.Fatalf("Encode(%s): %v", document, err)
	}
	decoded, err := s.Decode([]byte("["), frameOf(framed), limit)
	if err != nil {
		t.Fatalf("Decode(%x): %v", framed, err)
	}
	return string(decoded[1:])
}

func TestAvroConversion(t *testing.T) {
	t.Parallel()
	const decimal = `"logicalType":"decimal","precision":20,"scale":2}`
	for _, c := range []struct{ schema, in, hex, out string }{
		{`"long"`, `9223372036854775807`, "feffffffffffffffff01", ""},
		{`"long"`, `-9223372036854775808`, "ffffffffffffffffff01", ""},
		{`"long"`, `9007199254740993.0`, "8280808080808020", `9007199254740993`},
		{`"int"`, `1e3`, "d00f", `1000`},
		{`"boolean"`, `true`, "01", ""},
		{`"null"`, `null`, "", ""},
		{`"float"`, `0.1`, "cdcccc3d", ""},
		{`"double"`, `"-Infinity"`, "000000000000f0ff", ""},
		{`"string"`, `"\u00e9\"\n\u0001"`, "0ac3a9220a01", `"é\"\n\u0001"`},
		{`"bytes"`, `"ÿ\u0000"`, "04ff00", ""},
		{`{"type":"bytes",` + decimal, `123456789012345678.91`, "1200ab54a98ceb1f0ad3", ""},
		{`{"type":"bytes",` + decimal, `"-1.28"`, "0280", `-1.28`},
		{`{"type":"fixed","name":"F","size":9,` + decimal, `-1`, "ffffffffffffffff9c", `-1.00`},
		{`{"type":"fixed","name":"F","size":16,"logicalType":"uuid"}`, `"00112233-4455-6677-8899-aabbccddeeff"`, "00112233445566778899aabbccddeeff", ""},
		{`{"type":"long","logicalType":"timestamp-millis"}`, `"1970-01-01T01:00:01.5+01:00"`, "b817", `1500`},
		{`{"type":"int","logicalType":"date"}`, `"1969-12-31"`, "01", `-1`},
		{`{"type":"int","logicalType":"time-millis"}`, `"00:00:01"`, "d00f", `1000`},
		{`["double","long"]`, `9007199254740993`, "028280808080808020", `{"long":9007199254740993}`},
		{`["double","string"]`, `"NaN"`, "02064e614e", ""},
		{`["int","long"]`, `{"long":1}`, "0202", ""},
		{`["string",{"type":"map","values":"int"}]`, `{"string":1}`, "02020c737472696e670200", `{"map":{"string":1}}`},
		{avroOrder, `{"id":1}`, "020000000000", `{"id":1,"note":null,"state":"NEW","items":[],"tags":{},"next":null}`},
		{
			avroOrder, ` {"items": [{"sku": "a"}], "note": {"string": "n"}, "state": "PAID", "tags": {"t": 2}, "id": 1} `,
			"0202026e02020261020002027400000000000000400000",
			`{"id":1,"note":"n","state":"PAID","items":[{"sku":"a","count":1}],"tags":{"t":2},"next":null}`,
		},
		{`{"type":"record","name":"R","fields":[{"name":"d","default":"\u0001","type":{"type":"bytes",` + decimal + `}]}`, `{}`, "0201", `{"d":0.01}`},
	} {
		s := parse(t, schema.Avro, c.schema)
		if c.out == "" {
			c.out = c.in
		}
		if got := roundTrip(t, s, c.in); got != c.out {
			t.Errorf("%s became %s, want %s", c.in, got, c.out)
		}
		framed, _ := encode(t, s, c.in)
		if got := hex.EncodeToString(bytes.TrimPrefix(framed, []byte(header))); got != c.hex {
			t.Errorf("%s was encoded as %s, want %s", c.in, got, c.hex)
		}
		if rest, err := avro.MustParse(c.schema).Decode(framed[len(header):], new(any)); err != nil || len(rest) > 0 {
			t.Errorf("the library leaves %x of %s: %v", rest, c.in, err)
		}
	}
}

func TestAvroBlocksWithSizes(t *testing.T) {
	t.Parallel()
	got, err := parse(t, schema.Avro, `{"type":"array","items":"int"}`).Decode(nil, frameOf([]byte(header+"\x03\x04\x02\x04\x02\x06\x00")), limit)
	if string(got) != "[1,2,3]" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestProtobufConversion(t *testing.T) {
	t.Parallel()
	s := parse(t, schema.Protobuf, protoOrder)
	for _, extra := range []string{
		`"state":"NEW"`, `"state":7`, `"blob":"AP8="`, `"next":{"id":-9223372036854775808,"items":[]}`, `"ratio":0.1`, `"ratio":"NaN"`,
		`"at":"2026-01-02T03:04:05.500Z"`, `"big":9007199254740993`, `"json":{"a":[1,null,"é"],"b":true}`,
		`"lists":{"names":{"1":"a","2":"b"},"numbers":[-9007199254740993,0]}`,
		`"any":{"@type":"type.googleapis.com/shop.Order.Item","sku":"a","unit_count":18446744073709551615}`,
		`"any":{"@type":"type.googleapis.com/google.protobuf.Int64Value","value":9007199254740993}`,
	} {
		document := `{"id":9223372036854775807,"items":[],` + extra + `}`
		if got := roundTrip(t, s, document); got != document {
			t.Errorf("%s became %s", document, got)
		}
	}
	if got := roundTrip(t, s, `{"items":[{"unitCount":"7"}]}`); got != `{"id":0,"items":[{"sku":"","unit_count":7}]}` {
		t.Errorf("the standard spelling became %s", got)
	}
	for message, want := range map[string][2]string{
		"":                {`{"id":1,"items":[]}`, "\x00\x08\x01"},
		"Lists":           {`{"names":{},"numbers":[1]}`, "\x02\x02\x12\x01\x02"},
		"shop.Order.Item": {`{"sku":"","unit_count":1}`, "\x04\x00\x00\x10\x01"},
	} {
		e, err := s.Encoder(258, message)
		if err != nil {
			t.Fatal(err)
		}
		framed, err := e.Encode(nil, []byte(want[0]), limit)
		if decoded, _ := s.Decode(nil, frameOf(framed), limit); string(framed) != header+want[1] || string(decoded) != want[0] {
			t.Errorf("message %q: got %x and %s, %v", message, framed, decoded, err)
		}
	}
	_, err := s.Encoder(1, "google.protobuf.Any")
	wantError(t, err, "it declares Order, Lists")

	extended := parse(t, schema.Protobuf, `syntax = "proto2"; message M { optional group G = 1 { required int64 n = 1; } extensions 5; } extend M { optional int64 e = 5; }`)
	if got := roundTrip(t, extended, `{"G":{"n":1},"[e]":2}`); got != `{"G":{"n":1},"[e]":2}` {
		t.Errorf("a group and an extension became %s", got)
	}
}

func TestJSONSchemaConversion(t *testing.T) {
	t.Parallel()
	framed, err := encode(t, parse(t, schema.JSON, jsonOrder), "{\n \"id\": 9223372036854775807, \"items\": [{\"sku\": \"a\"}]\n}\n")
	if string(framed) != header+`{"id":9223372036854775807,"items":[{"sku":"a"}]}` {
		t.Errorf("got %q, %v", framed, err)
	}
}

func TestLargeValidDocument(t *testing.T) {
	t.Parallel()
	document := `{"id":1,"items":[` + repeat(6000, `{"sku":"a"}`, ",") + `]}`
	if roundTrip(t, parse(t, schema.JSON, jsonOrder), document) != document {
		t.Error("the document changed")
	}
}

func TestMismatchNamesItsPath(t *testing.T) {
	t.Parallel()
	avroSchema, protoSchema, jsonSchema := parse(t, schema.Avro, avroOrder), parse(t, schema.Protobuf, protoOrder), parse(t, schema.JSON, jsonOrder)
	all := []*schema.Schema{avroSchema, protoSchema, jsonSchema}
	one := func(format schema.Format, text string) []*schema.Schema {
		return []*schema.Schema{parse(t, format, text)}
	}
	for _, c := range []struct {
		schemas                []*schema.Schema
		document, path, reason string
	}{
		{all, `[]`, "$", ""},
		{all, `{"id":"x"}`, "$.id", ""},
		{all, `{"id":1.5}`, "$.id", ""},
		{all, `{"id":9223372036854775808}`, "$.id", ""},
		{all, `{"id":1e999999999}`, "$.id", ""},
		{all, `{"id":1,"id":2}`, "$.id", "duplicate field"},
		{all, `{"id":1,"ID":2}`, "$.ID", "unknown field"},
		{all, `{"id":1,"next":{"id":1,"a b":2}}`, `$.next["a b"]`, "unknown field"},
		{all, `{"id":1,"items":[{"sku":"a"},{"sku":7}]}`, "$.items[1].sku", ""},
		{all, `{"id":1,"items":7}`, "$.items", ""},
		{all[:2], `{"id":1,"items":[{"sku":"ééééééééé"},{"x":1,"sku":"a"}]}`, "$.items[1].x", "unknown field"},
		{all[:2], `{"id":1,"state":"LOST"}`, "$.state", "LOST"},
		{[]*schema.Schema{avroSchema, jsonSchema}, `{"id":1,"next":{}}`, "$.next.id", "missing required field"},
		{all[:1], `{"id":1,"note":7}`, "$.note", "expected null or string, got 7"},
		{all[:1], `{"id":1,"items":[{"sku":"a","count":2147483648}]}`, "$.items[0].count", "out of range"},
		{all[1:2], `{"state":"NEW","blob":""}`, "$.blob", "already set"},
		{all, `{"id":1,"items":[` + strings.Repeat(`{"sku":"a"},`, 6000) + `{"sku":7}]}`, "$.items[6000].sku", ""},
		{all, `{"id":1,"items":[` + strings.Repeat(`{"sku":"a"},`, 6000) + `{"sku":"a"}],"x":1}`, "$.x", "unknown field"},
		{all[2:], `{"id":1,"items":[{"sku":"A"}]}`, "$.items[0].sku", "pattern"},
		{one(schema.Avro, `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`), `1.234`, "$", "does not fit"},
		{one(schema.Avro, `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`), `100`, "$", "does not fit"},
		{one(schema.Avro, `{"type":"bytes","logicalType":"decimal","precision":4,"scale":2}`), `"1/2"`, "$", "decimal"},
		{one(schema.Avro, `{"type":"long","logicalType":"timestamp-millis"}`), `"2026-01-02T03:04:05"`, "$", "timestamp-millis"},
		{one(schema.Avro, `"float"`), `1e39`, "$", "out of range"},
		{one(schema.Avro, `"bytes"`), `"€"`, "$", "U+00FF"},
	} {
		for _, s := range c.schemas {
			_, err := encode(t, s, c.document)
			if e, ok := errors.AsType[*schema.FieldError](err); !ok || e.Path != c.path || !strings.Contains(e.Reason, c.reason) || strings.Contains(e.Reason, "line 1") {
				t.Errorf("%s %.200s: got %v, want %s: %s", s.Format(), c.document, err, c.path, c.reason)
			}
		}
	}
}

// Each of these takes exponential time or memory without a limit.
func TestEncodingIsBounded(t *testing.T) {
	t.Parallel()
	nested := func(depth int, leaf string) string {
		return strings.Repeat(`{"a":`, depth) + leaf + strings.Repeat("}", depth)
	}
	for _, c := range []struct {
		format               schema.Format
		text, document, want string
	}{
		{schema.Avro, `{"type":"record","name":"A","fields":[{"name":"a","type":["A",
			{"type":"record","name":"B","fields":[{"name":"a","type":["A","B"]}]}]}]}`, nested(50, "1"), "too much work"},
		{schema.Avro, `{"type":"array","items":{"type":"record","name":"R","fields":[{"name":"s","type":"string","default":"` +
			strings.Repeat("a", 100_000) + `"}]}}`, "[" + repeat(100, "{}", ",") + "]", "too large"},
		{schema.JSON, `{"$ref":"#/$defs/0","$defs":{"60":{},` +
			repeat(60, `"%[1]d":{"allOf":[{"$ref":"#/$defs/%[2]d"},{"$ref":"#/$defs/%[2]d"}]}`, ",") + `}}`, `1`, "too much work"},
		{schema.JSON, `{"properties":{"a":{"allOf":[{"$ref":"#"},{"$ref":"#"}]}}}`, nested(50, "1"), "too much work"},
		{schema.JSON, `{"anyOf":[{"$ref":"#"}]}`, `1`, "too much work"},
		{schema.JSON, `{"pattern":"^(?!a)"}`, `"b"`, "RE2"},
		{schema.JSON, `{}`, nested(schema.MaxRecordDepth+1, "1"), "levels deep"},
		{schema.Protobuf, protoOrder, `{"items":[` + strings.Repeat("{},", schema.MaxValues) + `{}]}`, "more than 100000"},
	} {
		_, err := encode(t, parse(t, c.format, c.text), c.document)
		wantError(t, err, c.want)
	}
}

// doubling is an Avro schema whose only value has 2^40 fields and is encoded in no bytes.
func doubling(defaults string) string {
	text := `{"type":"record","name":"R0","fields":[]}`
	for i := 1; i <= 40; i++ {
		text = fmt.Sprintf(`{"type":"record","name":"R%d","fields":[{"name":"a","type":%s%s},{"name":"b","type":"R%d"%[3]s}]}`, i, text, defaults, i-1)
	}
	return text
}

func TestExpandingDefaultsAreBounded(t *testing.T) {
	t.Parallel()
	_, err := schema.Parse(schema.Avro, doubling(`,"default":{}`), nil)
	wantError(t, err, "too large or too deep")
	_, err = schema.Parse(schema.Avro, doubling(`,"default":null`), nil)
	wantError(t, err, "default")
	a, b := parse(t, schema.Avro, doubling("")), parse(t, schema.Avro, doubling(`,"doc":""`))
	if reasons := schema.Incompatibilities(a, b); len(reasons) > 0 {
		t.Error(reasons)
	}
}

func TestUndecodableRecords(t *testing.T) {
	t.Parallel()
	deep := ""
	for range schema.MaxRecordDepth + 1 {
		deep = "\x2a" + string(binary.AppendUvarint(nil, uint64(len(deep)))) + deep
	}
	for _, c := range []struct {
		format              schema.Format
		text, payload, want string
	}{
		{schema.Avro, avroOrder, "\x02", "truncated"},
		{schema.Avro, avroOrder, "\x02\x08", "out of range"},
		{schema.Avro, `"int"`, "\x02\x02", "1 bytes follow"},
		{schema.Avro, `"string"`, "\x02\xff", "UTF-8"},
		{schema.Avro, `"string"`, "\xfe\xff\xff\xff\x0f", "remain"},
		{schema.Avro, `{"type":"array","items":"null"}`, "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01\x00", "too large"},
		{schema.Avro, doubling(""), "", "too large"},
		{schema.Avro, `{"type":"record","name":"R","fields":[{"name":"r","type":["null","R"]}]}`, strings.Repeat("\x02", 100), "levels deep"},
		{schema.Protobuf, protoOrder, "", "indexes"},
		{schema.Protobuf, protoOrder, "\x02\x04", "indexes"},
		{schema.Protobuf, protoOrder, "\x00\x12\x05", "invalid"},
		{schema.Protobuf, protoOrder, "\x00" + deep, "levels deep"},
		{schema.Protobuf, protoOrder, "\x00" + strings.Repeat("\x12\x00", schema.MaxValues+1), "more than 100000"},
		{schema.Protobuf, protoOrder, "\x00\x32\x03\x0a\x01x", "neither declares nor imports"},
		{schema.JSON, `{}`, `{"a":`, "invalid JSON"},
		{schema.JSON, `{}`, `"` + strings.Repeat("a", limit) + `"`, "too large"},
	} {
		out, err := parse(t, c.format, c.text).Decode([]byte("kept"), frameOf([]byte(header+c.payload)), limit)
		if wantError(t, err, c.want); string(out) != "kept" {
			t.Errorf("%s: the buffer became %.20q", c.want, out)
		}
	}
}

func frameOf(data []byte) schema.Frame {
	f, _ := schema.ParseFrame(data, nil)
	return f
}

func TestFrameID(t *testing.T) {
	t.Parallel()
	for data, want := range map[string]int32{header: 258, header[:4]: 0, "\x01" + header: 0, "\x00\x00\x00\x00\x00a": 0, "\x00\x80\x00\x00\x01": 0} {
		if f, ok := schema.ParseFrame([]byte(data), nil); f.Ref.ID != want || ok != (want != 0) {
			t.Errorf("ParseFrame(%q) = %d, %t", data, f.Ref.ID, ok)
		}
	}
}
