//go:build integration

package serde_test

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	recordsType = "Content-Type: application/vnd.skein.records+json"
	linesType   = "Content-Type: application/x-ndjson"

	avroOrder = `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}`
	bigOrder  = `{"id":9223372036854775807}`
)

// api sends each request on a new connection, so that a plain produce takes the fast path.
type api struct {
	*testing.T
	url string
}

func (a api) open(request, body string, headers ...string) *http.Response {
	a.Helper()
	method, path, _ := strings.Cut(request, " ")
	req, err := http.NewRequestWithContext(a.Context(), method, a.url+path, strings.NewReader(body))
	if err != nil {
		a.Fatal(err)
	}
	req.Close = true
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		req.Header.Set(name, value)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		a.Fatal(err)
	}
	return resp
}

func (a api) do(status int, request, body string, headers ...string) string {
	a.Helper()
	resp := a.open(request, body, headers...)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status {
		a.Fatalf("%s: %s %.500s %v; want %d", request, resp.Status, text, err, status)
	}
	return string(text)
}

func (a api) register(subject, format, text string) int {
	a.Helper()
	body, _ := json.Marshal(map[string]string{"schemaType": format, "schema": text})
	var registered struct{ ID int }
	a.unmarshal(a.do(200, "POST /registry/subjects/"+subject+"/versions", string(body), "Content-Type: application/json"), &registered)
	return registered.ID
}

func (a api) unmarshal(text string, v any) {
	a.Helper()
	if err := json.Unmarshal([]byte(text), v); err != nil {
		a.Fatalf("%.500s: %v", text, err)
	}
}

func (a api) contains(text string, parts ...string) {
	a.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			a.Errorf("%.1000s lacks %s", text, part)
		}
	}
}

type record struct {
	Offset                      int
	Key, Value                  json.RawMessage
	SchemaID, KeySchemaID       int
	DecodeError, KeyDecodeError string
}

// readers return the first n records of a topic with one partition, each in its own way.
var readers = map[string]func(a api, topic string, n int) []record{
	"read": func(a api, topic string, n int) (all []record) {
		for len(all) < n {
			var page struct{ Records []record }
			a.unmarshal(a.do(200, fmt.Sprintf("GET /v1/topic/%s/partitions/0/records?decode=true&offset=%d", topic, len(all)), ""), &page)
			if all = append(all, page.Records...); len(page.Records) == 0 {
				a.Fatalf("an empty page follows %d records", len(all))
			}
		}
		return all
	},
	"poll": func(a api, topic string, n int) (all []record) {
		a.do(200, "PUT /v1/consumer/register?onNewGroup=startFromEarliest&consumerId="+topic+"&group="+topic+"&topic="+topic, "")
		for ack := "none"; len(all) < n; {
			var runs []struct{ Records []record }
			resp := a.open("POST /v1/consumer/poll?decode=true&wait=30s&consumerId="+topic+"&ack="+ack, "")
			if err := errors.Join(json.NewDecoder(resp.Body).Decode(&runs), resp.Body.Close()); err != nil {
				a.Fatalf("%s: %v", resp.Status, err)
			}
			ack = resp.Header.Get("Skein-Poll-Id")
			for _, run := range runs {
				all = append(all, run.Records...)
			}
		}
		return all
	},
	"stream": func(a api, topic string, n int) []record { return a.stream(topic, "", n) },
	"group stream": func(a api, topic string, n int) []record {
		return a.stream(topic, "&group=stream-"+topic+"&consumerId=stream-"+topic, n)
	},
}

func (a api) stream(topic, query string, n int) (all []record) {
	resp := a.open("GET /v1/topic/"+topic+"/stream?decode=true&from=earliest"+query, "")
	defer resp.Body.Close()
	for lines := bufio.NewReader(resp.Body); len(all) < n; {
		line, err := lines.ReadString('\n')
		if err != nil {
			a.Fatalf("%s after %d records: %v", resp.Status, len(all), err)
		}
		if data, ok := strings.CutPrefix(line, "data: "); ok && data != "{}\n" { // not the opening event
			var r record
			a.unmarshal(data, &r)
			all = append(all, r)
		}
	}
	return all
}

