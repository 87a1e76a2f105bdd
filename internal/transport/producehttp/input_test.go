package producehttp

import (
	"compress/flate"
	"compress/zlib"
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/uuid"
	"github.com/klauspost/compress/snappy"
	"github.com/skeinmq/skein/api"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func utf16LE(s string) string {
	var b []byte
	for _, c := range utf16.Encode([]rune(s)) {
		b = binary.LittleEndian.AppendUint16(b, c)
	}
	return string(b)
}

func compressed[W io.WriteCloser](open func(io.Writer) W, s string) string {
	var b strings.Builder
	w := open(&b)
	_, _ = io.WriteString(w, s)
	_ = w.Close()
	return b.String()
}

// servePublic serves a single-partition topic "a" as a node does: the fast path, then the public router.
func servePublic(t *testing.T, fast bool) *testServer {
	d := deterministicHandler(t)
	return startServer(t, d, fast, func(_ *FastConfig, c *httpd.Config) {
		c.Handler = d.router.Public(httpd.Policy{
			Parameters: map[string][]string{produceRoute: queryParameters},
			Headers:    map[string][]string{produceRoute: requestHeaders},
		})
	})
}

func TestInputMeansWhatTheUserMeant(t *testing.T) {
	const (
		lines   = "Content-Type: " + typeLines
		records = "Content-Type: " + typeRecords
		single  = "Content-Type: " + typeJSON
		proxy   = "Content-Type: " + typeProxyJSON
		one     = `null="1"@42;`
		two     = `null="1"@42;null="2"@42;`
		accent  = `null="\"é\""@42;`
	)
	rawDeflate := func(w io.Writer) *flate.Writer { z, _ := flate.NewWriter(w, 1); return z }
	// message is part of the warning or, if nothing is stored, of the error response.
	for _, c := range []struct{ name, query, fields, body, stored, message string }{
		{"key alias", "key=k", "", "1", `"k"="1"@42;`, ""},
		{"unknown parameter", "partitionKye=k", "", "1", "", `did you mean \"partitionKey\"`},
		{"parameter of a webhook's sender", "keepHeaders=a&bodySHA256=0", "a: 1", "1", `null="1"@42 a:"1";`, "ignored: unknown query parameter"},
		{"header of a webhook's sender", "keepHeaders=a", "a: 1\r\nX-Idempotency-Key: k", "1", `null="1"@42 a:"1";`, "ignored: unknown header"},
		{"webhook without keepHeaders", "bodySHA256=0", "", "1", "", "put keepHeaders=HEADER in the URL"},
		{"push without keepHeaders", "", "Skein-Key: k", "1", "", "put keepHeaders=HEADER in the URL"},
		{"kept Skein header", "keepHeaders=a,Skein-Key", "a: 1\r\nSkein-Key: k", "1", `null="1"@42 a:"1" skein-key:"k";`, ""},
		{"no kept headers", "keepHeaders=&bodySHA256=0", "", "1", "", "unknown query parameter"},
		{"unrelated headers", "", "X-Timestamp: 1\r\nAccept-Encoding: gzip\r\nFrom: a", "1", one, ""},
		{"delay", "delay=1m", "", "1", `null="1"@42 skein-delay:"1m";`, ""},
		{"no delay", "delay=0", "", "1", `null="1"@42 skein-delay:"0s";`, ""},
		{"delay without a unit", "delay=3600", "", "1", "", "write 3600s"},
		{"delay header without a unit", "", "Skein-Header: skein-delay=3600", "1", "", "write 3600s"},
		{"delay header in upper case", "", "Skein-Header: Skein-Delay=1h", "1", "", "write skein-delay"},
		{"time header in upper case", "", records, `{"value":1,"headers":{"SKEIN-DELIVER-AT":"1"}}`, "", "write skein-deliver-at"},
		{"invalid delay in a record", "", records, `{"value":1}{"value":2,"headers":{"skein-delay":"PT1H"}}`, "", "400 Bad Request"},
		{"invalid time of delivery", "", "Skein-Header: skein-deliver-at=noon", "1", "", "RFC 3339"},
		{"time of delivery in seconds", "", "Skein-Header: skein-deliver-at=1900000000", "1", "", "looks like seconds"},
		{"seconds in a record", "", records, `{"value":1,"headers":{"skein-deliver-at":"1900000000"}}`, "", "looks like seconds"},
		{"delay as an HTTP header", "", "Skein-Delay: 1h", "1", "", `query parameter \"delay\"`},
		{"other name for a delay", "runAt=2030-01-01", "", "1", "", `did you mean \"deliverAt\"`},
		{"foreign origin", "", "Origin: https://other.test", "1", "", "403 Forbidden"},
		{"foreign site", "", "Sec-Fetch-Site: cross-site", "1", "", "403 Forbidden"},
		{"topic ID", "topicId=" + fixture.NewTopic("a", 1).ID.String(), "", "1", one, ""},
		{"other topic ID", "topicId=" + uuid.Max.String(), "", "1", "", "Skein-Reason: topic-changed"},

		{"RFC 3339", "timestamp=2026-01-01T01:00:00+01:00", "", "1", `null="1"@1767225600000;`, ""},
		{"form-encoded time", "timestamp=2026-01-01+01%3A00%3A00%2B01%3A00", "", "1", `null="1"@1767225600000;`, ""},
		{"milliseconds", "timestamp=1767225600000", "", "1", `null="1"@1767225600;`, "looks like milliseconds"},
		{"seconds in a record", "", records, `{"value":1,"timestamp":1767225600}`, `null="1"@1767225600;`, "looks like seconds"},
		{"partition in a record", "", records, `{"value":1,"partition":3}`, one, "are ignored"},
		{"long key", "", records, `{"value":1,"key":"` + strings.Repeat("k", 256) + `"}`, "", "line 1: key: 256 bytes"},
		{"large record", "", records, `{"value":"` + strings.Repeat("v", 100000) + `"}`, "", "413 Request"},

		{"named headers", "", "Skein-Header-B: 2, 3\r\nskein-header-a: 1", "1", `null="1"@42 a:"1" b:"2, 3";`, ""},
		{"reserved header", "", "Skein-Header-__skein.idem: 1", "1", "", "reserved"},
		{"joined headers", "", "Skein-Header: a=1, b=2", "1", `null="1"@42 a:"1, b=2";`, "Skein-Header-NAME"},
		{"trace", "", "traceparent: p\r\ntracestate: a=1\r\ntracestate: b=2", "1", `null="1"@42 traceparent:"p" tracestate:"a=1,b=2";`, ""},
		{"trace of a record", "", records + "\r\ntraceparent: p", `{"value":1,"headers":{"traceparent":"q"}}{"value":2}`,
			`null="1"@42 traceparent:"q";null="2"@42 traceparent:"p";`, ""},
		{"trace with batches", "partition=0", "traceparent: p\r\nContent-Type: " + typeBatches, string(fixture.SealBatch(42, 0, 0, 0, "1")), `"k"="1"@42;`, ""},
		{"binary event", "", single + "\r\nce-specversion: 1.0\r\nce-id: %C3%A9\r\nce-subject: 5%\r\nce-partitionkey: k", "1",
			`"k"="1"@42 ce_id:"é" ce_partitionkey:"k" ce_specversion:"1.0" ce_subject:"5%" content-type:"application/json";`, ""},
		{"binary event with lines", "", lines + "\r\nce-specversion: 1.0", "1\n2",
			`null="1\n2"@42 ce_specversion:"1.0" content-type:"application/x-ndjson";`, ""},
		{"binary event split on request", "split=lines", lines + "\r\nce-specversion: 1.0", "1\n2",
			`null="1"@42 ce_specversion:"1.0";null="2"@42 ce_specversion:"1.0";`, ""},
		{"event without data", "", "ce-specversion: 1.0", "", `null=null@42 ce_specversion:"1.0";`, ""},
		{"structured event", "", "Content-Type: " + typeEvent + "; charset=utf-8", `{"partitionkey":"k"}`,
			`"k"="{\"partitionkey\":\"k\"}"@42 content-type:"` + typeEvent + `";`, ""},
		{"event batch", "", "Content-Type: " + typeEvents, `[{}, {}]`, strings.Repeat(`null="{}"@42 content-type:"`+typeEvent+`";`, 2), ""},

		{"jsonl", "", "Content-Type: application/jsonl", "1\n2", two, ""},
		{"split lines", "split=LINES", "", "a b\r\n\nc", `null="a b"@42;null="c"@42;`, ""},
		{"split lines labeled as JSON", "split=lines", lines, "1\n{", `null="1"@42;null="{"@42;`, ""},
		{"split lines with undeclared gzip", "split=lines", lines, "\x1f\x8b\b", "", "Content-Encoding: gzip"},
		{"split array", "split=array", single, "[1,\n 2]\n", two, ""},
		{"split an object", "split=array", single, "{}", "", "expected '['"},
		{"split records", "split=lines", records, "{}", "", "already delimits"},
		{"unsplit lines", "", single, "1\n2", `null="1\n2"@42;`, "split=lines"},
		{"unsplit array", "", single, "[{}]", `null="[{}]"@42;`, "split=array"},
		{"split none", "split=none", single, "\ufeff1\n2", `null="\ufeff1\n2"@42;`, ""},
		{"pretty-printed", "", single, "{\n}\n", `null="{\n}\n"@42;`, ""},
		{"CR line ends", "", lines, "1\r2\r", "", "not CR"},
		{"curl -d", "", "Content-Type: " + typeForm, "{}{}", `null="{}{}"@42;`, "--data-binary"},
		{"curl -d with NDJSON", "", lines, "{}{}", "", "--data-binary"},

		{"split JSON", "split=json", single, "{}{\n}1", `null="{}"@42;null="{\n}"@42;null="1"@42;`, ""},
		{"split JSON labeled as lines", "split=json", lines, "1 2", two, ""},
		{"truncated JSON", "split=json", single, "{}\n{", "", "line 2"},
		{"array split as JSON", "split=json", single, "[{}]", `null="[{}]"@42;`, "split=array"},
		{"array split as lines", "split=lines", single, "[{}]", `null="[{}]"@42;`, "split=array"},
		{"values split as lines", "split=lines", single, "{}{}", `null="{}{}"@42;`, "split=json"},
		{"joined values", "", single, "{} {}", `null="{} {}"@42;`, "split=json"},
		{"joined indented values", "", single, "{\n}\n{\n}", `null="{\n}\n{\n}"@42;`, "split=json"},
		{"joint in a string", "", single, `{"a":"}{"}`, `null="{\"a\":\"}{\"}"@42;`, ""},
		{"JSON text sequence", "", "Content-Type: application/json-seq", "\x1e{}\n\x1e{}", `null="\x1e{}\n\x1e{}"@42;`, "split=json"},
		{"array labeled as bytes", "", "Content-Type: application/octet-stream", " [{}]", `null=" [{}]"@42;`, "split=array"},
		{"array of lines", "", single, `["a"]`, `null="[\"a\"]"@42;`, "split=array"},
		{"unsplit CSV", "", "Content-Type: text/csv", "a\nb", `null="a\nb"@42;`, "split=lines"},
		{"unsplit Latin-1 lines", "", "Content-Type: text/plain", "\xe9\nb", `null="\xe9\nb"@42;`, "split=lines"},
		{"array with a BOM", "", "Content-Type: text/plain", "\ufeff[{}]", `null="\ufeff[{}]"@42;`, "split=array"},
		{"joined arrays", "split=json", single, "[{}][{}]", `null="[{}]"@42;null="[{}]"@42;`, "each JSON array is one record"},
		{"joined envelopes", "split=json", single, `{"records":[{}]}1`, `null="{\"records\":[{}]}"@42;null="1"@42;`, typeProxyJSON},
		{"envelope with a schema", "", single, `{"value_schema_id":1,"records":[]}`,
			`null="{\"value_schema_id\":1,\"records\":[]}"@42;`, typeProxyJSON},
		{"unlabeled envelope", "", single, `{"records":[{}]}`, `null="{\"records\":[{}]}"@42;`, typeProxyJSON},

		{"REST Proxy JSON", "key=d", proxy, `{"records":[{"key":"a","value":1},{"value":2}]}`, `"a"="1"@42;"d"="2"@42;`, ""},
		{"REST Proxy binary", "", "Content-Type: " + typeProxyBinary, `{"records":[{"key":"YQ==","value":"AP8="},{"value":""},{"key":"Yg=="}]}`,
			`"a"="\x00\xff"@42;null=""@42;"b"=null@42;`, ""},
		{"REST Proxy partition", "", proxy, `{"records":[{"value":1,"partition":0}]}`, one, "is ignored"},
		{"REST Proxy partition in the query", "partition=0", proxy, `{"records":[{"value":1,"partition":0}]}`, one, ""},
		{"REST Proxy long key", "", proxy, `{"records":[{"value":1},{"key":"` + strings.Repeat("k", 256) + `"}]}`, "", "key: 256 bytes"},
		{"REST Proxy type alone", "", proxy, "1", one, "so it is one record"},
		{"REST Proxy type with records as a value", "", proxy, `{"t":"records"}`, `null="{\"t\":\"records\"}"@42;`, "so it is one record"},
		{"REST Proxy type with nested records", "", proxy, `{"t":{"records":[]}}`, `null="{\"t\":{\"records\":[]}}"@42;`, "so it is one record"},
		{"REST Proxy after a BOM", "", proxy, "\ufeff" + ` { "records":[{"value":1}]}`, one, ""},
		{"REST Proxy after a schema", "", proxy, `{"key_schema":null,"records":[{"value":1}]}`, one, ""},
		{"REST Proxy type with undeclared gzip", "", proxy, "\x1f\x8b\b", `null="\x1f\x8b\b"@42;`, "Content-Encoding: gzip"},
		{"REST Proxy UTF-16", "", proxy, utf16LE("\ufeff" + `{"records":[{"value":1}]}`), one, ""},
		{"REST Proxy truncated", "", proxy, `{"records":[{"value":1}`, "", "400 Bad Request"},
		{"REST Proxy unsplit", "split=none", proxy, "1", one, ""},
		{"REST Proxy Avro", "", "Content-Type: application/vnd.kafka.avro.v2+json", "1", one, "is one record"},
		{"REST Proxy v1", "", "Content-Type: application/vnd.kafka.v1+json", "1", one, typeProxyBinary + " if its values are base64"},

		{"key field", "keyField=h", lines, `{"h":"a"}` + "\n" + `{"h":2}`, `"a"="{\"h\":\"a\"}"@42;"2"="{\"h\":2}"@42;`, ""},
		{"key field of one record", "keyField=h.n", single, `{"h":{"n":1}}`, `"1"="{\"h\":{\"n\":1}}"@42;`, ""},
		{"missing key field", "keyField=h&split=array", single, `[1,2]`, two, `check the field's name`},
		{"key field with a default", "keyField=h&key=d&split=json", single, `{"h":1}2`, `"1"="{\"h\":1}"@42;"d"="2"@42;`, ""},
		{"own key before the field", "keyField=h", proxy, `{"records":[{"key":"a","value":{"h":1}},{"value":{"h":2}}]}`,
			`"a"="{\"h\":1}"@42;"2"="{\"h\":2}"@42;`, ""},
		{"long key field", "keyField=h", lines, `{"h":1}` + "\n" + `{"h":"` + strings.Repeat("k", 256) + `"}`,
			`"1"="{\"h\":1}"@42;null="{\"h\":\"` + strings.Repeat("k", 256) + `\"}"@42;`, "record 2 has no key"},
		{"long key field with a default", "keyField=h&key=d", lines, `{"h":"` + strings.Repeat("k", 256) + `"}`, `"d"="{\"h\":\"` + strings.Repeat("k", 256) + `\"}"@42;`, "more than 255 bytes"},
		{"empty key field", "keyField=", lines, "1", "", "keyField"},
		{"key field with batches", "keyField=h&partition=0", "Content-Type: " + typeBatches, "1", "", "not allowed"},

		{"BOM in lines", "", lines, "\ufeff1\n\ufeff2", two, ""},
		{"BOM in JSON", "", single, "\ufeff1", one, ""},
		{"BOM in opaque bytes", "", "", "\ufeff1", `null="\ufeff1"@42;`, ""},
		{"bytes labeled as JSON", "", single, "\xff\xfeab", `null="\xff\xfeab"@42;`, ""},
		{"UTF-16", "", records, utf16LE("\ufeff" + `{"value":"é"}`), accent, ""},
		{"declared UTF-16", "", single + "; charset=UTF-16LE", utf16LE(`"é"`), accent, ""},
		{"undeclared UTF-16", "", lines, utf16LE("1\n2"), "", "JSON on line 1"},
		{"Latin-1", "", lines + "; charset=ISO-8859-1", "\"\xe9\"", accent, ""},
		{"UTF-8 labeled as Latin-1", "", lines + "; charset=ISO-8859-1", `"é"`, `null="\"Ã©\""@42;`, ""},
		{"a mark overrules the label", "", lines + "; charset=ISO-8859-1", "\ufeff" + `"é"`, accent, ""},
		{"Latin-2", "", lines + "; charset=iso-8859-2", "\"\xb3\"", `null="\"ł\""@42;`, ""},
		{"Latin-1 labeled as UTF-8", "", lines + "; charset=UTF-8", "\"\xe9\"", `null="\"\xe9\""@42;`, "not UTF-8"},
		{"unknown charset", "", lines + "; charset=binary", `"é"`, accent, ""},
		{"charset without a decoder", "", lines + "; charset=iso-2022-kr", `"é"`, accent, ""},
		{"undeclared Latin-1", "", lines, "\"\xe9\"", `null="\"\xe9\""@42;`, "not UTF-8"},

		{"repeated key", "partitionKey=a&partitionKey=b", "", "1", "", "a second value"},
		{"repeated alias", "key=a&key=b", "", "1", "", "a second value"},
		{"the same key twice", "partitionKey=a&key=a", "", "1", `"a"="1"@42;`, ""},
		{"prefixed header", "", "x-idempotency-key: k", "1", "", `did you mean \"Idempotency-Key\"`},
		{"header with an underscore", "", "idempotency_key: k", "1", "", `did you mean \"Idempotency-Key\"`},
		{"key header", "", "Partition-Key: k", "1", "", `parameter \"partitionKey\"`},
		{"unknown header", "", "Skein-Headers: a=1", "1", "", `did you mean \"Skein-Header\"`},
		{"misspelled type", "", "Content-Type: application/vnd.skein.record+json", "1", one, "did you mean " + typeRecords},
		{"curl -F", "", "Content-Type: multipart/form-data; boundary=b", "1", one, "MIME boundaries"},
		{"percent-encoded event", "", "ce-partitionkey: m%C3%BCller", "1", `"müller"="1"@42 ce_partitionkey:"müller";`, ""},
		{"keyed and keyless order", "", records, `{"value":1}{"key":"a","value":2}{"value":3}{"key":"b","value":4}{"value":5}`,
			`null="1"@42;"a"="2"@42;null="3"@42;"b"="4"@42;null="5"@42;`, ""},

		{"undeclared gzip", "", single, "\x1f\x8b\b", `null="\x1f\x8b\b"@42;`, "Content-Encoding: gzip"},
		{"undeclared gzip NDJSON", "", lines, "\x1f\x8b\b", "", "Content-Encoding: gzip"},
		{"undeclared zstd lines", "split=lines", "", "\x28\xb5\x2f\xfd", "", "Content-Encoding: zstd"},
		{"gzip value", "", "Content-Type: application/gzip", "\x1f\x8b\b", `null="\x1f\x8b\b"@42;`, ""},
		{"zlib", "", "Content-Encoding: deflate", compressed(zlib.NewWriter, "1"), one, ""},
		{"raw deflate", "", "Content-Encoding: deflate", compressed(rawDeflate, "1"), one, ""},
		{"snappy stream", "", "Content-Encoding: snappy", compressed(snappy.NewBufferedWriter, "1"), one, ""},
		{"snappy block", "", "Content-Encoding: snappy", string(snappy.Encode(nil, []byte("1"))), one, ""},
		{"large snappy block", "", "Content-Encoding: snappy", string(snappy.Encode(nil, make([]byte, 1<<20))), "", "413 Request"},
	} {
		if c.fields != "" {
			c.fields += "\r\n"
		}
		for _, fast := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/fast=%v", c.name, fast), func(t *testing.T) {
				s := servePublic(t, fast)
				response := s.talk(t, post(messages+"?"+c.query, c.fields, c.body))
				if got := fixture.Show(s.Store.Records(t, fixture.NewTopic("a", 1).Log(0))); got != c.stored {
					t.Errorf("stored %s, want %s", got, c.stored)
				}
				if !strings.Contains(response, c.message) || c.message == "" && strings.Contains(response, httpd.WarningHeader) {
					t.Errorf("response %q, want message %q", response, c.message)
				}
				s.AwaitNoMemory(t)
			})
		}
	}
}

