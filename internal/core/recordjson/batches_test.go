package recordjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func collectValues(b []byte) (values []string, _ error) {
	err := Values(b, func(v []byte) error {
		values = append(values, string(v))
		return nil
	})
	return values, err
}

// sequences maps input to its values, joined by |, or to a part of the error.
var sequences = map[string]string{
	`{"n":1}{"n":2}`:            `{"n":1}|{"n":2}`,
	"{\n\"a\":\"}{\"\n}\r\n[1]": "{\n\"a\":\"}{\"\n}|[1]",
	"\x1e{}\n\x1e2\n":           `{}|2`,
	"\ufeff1 \ufeff\"a\"\"b\"":  `1|"a"|"b"`,
	"2026-01-02":                `line 1: at byte 5: expected white space`,
	"truefalse":                 `expected white space`,
	"{},{}":                     `expected a value, found ','`,
	"{}\n{\"a\":\n":             `line 2: `,
}

func TestValues(t *testing.T) {
	for input, want := range sequences {
		values, err := collectValues([]byte(input))
		if err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", input, err, want)
		}
		if got := strings.Join(values, "|"); err == nil && got != want {
			t.Errorf("%q: %s, want %s", input, got, want)
		}
	}
}

// FuzzValues compares with the stream decoder of encoding/json, which knows fewer separators.
func FuzzValues(f *testing.F) {
	for input := range sequences {
		f.Add([]byte(input))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		isJoined := HasJoinedObjects(b)
		got, err := collectValues(b)
		if err != nil {
			return
		}
		if want := len(got) > 1 && got[0][0] == '{' && got[1][0] == '{'; isJoined != want {
			t.Fatalf("HasJoinedObjects is %v for %q", isJoined, got)
		}
		if bytes.ContainsAny(b, "\x1e\ufeff") {
			return
		}
		var want []string
		for d := json.NewDecoder(bytes.NewReader(b)); ; {
			var v json.RawMessage
			err := d.Decode(&v)
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatalf("accepted as %q, but: %v", got, err)
			}
			want = append(want, string(v))
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

var keyFields = []struct{ record, path, key string }{
	{`{"a":1,"host":"w\u00e9b"}`, "host", "wéb"},
	{`{"id":12345678901234567890}`, "id", "12345678901234567890"},
	{` {"ok" : true } `, "ok", "true"},
	{`{"host":{"name":"a"}}`, "host.name", "a"},
	{`{"host.name":"a","host":{}}`, "host.name", "a"},
	{`{"k8s":{"labels":{"app.io/name":"a"}}}`, "k8s.labels.app.io/name", "a"},
	{`{"host":"a","host":"b"}`, "host", "b"},
	{`{"inner":{"host":"a"}}`, "host", ""},
	{`{"Host":"a"}`, "host", ""},
	{`{"host":null}`, "host", ""},
	{`{"host":""}`, "host", ""},
	{`{"host":["a"]}`, "host", ""},
	{`{"host":"a"}{"host":"b"}`, "host", ""},
	{`host=a`, "host", ""},
}

func TestKeyField(t *testing.T) {
	for _, c := range keyFields {
		got := KeyField([]byte(c.record), c.path)
		if string(got) != c.key || (got == nil) != (c.key == "") {
			t.Errorf("%s of %s: %q, want %q", c.path, c.record, got, c.key)
		}
	}
}

func FuzzKeyField(f *testing.F) {
	for _, c := range keyFields {
		f.Add([]byte(c.record), c.path)
	}
	f.Fuzz(func(t *testing.T, b []byte, path string) {
		got := KeyField(b, path)
		if got != nil && !json.Valid(b) {
			t.Fatalf("found %q in invalid JSON", got)
		}
		var fields map[string]any
		isComparable := utf8.Valid(b) && !strings.Contains(path, ".") && Check(b) == nil
		if !isComparable || json.Unmarshal(b, &fields) != nil {
			return
		}
		if want, _ := fields[path].(string); want != "" && string(got) != want {
			t.Fatalf("got %q, want %q", got, want)
		}
	})
}

func collectProxy(b []byte, format ProxyFormat) (records []ProxyRecord, _ error) {
	var d Decoder
	err := d.DecodeProxy(b, format, func(r ProxyRecord) error {
		records = append(records, r)
		return nil
	})
	return records, err
}

// want lists KEY=VALUE; for each record, or is a part of the error.
var proxyRequests = []struct {
	format     ProxyFormat
	body, want string
}{
	{ProxyJSON, `{"records":[{"key":"a","value":1},{"key":7,"value":"b"}]}`, `a=1;7="b";`},
	{ProxyJSON, `{"records":[{"key":{ "id": 1 },"value":{"$text":"x"},"partition":2}]}`, `{"id":1}={"$text":"x"};`},
	{ProxyJSON, `{"value_schema_id":null,"records":[{"key":"a"},{"key":null,"value":[]}]}`, `a=;=[];`},
	{ProxyBinary, `{"records":[{"key":"YQ==","value":"Pz8\/"},{"value":""}]}`, `a=???;=;`},
	{ProxyBinary, `{"records":[{"value":"not base64"}]}`, "value: must be a string of standard base64"},
	{ProxyBinary, `{"records":[{"value":1}]}`, "value: must be a string"},
	{ProxyJSON, `{"records":[{"Value":1}]}`, `unknown field "Value"`},
	{ProxyJSON, `{"records":[{"value":1,"value":2}]}`, `duplicate field "value"`},
	{ProxyJSON, `{"records":[{}]}`, `missing field "value"`},
	{ProxyJSON, `{"records":[{"value":1,"partition":-1}]}`, "expected a partition number"},
	{ProxyJSON, `{"records":[],"records":[]}`, `duplicate field "records"`},
	{ProxyJSON, `{"records":[]}{"records":[]}`, "more than one JSON value"},
	{ProxyJSON, `[{"value":1}]`, `expected {"records"`},
	{ProxyJSON, `{}`, `missing field "records"`},
}

func TestDecodeProxy(t *testing.T) {
	for _, c := range proxyRequests {
		records, err := collectProxy([]byte(c.body), c.format)
		got := ""
		for _, r := range records {
			got += fmt.Sprintf("%s=%s;", r.Key, r.Value)
		}
		if err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %s", c.body, err, c.want)
		}
		if err == nil && got != c.want {
			t.Errorf("%s: %s, want %s", c.body, got, c.want)
		}
	}
}

// FuzzDecodeProxy checks that encoding/json finds the same values in an accepted request.
func FuzzDecodeProxy(f *testing.F) {
	for _, c := range proxyRequests {
		f.Add([]byte(c.body), c.format == ProxyBinary)
	}
	f.Fuzz(func(t *testing.T, b []byte, isBinary bool) {
		format := ProxyJSON
		if isBinary {
			format = ProxyBinary
		}
		got, err := collectProxy(b, format)
		if err != nil {
			return
		}
		var request struct {
			Records []struct{ Value json.RawMessage }
		}
		if err := json.Unmarshal(b, &request); err != nil || len(request.Records) != len(got) {
			t.Fatalf("got %d records, want %d: %v", len(got), len(request.Records), err)
		}
		for i, r := range request.Records {
			var want []byte
			switch {
			case r.Value == nil, string(r.Value) == "null":
			case isBinary:
				err = json.Unmarshal(r.Value, &want)
			default:
				want = r.Value
			}
			if err != nil || !bytes.Equal(got[i].Value, want) || (got[i].Value == nil) != (want == nil) {
				t.Fatalf("record %d: got %q, want %q: %v", i, got[i].Value, want, err)
			}
		}
	})
}