func frame(id int, payload string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), payload...)
}

func TestJSONInJSONOut(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for _, c := range []struct{ format, text, payload string }{
		{"AVRO", avroOrder, "\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01"},
		{"PROTOBUF", `syntax = "proto3"; message Order { int64 id = 1; }`, "\x00\x08\xff\xff\xff\xff\xff\xff\xff\xff\x7f"},
		{"JSON", `{"properties":{"id":{"type":"integer"}},"additionalProperties":false}`, bigOrder},
	} {
		t.Run(c.format, func(t *testing.T) {
			a, topic := api{t, b.URL}, c.format
			b.Create(topic, 1)
			id := a.register(topic+"-value", c.format, c.text)
			produce := "POST /v1/topic/" + topic + "/messages?schema="
			a.do(200, produce+"latest", bigOrder)
			a.do(200, produce+"latest", "\ufeff"+bigOrder+"\r\n", "Skein-Header-Via: net/http")
			a.do(200, produce+fmt.Sprint(id), bigOrder+"\n"+bigOrder, linesType)
			a.do(200, produce+"latest&split=array", "["+bigOrder+"]")
			a.do(200, produce+"latest", `{"key":7,"value":`+bigOrder+`}`, recordsType)
			a.do(200, "POST /v1/transactions?schema=latest", `{"topic":"`+topic+`","value":`+bigOrder+`}`, recordsType)
			const count = 7

			for _, via := range []string{"Accept: */*", "Skein-Header-Via: net/http"} {
				a.contains(a.do(400, produce+"latest", bigOrder+"\n"+`{"id":1,"idd":2}`, linesType, via), `"path":"$.idd"`, `"record":2`, "unknown field")
				a.contains(a.do(400, produce+"latest", `{"id":true}`, via), `"path":"$.id"`, fmt.Sprintf(`"schemaId":%d`, id))
			}
			a.contains(a.do(400, "POST /v1/transactions?schema=latest", `{"topic":"`+topic+`","value":{"id":[]}}`, recordsType), `"path":"$.id"`)

			stored := b.Stored(topic, 0)
			if len(stored) != count || string(stored[5].Key) != "7" {
				t.Fatalf("%d records are stored", len(stored))
			}
			for _, r := range stored {
				if string(r.Value) != string(frame(id, c.payload)) {
					t.Errorf("offset %d is stored as %q", r.Offset, r.Value)
				}
			}
			for name, read := range readers {
				for i, r := range read(a, topic, count) {
					if r.Offset != i || string(r.Value) != bigOrder || r.SchemaID != id {
						t.Errorf("%s: record %d is %+v", name, i, r)
					}
				}
			}
		})
	}
	t.Run("schemas in headers", func(t *testing.T) { testHeaders(t, b) })
}

