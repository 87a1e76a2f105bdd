package schema_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/twmb/avro"
)

var (
	formats = []schema.Format{schema.Avro, schema.Protobuf, schema.JSON}
	samples = []string{avroOrder, protoOrder, jsonOrder}
)

func noPanic(t *testing.T, err error) {
	if err != nil && strings.Contains(err.Error(), "internal error") {
		t.Fatal(err)
	}
}

// FuzzParse checks that every form of a valid schema can be stored and parsed again.
func FuzzParse(f *testing.F) {
	for i, text := range samples {
		f.Add(uint8(i), text)
		f.Add(uint8(i), parse(f, formats[i], text).Serialized())
	}
	f.Fuzz(func(t *testing.T, kind uint8, text string) {
		format := formats[kind%3]
		s, err := schema.Parse(format, text, nil)
		if noPanic(t, err); err != nil {
			return
		}
		if parse(t, format, s.Text()).Identity() != s.Identity() {
			t.Errorf("the identity changes in %s", s.Text())
		}
		parse(t, format, s.Normalized())
		if e, err := s.Encoder(1, ""); err == nil {
			_, err = e.Encode(nil, []byte(`{"id":1,"items":[{}]}`), limit)
			noPanic(t, err)
		}
		if reasons := strings.Join(schema.Incompatibilities(s, parse(t, format, samples[kind%3])), ""); strings.Contains(reasons, "internal error") {
			t.Error(reasons)
		}
	})
}

func parseSamples(f *testing.F) (schemas []*schema.Schema) {
	for i, text := range samples {
		schemas = append(schemas, parse(f, formats[i], text))
	}
	return schemas
}

const sampleDocument = `{"id":9007199254740993,"items":[{"sku":"a"}],"next":{"id":-1}}`

// FuzzEncode checks that an accepted document can be decoded, to JSON that encodes the same.
func FuzzEncode(f *testing.F) {
	schemas, library := parseSamples(f), avro.MustParse(avroOrder)
	for i := range schemas {
		f.Add(uint8(i), sampleDocument)
	}
	f.Fuzz(func(t *testing.T, kind uint8, document string) {
		s := schemas[kind%3]
		framed, err := encode(t, s, document)
		if noPanic(t, err); err != nil || strings.Count(document, "{")+strings.Count(document, "[") > schema.MaxRecordDepth/3 {
			return
		}
		if decoded := roundTrip(t, s, document); roundTrip(t, s, decoded) != decoded {
			t.Errorf("%s does not survive a round trip", decoded)
		}
		if s.Format() == schema.Avro {
			if rest, err := library.Decode(framed[len(header):], new(any)); err != nil || len(rest) > 0 {
				t.Errorf("the library leaves %x of %x: %v", rest, framed, err)
			}
		}
	})
}

// FuzzDecode checks that any record yields an error or valid JSON within the limit.
func FuzzDecode(f *testing.F) {
	schemas := parseSamples(f)
	for i, s := range schemas {
		framed, _ := encode(f, s, sampleDocument)
		f.Add(uint8(i), framed[len(header):])
	}
	f.Fuzz(func(t *testing.T, kind uint8, payload []byte) {
		decoded, err := schemas[kind%3].Decode(nil, frameOf(append([]byte(header), payload...)), 4096)
		if noPanic(t, err); err == nil && (!json.Valid(decoded) || len(decoded) > 4096) {
			t.Errorf("got %q", decoded)
		}
	})
}

func BenchmarkConvert(b *testing.B) {
	document := []byte(`{"id":9007199254740993,"items":[` + repeat(20, `{"sku":"abcdefghijklmnopqrstuvwxyzabcdefghijklmn"}`, ",") + `]}`)
	for i, format := range formats {
		s := parse(b, format, samples[i])
		e, _ := s.Encoder(1, "")
		framed, err := e.Encode(nil, document, limit)
		if err != nil {
			b.Fatal(err)
		}
		var buf []byte
		b.Run(string(format)+"/encode", func(b *testing.B) {
			for b.Loop() {
				buf, _ = e.Encode(buf[:0], document, limit)
			}
		})
		b.Run(string(format)+"/decode", func(b *testing.B) {
			for b.Loop() {
				buf, _ = s.Decode(buf[:0], frameOf(framed), limit)
			}
		})
	}
}
