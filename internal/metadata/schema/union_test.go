package schema_test

import (
	"encoding/binary"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/metadata/schema"
)

// wantRewritten decodes a payload, checks that the JSON encodes to the same bytes, and returns it.
func wantRewritten(t *testing.T, s *schema.Schema, payload string) string {
	t.Helper()
	decoded, err := s.Decode(nil, frameOf([]byte(header+payload)), limit)
	if err != nil {
		t.Fatalf("%s: Decode(%x): %v", s.Text(), payload, err)
	}
	if framed, err := encode(t, s, string(decoded)); string(framed) != header+payload {
		t.Fatalf("%s: %x became %s, and then %x, %v", s.Text(), header+payload, decoded, framed, err)
	}
	return string(decoded)
}

func avroLong(n int) string     { return string(binary.AppendVarint(nil, int64(n))) }
func avroText(s string) string  { return avroLong(len(s)) + s }
func double(bits uint64) string { return string(binary.LittleEndian.AppendUint64(nil, bits)) }

const javaNaN = 0x7ff8 << 48

func TestUnionNotation(t *testing.T) {
	t.Parallel()
	const (
		withMap = `["null",{"type":"map","values":"string"},"string"]`
		records = `["null",{"type":"record","name":"a.C","fields":[]},{"type":"record","name":"a.D","fields":[]}]`
	)
	for _, c := range []struct{ schema, payload, want string }{
		{`["null","string"]`, "\x02\x02a", `"a"`},
		{withMap, "\x04\x02a", `"a"`},
		{withMap, "\x02\x02\x02k\x02a\x00", `{"k":"a"}`},
		{withMap, "\x02\x02\x0cstring\x02a\x00", `{"map":{"string":"a"}}`},
		{withMap, "\x02\x04\x0cstring\x02a\x02k\x02b\x00", `{"string":"a","k":"b"}`},
		{records, "\x00", `null`},
		{records, "\x02", `{"a.C":{}}`},
		{records, "\x04", `{"a.D":{}}`},
		{`["string","bytes"]`, "\x02\x02a", `{"bytes":"a"}`},
		{`["string","double"]`, "\x02" + double(0), `0`},
		{`["string","double"]`, "\x02" + double(javaNaN), `{"double":"NaN"}`},
		{`["null","double"]`, "\x02" + double(javaNaN), `"NaN"`},
	} {
		if got := wantRewritten(t, parse(t, schema.Avro, c.schema), c.payload); got != c.want {
			t.Errorf("%s: got %s, want %s", c.schema, got, c.want)
		}
	}

	// A block may state its size, and a wrapper is a level of nesting.
	got, err := parse(t, schema.Avro, withMap).Decode(nil, frameOf([]byte(header+"\x02\x01\x12\x0cstring\x02a\x00")), limit)
	if string(got) != `{"map":{"string":"a"}}` {
		t.Errorf("got %s, %v", got, err)
	}
	nested := parse(t, schema.Avro, `{"type":"record","name":"R","fields":[{"name":"r","type":["R",{"type":"map","values":"int"},"int","long"]}]}`)
	wantRewritten(t, nested, strings.Repeat("\x00", schema.MaxRecordDepth/2-1)+"\x06\x00")
	_, err = nested.Decode(nil, frameOf([]byte(header+strings.Repeat("\x00", schema.MaxRecordDepth/2)+"\x06\x00")), limit)
	wantError(t, err, "levels deep")
}

// unionGenerator makes unions whose values are easily mistaken for each other or for wrappers.
type unionGenerator struct {
	*rand.Rand
	names int
}

func (g *unionGenerator) pick(options ...string) string { return options[g.IntN(len(options))] }

// union returns a schema, and a function that returns its values in Avro's binary encoding.
func (g *unionGenerator) union(depth int) (string, func() string) {
	var names, texts []string
	var values []func() string
	for range 2 + g.IntN(4) {
		if name, text, value := g.branch(depth); !slices.Contains(names, name) {
			names, texts, values = append(names, name), append(texts, text), append(values, value)
		}
	}
	return "[" + strings.Join(texts, ",") + "]", func() string {
		i := g.IntN(len(values))
		return avroLong(i) + values[i]()
	}
}