func TestProduceOptions(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	a := api{t, b.URL}
	b.Create("orders", 1)
	b.Create("plain", 1)
	value, key := a.register("orders-value", "AVRO", avroOrder), a.register("orders-key", "AVRO", `"long"`)
	const produce = "POST /v1/topic/orders/messages?"
	last := func(topic string) *client.Record { stored := b.Stored(topic, 0); return stored[len(stored)-1] }

	// Keys and tombstones.
	a.do(200, produce+"keySchema=latest&partitionKey=7", "not JSON")
	if r := last("orders"); string(r.Key) != string(frame(key, "\x0e")) || string(r.Value) != "not JSON" {
		t.Errorf("got %q and %q", r.Key, r.Value)
	}
	a.do(200, produce+"keySchema=latest&schema=latest", `{"key":7,"value":null}`, recordsType)
	if r := last("orders"); string(r.Key) != string(frame(key, "\x0e")) || r.Value != nil {
		t.Errorf("got %q and %q", r.Key, r.Value)
	}
	page := a.do(200, "GET /v1/topic/orders/partitions/0/records?offset=1&decode=true", "")
	a.contains(page, fmt.Sprintf(`"key":7,"keySchemaId":%d,"headers":[],"value":null}`, key))
	a.do(200, produce+"keySchema=latest&schema=latest", page, recordsType)
	a.contains(a.do(400, produce, page, recordsType), "marks a decoded record")
	a.contains(a.do(400, produce+"keySchema=latest&partitionKey=x", "v"), `"part":"key"`)

	// A retry matches its first attempt although the latest schema has changed.
	a.do(200, produce+"schema=latest", bigOrder, "Idempotency-Key: k")
	count := b.Count("orders")
	newer := a.register("orders-value", "AVRO", strings.Replace(avroOrder, `}]`, `},{"name":"n","type":"int","default":3}]`, 1))
	a.do(200, produce+"schema=latest", bigOrder, "Idempotency-Key: k")
	a.do(422, produce, bigOrder, "Idempotency-Key: k")
	if b.Count("orders") != count {
		t.Error("the retry was stored")
	}

	// A transaction can choose by topic.
	both := `{"topic":"orders","value":{"id":1}} {"topic":"plain","key":"k","value":{"id":1}}`
	a.do(200, "POST /v1/transactions?schema=orders:latest", both, recordsType)
	if o, p := last("orders"), last("plain"); string(o.Value) != string(frame(newer, "\x02\x06")) || string(p.Key)+string(p.Value) != `k{"id":1}` {
		t.Errorf("got %q and %q", o.Value, p.Value)
	}
	a.contains(a.do(400, "POST /v1/transactions?schema=latest", both, recordsType), "plain-value")
	a.contains(a.do(400, "POST /v1/transactions?schema=order:latest", both, recordsType), "no record for it")

	for query, want := range map[string]string{
		"schema=":                      "must be latest or a schema id",
		"schema=v1":                    "must be latest or a schema id",
		"schema=1&schema=latest":       "a second value",
		fmt.Sprint("schema=", key):     "has no such schema",
		"protoMessage=M":               "requires schema",
		"schema=latest&protoMessage=M": "only to Protobuf",
	} {
		a.contains(a.do(400, produce+query, bigOrder), want)
	}
	a.contains(a.do(400, produce+fmt.Sprint("partition=0&schema=", value), "x", "Content-Type: application/vnd.skein.recordbatch"), "cannot apply")
	a.contains(a.do(400, "GET /v1/topic/orders/partitions/0/records?decode=true", "", "Accept: application/vnd.skein.recordbatch"), "requires a JSON response")

	// The broker runs no rules, so it writes no record that one would check or encrypt.
	for rules, status := range map[string]int{
		`"domainRules":[{"name":"r","type":"ENCRYPT","mode":"WRITEREAD"}]`:  400,
		`"encodingRules":[{"name":"r","type":"ENCRYPT_PAYLOAD"}]`:           400,
		`"domainRules":[{"name":"r","type":"ENCRYPT","disabled":true}]`:     200,
		`"domainRules":[{"name":"r","type":"CEL","mode":"READ"}]`:           200,
		`"migrationRules":[{"name":"r","type":"JSONATA","mode":"UPGRADE"}]`: 200,
	} {
		var v struct{ ID int }
		a.unmarshal(a.do(200, "POST /registry/subjects/ruled-value/versions", `{"schema":"\"int\"","ruleSet":{`+rules+`}}`), &v)
		for _, version := range []any{"latest", v.ID} {
			if got := a.do(status, fmt.Sprint("POST /v1/topic/ruled/messages?schema=", version), "1"); status == 400 {
				a.contains(got, "runs no rules")
			}
		}
		a.do(status, "POST /v1/transactions?schema=latest", `{"topic":"ruled","value":1}`, recordsType)
	}

	// The limits apply to the encoded records.
	a.register("large-value", "AVRO", `{"type":"record","name":"R","fields":[{"name":"s","type":"string","default":"`+strings.Repeat("a", 500_000)+`"}]}`)
	a.contains(a.do(413, "POST /v1/topic/large/messages?schema=latest", strings.Repeat("{}\n", 100), linesType), "send fewer")
}