func TestRetryWithNewTraceIsDuplicate(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	d.do(fixture.Call{Headers: []string{"Idempotency-Key: k", "traceparent: 1"}, Body: "1"})
	if w := d.do(fixture.Call{Headers: []string{"Idempotency-Key: k", "traceparent: 2"}, Body: "1"}); w.Header().Get(headerDuplicate) != "true" {
		t.Errorf("retry: %d %s", w.Code, w.Body)
	}
}

func TestTopicIDNeverCreatesTopic(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	w := d.do(fixture.Call{Path: "/v1/topic/new/messages", Query: "?topicId=" + uuid.Max.String(), Body: "1"})
	if _, created := d.Topics.Lookup("new"); w.Code != 404 || created {
		t.Errorf("status %d, created %v", w.Code, created)
	}
}

func TestFastPathLeavesOtherClustersToTheServer(t *testing.T) {
	s := startServer(t, deterministicHandler(t), true, func(f *FastConfig, c *httpd.Config) {
		f.ClusterID, c.Handler = func() uuid.UUID { return uuid.Max }, http.NotFoundHandler()
	})
	for id, want := range map[uuid.UUID]string{uuid.Max: "200 OK", {1}: "404 Not Found"} {
		if got := s.talk(t, post(messages, "Skein-Cluster-Id: "+id.String()+"\r\n", "1")); !strings.Contains(got, want) {
			t.Errorf("cluster %s: %q, want %s", id, got, want)
		}
	}
}

func TestParametersMatchOpenAPI(t *testing.T) {
	routes, err := api.RouteParameters()
	if err != nil {
		t.Fatal(err)
	}
	if documented := routes.Query[produceRoute]; !slices.Equal(documented, queryParameters) {
		t.Errorf("documented %v; parsed %v", documented, queryParameters)
	}
	if documented := routes.Headers[produceRoute]; !slices.Equal(documented, requestHeaders) {
		t.Errorf("documented %v; parsed %v", documented, requestHeaders)
	}
}