func (g *unionGenerator) branch(depth int) (name, text string, value func() string) {
	const id, decimal = "00112233-4455-6677-8899-aabbccddeeff", `,"logicalType":"decimal","precision":2`
	g.names++
	own := fmt.Sprint("T", g.names)
	oneOf := func(options ...string) func() string { return func() string { return g.pick(options...) } }
	primitive := func(kind, attributes string, options ...string) (string, string, func() string) {
		return kind, `{"type":"` + kind + `"` + attributes + `}`, oneOf(options...)
	}
	named := func(kind, attributes string, value func() string) (string, string, func() string) {
		return own, `{"type":"` + kind + `","name":"` + own + `"` + attributes + `}`, value
	}
	key := func() string { return g.pick("a", "a", "null", "string", "int", "map", "array", own) }
	switch n := g.IntN(13 + 9*min(depth, 1)); n {
	case 0:
		return primitive("null", "", "")
	case 1:
		return primitive("boolean", "", "\x00", "\x01")
	case 2:
		return primitive("int", g.pick("", `,"logicalType":"date"`), avroLong(1), avroLong(1<<24+1))
	case 3:
		return primitive("long", g.pick("", `,"logicalType":"timestamp-millis"`), avroLong(1), avroLong(math.MaxInt32))
	case 4:
		return primitive("float", "", "\x00\x00\x80\x3f", "\xcd\xcc\xcc\x3d", "\x00\x00\xc0\x7f", "\x00\x00\x00\x80")
	case 5:
		return primitive("double", "", double(math.Float64bits(1)), double(math.Float64bits(math.Inf(-1))), double(javaNaN))
	case 6, 7:
		return primitive(g.pick("string", "bytes"), "", avroText("NaN"), avroText("1"), avroText("2026-03-01"), avroText(id))
	case 8:
		return primitive("string", `,"logicalType":"uuid"`, avroText(id))
	case 9:
		if g.IntN(2) == 0 {
			return named("fixed", `,"size":1`+decimal, oneOf("\x01", "\xff"))
		}
		return primitive("bytes", decimal+g.pick("", `,"scale":1`), "\x02\x01", "\x02\x0a")
	case 10:
		return named("enum", `,"symbols":["NaN","a"]`, oneOf("\x00", "\x02"))
	case 11:
		return named("fixed", `,"size":3`, oneOf("NaN", "1.0"))
	case 12:
		return named("fixed", `,"size":16,"logicalType":"uuid"`, oneOf("0123456789abcdef"))
	default:
		inner, element := g.union(depth - 1)
		switch n % 3 {
		case 0:
			return "array", `{"type":"array","items":` + inner + `}`, func() string { return g.pick("", "\x02"+element()) + "\x00" }
		case 1:
			return "map", `{"type":"map","values":` + inner + `}`, func() string {
				entry := avroText(key()) + element()
				return g.pick("", "\x02"+entry, "\x02"+entry, "\x04"+entry+avroText("b")+element()) + "\x00"
			}
		}
		return named("record", `,"fields":[{"name":"`+key()+`","type":`+inner+`}]`, element)
	}
}

func TestUnionsSurviveRoundTrip(t *testing.T) {
	t.Parallel()
	const seed = 1
	t.Log("seed", seed)
	g := unionGenerator{Rand: rand.New(rand.NewPCG(seed, 0))}
	for range 300 {
		text, value := g.union(g.IntN(3))
		s := parse(t, schema.Avro, text)
		for range 20 {
			wantRewritten(t, s, value())
		}
	}
}

// A wrapper can name only one branch.
func TestUnionBranchesHaveDistinctNames(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		`["int",{"type":"int","logicalType":"date"}]`,
		`[{"type":"record","name":"map","fields":[]},{"type":"map","values":"int"}]`,
		`[{"type":"array","items":"int"},{"type":"fixed","name":"array","size":1}]`,
	} {
		if _, err := schema.Parse(schema.Avro, text, nil); err == nil {
			t.Errorf("%s was accepted", text)
		}
	}
}

func TestProtobufIsNotMisread(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, payload, want string }{
		{protoOrder, "\x00\x3a\x09\x11" + double(javaNaN), "NaN"},
		{protoOrder, "\x00\x3a\x09\x11" + double(math.Float64bits(math.Inf(1))), "Inf"},
		{protoOrder, "\x00\x3a\x00", "no kind"},
		{`syntax = "proto2"; message M { optional int32 a_b = 1; optional int32 aB = 2; }`, "\x00\x10\x01", "JSON name"},
	} {
		_, err := parse(t, schema.Protobuf, c.text).Decode(nil, frameOf([]byte(header+c.payload)), limit)
		wantError(t, err, c.want)
	}
	swapped := parse(t, schema.Protobuf, proto3+`message M { int32 a = 1 [json_name="b"]; int32 b = 2 [json_name="a"]; }`)
	wantRewritten(t, swapped, "\x00\x08\x01\x10\x02")
}