func TestMismatchWithANewLatestSuggestsAnID(t *testing.T) {
	t.Parallel()
	a := api{t, nodetest.Start(t).URL}
	const produce = "POST /v1/topic/orders/messages?schema="
	const hint = "id instead of latest"
	first := a.register("orders-value", "AVRO", avroOrder)
	onlyVersion := a.do(400, produce+"latest", `{"typo":1}`)

	second := a.register("orders-value", "AVRO", `{"type":"record","name":"Order","fields":[]}`)
	a.contains(a.do(400, produce+"latest", `{"id":1}`), "$.id: unknown field", hint)
	a.do(200, fmt.Sprint(produce, first), `{"id":1}`)
	byID := a.do(400, fmt.Sprint(produce, second), `{"id":1}`)
	if strings.Contains(onlyVersion+byID, hint) {
		t.Errorf("the hint does not apply to %s and %s", onlyVersion, byID)
	}
}

func TestRetryAfterTheSchemasChanged(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	const name = "orders"
	a := api{t, b.URL}
	b.Create(name, 8)
	a.do(200, "PUT /registry/config", `{"compatibility":"NONE"}`)
	id := a.register(name+"-value", "AVRO", avroOrder)
	a.register(name+"-key", "AVRO", `"int"`)
	var many string
	for i := range 6 {
		many += fmt.Sprintf(`{"topic":%q,"key":%d,"value":{"id":1}}`, name, i)
	}
	produce := "POST /v1/topic/" + name + "/messages?"
	requests := []struct{ line, body, header, first string }{
		{line: produce + "schema=latest", body: bigOrder, header: "Accept: */*"},
		{line: produce + "schema=latest&partition=7&expectedOffset=", body: bigOrder, header: "Accept: */*"},
		{line: produce + fmt.Sprint("partitionKey=k&schema=", id), body: bigOrder, header: "Skein-Header-Via: net/http"},
		{line: produce + "schema=latest", body: many, header: recordsType},
		{line: "POST /v1/transactions?schema=latest&keySchema=latest", body: many, header: recordsType},
		{line: produce + "schema=latest&keySchema=latest&partitionKey=1", body: bigOrder + "\n" + bigOrder, header: linesType},
		{line: produce + "schema=latest&keySchema=latest", body: many, header: recordsType},
	}
	send := func(status, i int, key string) string {
		t.Helper()
		return a.do(status, requests[i].line, requests[i].body, "Accept: application/json", requests[i].header, fmt.Sprint("Idempotency-Key: ", key, i))
	}
	for i := range requests {
		if strings.HasSuffix(requests[i].line, "=") {
			requests[i].line += fmt.Sprint(len(b.Stored(name, 7)))
		}
		requests[i].first = send(200, i, "k")
	}
	count, last := b.Count(name), len(requests)-1
	// The records of the last request are located by their encoded keys.
	retry := func(when string, lastStatus int) {
		t.Helper()
		for i, r := range requests {
			if i == last && lastStatus != 200 {
				a.contains(send(lastStatus, i, "k"), "were stored")
			} else if got := send(200, i, "k"); got != r.first {
				t.Errorf("%s: %s returns %s, want %s", when, r.line, got, r.first)
			}
		}
		if n := b.Count(name); n != count {
			t.Errorf("%s: %d records are stored, want %d", when, n, count)
		}
	}
	a.register(name+"-value", "AVRO", `"string"`)
	retry("with a new value schema", 200)
	a.contains(send(400, 0, "new"), "does not match")
	a.contains(send(400, 4, "new"), "does not match")
	a.do(422, requests[0].line, "{}", "Idempotency-Key: k0")
	a.do(200, "DELETE /registry/subjects/"+name+"-value/versions/2", "")
	a.register(name+"-key", "AVRO", `"long"`)
	retry("with a new key schema", 504)
	for _, part := range []string{"-key", "-value"} {
		a.do(200, "DELETE /registry/subjects/"+name+part, "")
	}
	retry("without the subjects", 504)
	a.contains(send(400, last, "new"), "no such schema")
	a.contains(a.do(400, "POST /v1/topic/missing/messages?schema=latest", bigOrder, "Idempotency-Key: k"), "no such schema")
	a.do(404, "GET /v1/topics/missing", "")
}

