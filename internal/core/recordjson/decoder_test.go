package recordjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// show writes records so that null, empty and bytes are told apart.
func show(records []recordbatch.Record) string {
	var b strings.Builder
	text := func(v []byte) string {
		if v == nil {
			return "null"
		}
		return fmt.Sprintf("%q", v)
	}
	for _, r := range records {
		fmt.Fprintf(&b, "%s=%s@%d", text(r.Key), text(r.Value), r.Timestamp)
		for _, h := range r.Headers {
			fmt.Fprintf(&b, " %s:%s", h.Key, text(h.Value))
		}
		b.WriteString(";")
	}
	return b.String()
}

func decode(b []byte, defaults recordbatch.Record) (records []recordbatch.Record, err error) {
	err = new(Decoder).Decode(b, defaults, func(r recordbatch.Record) error {
		records = append(records, r)
		return nil
	})
	return records, err
}

var recordLines = []struct{ name, line, want, err string }{
	{"only a value", `{"value":{"a": 1}}`, `null="{\"a\": 1}"@9;`, ""},
	{"all members", `{"key":"k","value":"v","headers":{"h":"1","i":null},"timestamp":7}`, `"k"="\"v\""@7 h:"1" i:null;`, ""},
	{"in another order, with spaces", ` { "timestamp" : 7 , "value" : [1, 2] , "key" : null } `, `null="[1, 2]"@7;`, ""},
	{"text", `{"value":{"$text":"a\u00e9\n\ud83d\ude00"}}`, `null="aé\n😀"@9;`, ""},
	{"base64", `{"key":{"$base64":"/wA="},"value":{"$base64":"AAEC"},"headers":[["h",{"$base64":"/w=="}],["h","2"]]}`, `"\xff\x00"="\x00\x01\x02"@9 h:"\xff" h:"2";`, ""},
	{"empty text", `{"value":{"$text":""}}`, `null=""@9;`, ""},
	{"empty base64", `{"value":{"$base64":""}}`, `null=""@9;`, ""},
	{"null value", `{"value":null}`, `null=null@9;`, ""},
	{"null members", `{"key":null,"value":1,"headers":null,"timestamp":null}`, `null="1"@9;`, ""},
	{"no headers", `{"value":1,"headers":[]}`, `null="1"@9;`, ""},
	{"an object with another $ name is JSON", `{"value":{"$other":1}}`, `null="{\"$other\":1}"@9;`, ""},
	{"an empty object is JSON", `{"value":{}}`, `null="{}"@9;`, ""},
	{"escaped names", `{"v\u0061lue":1}`, `null="1"@9;`, ""},
	{"numeric key and headers", `{"key":12345678901234567890,"value":1,"headers":{"a":1.50,"b":true}}`, `"12345678901234567890"="1"@9 a:"1.50" b:"true";`, ""},
	{"empty key", `{"key":"","value":1}`, `null="1"@9;`, ""},
	{"binary key as a poll shows it", `{"key":"\u0000a","value":1}`, `"\x00a"="1"@9;`, ""},
	{"header objects", `{"value":1,"headers":[{"key":"a","value":""},{"value":"2","name":"b"}]}`, `null="1"@9 a:"" b:"2";`, ""},
	{"RFC 3339", `{"value":1,"timestamp":"2026-01-01T01:00:00.5+01:00"}`, `null="1"@1767225600500;`, ""},
	{"array", `[{"value":1}, {"value":2}] []`, `null="1"@9;null="2"@9;`, ""},
	{"joined lines", "{\"value\":1}{\"value\":2}\n\n\ufeff{\"value\":3}", `null="1"@9;null="2"@9;null="3"@9;`, ""},
	{"pretty-printed", "{\r\n \"value\": {\r\n  \"a\": \"b c\"\r\n }\r\n}", `null="{\"a\":\"b c\"}"@9;`, ""},
	{"value stored with line breaks", "{\"value\":[\n1]}", `null="[\n1]"@9;`, ""},
	{"stream event", `{"topic":"t","partition":1,"generation":2,"deliveries":2,"offset":3,"value":"a\n","text":true}`, `null="a\n"@9;`, ""},
	{"poll", `[{"topic":"t","partition":0,"token":"0","generation":1,"startOffset":4,"records":[{"offset":4,"text":true,"value":""}]}]`, `null=""@9;`, ""},
	{"plain poll", `[{"topic":"t","token":"0","rangeIndex":0,"version":1,"startOffset":"4","values":[1,{"$base64":"/w=="}]}]`, `null="1"@9;null="\xff"@9;`, ""},
	{"read", `{"topic":"t","partition":0,"start":0,"highWatermark":1,"next":1,"damaged":[],"records":[{"offset":0,"value":1}]}`, `null="1"@9;`, ""},

	{"string in a plain poll", `{"values":["a"]}`, "", "could be text"},
	{"nested envelope", `{"records":[{"records":[]}]}`, "", "cannot be nested"},
	{"key beside records", `{"key":"k","records":[]}`, "", "belong in each record"},
	{"key is an object", `{"key":{},"value":1}`, "", "key: at byte 8"},
	{"trailing comma", `[{"value":1},]`, "", "found ']'"},
	{"no object", `[1]`, "", "expected a record"},
	{"no value", `{"key":"k"}`, "", `missing field "value"`},
	{"unknown member", `{"value":1,"kee":3}`, "", `unknown field "kee"`},
	{"twice", `{"value":1,"value":2}`, "", `duplicate field "value"`},
	{"cut short", `{"value":1`, "", `expected ',' or '}', found the end`},
	{"more after it", `{"value":1} x`, "", `found 'x'`},
	{"value is no JSON", `{"value":nope}`, "", "value: at byte 10"},
	{"base64 is wrong", `{"value":{"$base64":"a"}}`, "", "standard base64"},
	{"base64 is a number", `{"value":{"$base64":1}}`, "", "standard base64"},
	{"base64 with company", `{"value":{"$base64":"AA==","x":1}}`, "", "the only field"},
	{"text is a number", `{"value":{"$text":1}}`, "", "expected a string"},
	{"timestamp with a fraction", `{"value":1,"timestamp":1.5}`, "", "whole milliseconds"},
	{"timestamp is negative", `{"value":1,"timestamp":-1}`, "", "whole milliseconds"},
	{"timestamp is too large", `{"value":1,"timestamp":9223372036854775807}`, "", "whole milliseconds"},
	{"headers are a string", `{"value":1,"headers":"x"}`, "", "headers: at byte 22"},
	{"header without a name", `{"value":1,"headers":{"":"x"}}`, "", "invalid record header"},
	{"hidden header", `{"value":1,"headers":{"__skein.idem":"x"}}`, "", "reserved"},
	{"header pair too long", `{"value":1,"headers":[["a","b","c"]]}`, "", "found 3 elements"},
	{"too many headers", `{"value":1,"headers":[` + strings.Repeat(`["a",null],`, 100) + `["a",null]]}`, "", "at most 100"},
	{"no UTF-8", "{\"value\":\"\xff\"}", "", "not UTF-8"},
}