// A new key schema moves some pairs of keys to each other's partitions, with the same counts.
func TestRetryIsNeverMatchedToOtherRecords(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	a := api{t, b.URL}
	b.Create("pairs", 2)
	send := func(status, i int) {
		t.Helper()
		body := fmt.Sprintf(`{"key":%d,"value":1}{"key":%d,"value":2}`, i, i+100)
		a.do(status, "POST /v1/topic/pairs/messages?keySchema=latest", body, recordsType, fmt.Sprint("Idempotency-Key: ", i))
	}
	const pairs = 16
	a.register("pairs-key", "AVRO", `"int"`)
	for i := range pairs {
		send(200, i)
	}
	a.register("pairs-key", "AVRO", `"long"`)
	for i := range pairs {
		send(504, i)
	}
	send(200, pairs)
	send(200, pairs) // a retry under the same schema
	if n := b.Count("pairs"); n != 2*(pairs+1) {
		t.Errorf("%d records are stored, want %d", n, 2*(pairs+1))
	}
}

func TestUndecodableRecordsDoNotBlock(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t, "--read-memory-budget=32MiB")
	a := api{t, b.URL}
	order, nulls := a.register("a", "AVRO", avroOrder), a.register("b", "AVRO", `{"type":"array","items":"null"}`)
	loose := a.register("c", "JSON", `{}`)
	cases := []struct {
		stored        []byte
		value, reason string
	}{
		{frame(order, "\x02"), `{"id":1}`, ""},
		{frame(order, ""), "", "truncated"},
		{frame(9999, "\x02"), "", "schema 9999: not found"},
		{[]byte("text"), `"text"`, ""},
		{nil, `null`, ""},
		{frame(nulls, "\xfe\xff\xff\xff\x0f\x00"), "", "too large"},
		{frame(nulls, "\xc0\x9a\x0c\x00"), "[" + strings.Repeat("null,", 99_999) + "null]", ""},
		{frame(loose, "1e999"), "", "common parsers"},
		{frame(loose, "null"), `null`, ""},
		{frame(order, "\x04"), `{"id":2}`, ""},
	}
	var records []client.Record
	for i, c := range cases {
		records = append(records, client.Record{Key: frame(5000+i, "binary"), Value: c.stored})
	}
	b.Create("mixed", 1)
	b.Add("mixed", 0, records...)
	for name, read := range readers {
		for i, r := range read(a, "mixed", len(cases)) {
			asBase64, _ := json.Marshal(map[string][]byte{"$base64": cases[i].stored})
			if want := cmp.Or(cases[i].value, string(asBase64)); string(r.Value) != want || r.KeyDecodeError == "" ||
				!strings.Contains(r.DecodeError, cases[i].reason) || (r.DecodeError == "") != (cases[i].reason == "") {
				t.Errorf("%s: record %d is %.100s, with %q; want %.100s, with %q", name, i, r.Value, r.DecodeError, want, cases[i].reason)
			}
		}
	}

	// A redelivery is decoded too.
	a.do(200, "PUT /v1/consumer/register?onNewGroup=startFromEarliest&consumerId=c&group=g&topic=mixed", "")
	a.contains(a.do(200, "POST /v1/consumer/poll?decode=true&consumerId=c&maxRecords=1", ""), `"value":{"id":1}`)
	a.do(204, "POST /v1/consumer/nack?consumerId=c", `{"records":[{"topic":"mixed","partition":0,"offset":0}],"delay":"0s"}`)
	a.contains(a.do(200, "POST /v1/consumer/poll?decode=true&consumerId=c&ack=none&maxRecords=1&wait=30s", ""), `"deliveries":2`, `"value":{"id":1}`)
}

func TestLookupsHoldNoReadMemory(t *testing.T) {
	t.Parallel()
	asked, release := make(chan struct{}), make(chan struct{})
	var down atomic.Bool
	registry := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			http.Error(w, "down", http.StatusBadGateway)
			return
		}
		select {
		case asked <- struct{}{}:
			<-release
			fmt.Fprintf(w, `{"schema":%q}`, avroOrder)
		case <-r.Context().Done():
		}
	}))
	defer registry.Close()
	b := nodetest.Start(t, "--schema-registry-url="+registry.URL)
	a, id := api{t, b.URL}, 0
	for name, read := range readers {
		id++
		topic := fmt.Sprint("t", id)
		b.Create(topic, 1)
		b.Add(topic, 0, client.Record{Value: frame(id, "\x02")})
		done := make(chan struct{})
		go func() {
			defer close(done)
			<-asked
			defer func() { release <- struct{}{} }()
			nodetest.Await(t, "the read budget to be free", func() bool {
				return strings.Contains(api{t, "http://" + b.MetricsAddr}.do(200, "GET /metrics", ""), "\nskein_pool_used{pool=\"read_bytes\"} 0\n")
			})
		}()
		got := read(a, topic, 1)[0]
		if <-done; string(got.Value) != `{"id":1}` {
			t.Errorf("%s: got %s, with %q", name, got.Value, got.DecodeError)
		}
	}

	down.Store(true)
	b.Create("outage", 1)
	b.Add("outage", 0, client.Record{Value: frame(100, "\x02")}, client.Record{Value: frame(1, "\x02")})
	if got := readers["poll"](a, "outage", 2); !strings.Contains(got[0].DecodeError, "could not be loaded") || got[1].SchemaID != 1 {
		t.Errorf("during an outage: %+v", got)
	}
	a.do(503, "POST /v1/topic/outage/messages?schema=latest", bigOrder)
	a.do(503, "POST /v1/topic/outage/messages?schema=latest", bigOrder, "Idempotency-Key: k")
	a.do(503, "POST /v1/transactions?schema=latest", `{"topic":"outage","value":{}}`, recordsType)
}

// Errors describe a schema, so they must reach only those who may write to its topic.
func TestSchemaNeedsThePermissionOfItsTopic(t *testing.T) {
	t.Parallel()
	const password = "a-long-password"
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
		t.Fatal(err)
	}
	b := nodetest.Start(t, "--auth=required", "--admin-password-file="+file)
	as := func(user string) api { return api{t, strings.Replace(b.URL, "//", "//"+user+":"+password+"@", 1)} }
	admin, shop := as("admin"), as("shop")
	admin.do(204, "PUT /v1/users/shop", `{"password":"`+password+`"}`)
	admin.do(204, "POST /v1/acls", `{"acls":[{"principal":"shop","resource":"topic","name":"orders","operation":"all"}]}`)
	admin.register("orders-value", "AVRO", avroOrder)
	admin.register("payroll-value", "AVRO", avroOrder)
	shop.do(200, "POST /v1/topic/orders/messages?schema=latest", bigOrder)
	shop.do(403, "POST /v1/topic/payroll/messages?schema=latest", `{}`)
	shop.do(403, "POST /v1/transactions?schema=latest", `{"topic":"payroll","value":{}}`, recordsType)
}