func TestRecordsJSON(t *testing.T) { // docs/reference/http.md
	for _, c := range recordLines {
		body := "\n" + c.line + "\r\n"
		records, err := decode([]byte(body), recordbatch.Record{Timestamp: 9})
		switch {
		case c.err == "" && err != nil:
			t.Errorf("%s: %v", c.name, err)
		case c.err == "":
			if got := show(records); got != c.want {
				t.Errorf("%s: %s, want %s", c.name, got, c.want)
			}
		case err == nil || !strings.Contains(err.Error(), c.err) || !strings.Contains(err.Error(), "line 2"):
			t.Errorf("%s: %v, want an error of line 2 with %q", c.name, err, c.err)
		}
	}
}

func TestRecordsJSONTakesTheRestFromTheRequest(t *testing.T) {
	like := recordbatch.Record{Key: []byte("pk"), Timestamp: 3, Headers: []recordbatch.RecordHeader{{Key: "all", Value: []byte("1")}}}
	records, err := decode([]byte(`{"value":1}
{"value":2,"key":null,"headers":{"own":"2"},"timestamp":4}
{"value":3,"key":"k"}`), like)
	want := `"pk"="1"@3 all:"1";null="2"@4 all:"1" own:"2";"k"="3"@3 all:"1";`
	if got := show(records); err != nil || got != want {
		t.Errorf("%s, %v; want %s", got, err, want)
	}
}

func FuzzRecordsJSON(f *testing.F) {
	for _, c := range recordLines {
		f.Add([]byte(c.line))
	}
	f.Add([]byte(`{"value":1}` + "\n" + `{"value":{"$text":"\ud800"},"key":"\u0061"}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		records, err := decode(b, recordbatch.Record{Timestamp: 9})
		if err != nil {
			return
		}
		values := json.NewDecoder(bytes.NewReader(b))
		for _, r := range records {
			var raw json.RawMessage
			var fields map[string]json.RawMessage
			if err := values.Decode(&raw); err != nil && !bytes.Contains(b, []byte(byteOrderMark)) {
				t.Fatalf("%q was accepted, encoding/json says %v", b, err)
			}
			if json.Unmarshal(raw, &fields) != nil || fields["value"] == nil {
				return // an array or an envelope
			}
			if fields["text"] == nil && !bytes.Contains(raw, []byte("\n")) {
				compareRecord(t, raw, r)
			}
		}
	})
}

// compareRecord holds a decoded record against what encoding/json reads.
func compareRecord(t *testing.T, line []byte, r recordbatch.Record) {
	t.Helper()
	var m map[string]json.RawMessage
	if err := json.Unmarshal(line, &m); err != nil || !utf8.Valid(line) {
		t.Fatalf("%q is read, encoding/json says %v", line, err)
	}
	value := m["value"]
	var wrap map[string]any
	switch {
	case string(value) == "null":
		if r.Value != nil {
			t.Fatalf("%q: value %q, want null", line, r.Value)
		}
	case json.Unmarshal(value, &wrap) == nil && len(wrap) == 1 && (wrap["$text"] != nil || wrap["$base64"] != nil):
		if s, ok := wrap["$text"].(string); ok && s != string(r.Value) {
			t.Fatalf("%q: value %q, want %q", line, r.Value, s)
		}
		if r.Value == nil {
			t.Fatalf("%q: value is null", line)
		}
	default:
		if !bytes.Equal(value, r.Value) {
			t.Fatalf("%q: value %q, want %q", line, r.Value, value)
		}
	}
	var key *string
	if json.Unmarshal(m["key"], &key) == nil && key != nil && *key != string(r.Key) {
		t.Fatalf("%q: key %q, want %q", line, r.Key, *key)
	}
}

func TestDepth(t *testing.T) {
	for line, want := range map[string]int{``: 0, `{"a":[1]}`: 0, `[{`: 2, `  "a\"{": {`: 1, `}],`: -2, `{"open`: 0} {
		if got := Depth([]byte(line)); got != want {
			t.Errorf("Depth(%q) = %d, want %d", line, got, want)
		}
	}
}

func TestRecordsStayValidAcrossBlocks(t *testing.T) {
	var in, want strings.Builder
	for i := range 20_000 {
		fmt.Fprintf(&in, `{"value":"\t%d","text":true,"headers":{"h":%[1]d}}`, i)
		fmt.Fprintf(&want, `null="\t%d"@0 h:"%[1]d";`, i)
	}
	if records, err := decode([]byte(in.String()), recordbatch.Record{}); err != nil || show(records) != want.String() {
		t.Errorf("the %d records differ from the input: %v", len(records), err)
	}
}
