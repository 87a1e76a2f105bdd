//go:build integration

package serde_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// testHeaders reads records that name their schemas in headers, from b and from a broker whose
// external registry is b.
func testHeaders(t *testing.T, b *nodetest.Broker) {
	a := api{t, b.URL}
	register := func(subject, format, text string) (id int, header string) {
		id = a.register(subject, format, text)
		var found struct{ GUID uuid.UUID }
		a.unmarshal(a.do(200, fmt.Sprint("GET /registry/schemas/ids/", id), ""), &found)
		return id, "\x01" + string(found.GUID[:])
	}
	avroID, avro := register("reposted-value", "AVRO", avroOrder)
	protoID, proto := register("p", "PROTOBUF", `syntax = "proto3"; message A { int32 a = 1; } message B { int32 b = 1; }`)
	jsonID, json := register("j", "JSON", `{"type":"object"}`)
	fixedID, fixed := register("f", "AVRO", `{"type":"fixed","name":"F","size":5}`)
	cases := []struct {
		headers    []string
		data, want string
		id         int
		reason     string
	}{
		{[]string{"\x01" + strings.Repeat("\x00", 16)}, "\x02", `{"$base64":"Ag=="}`, 0, "schema 00000000-0000-0000-0000-000000000000: not found"},
		{[]string{avro}, "\x02", `{"id":1}`, avroID, ""},
		{[]string{json}, `{"a": 1}`, `{"a":1}`, jsonID, ""},
		{[]string{proto + "\x00"}, "\x08\x07", `{"a":7}`, protoID, ""},
		{[]string{proto + "\x02\x02"}, "\x08\x07", `{"b":7}`, protoID, ""},
		{[]string{proto + "\x00"}, "", `{"a":0}`, protoID, ""},
		{[]string{string(frame(protoID, "\x02\x02"))}, "\x08\x07", `{"b":7}`, protoID, ""},
		{[]string{fixed}, "\x00\x00\x00\x00\x01", `"\u0000\u0000\u0000\u0000\u0001"`, fixedID, ""}, // not a prefix
		{[]string{json, avro}, "\x02", `{"id":1}`, avroID, ""},
		{[]string{proto}, "\x00", `{"$base64":"AA=="}`, 0, "message indexes"},
		{[]string{proto + "\x02\x04"}, "\x02", `{"$base64":"Ag=="}`, 0, "message indexes"},
		{[]string{avro[:16]}, "\x02", `{"$base64":"Ag=="}`, 0, "neither a GUID nor an id"},
		{[]string{"\x02" + avro[1:]}, "\x02", `{"$base64":"Ag=="}`, 0, "neither a GUID nor an id"},
		{[]string{""}, "\x02", `{"$base64":"Ag=="}`, 0, "neither a GUID nor an id"},
	}
	var records []client.Record
	for _, c := range cases {
		r := client.Record{Key: []byte(c.data), Value: []byte(c.data)}
		for _, h := range c.headers {
			r.Headers = append(r.Headers, client.Header{Name: "__key_schema_id", Value: []byte(h)}, client.Header{Name: "__value_schema_id", Value: []byte(h)})
		}
		records = append(records, r)
	}
	records = append(records, client.Record{Key: []byte("k"), Headers: []client.Header{{Name: "__value_schema_id", Value: []byte(avro)}}})

	for _, b := range []*nodetest.Broker{b, nodetest.Start(t, "--schema-registry-url="+b.URL+"/registry")} {
		b.Create("headers", 1)
		b.Add("headers", 0, records...)
		for name, read := range readers {
			got := read(api{t, b.URL}, "headers", len(records))
			for i, c := range cases {
				r := got[i]
				if string(r.Value) != c.want || r.SchemaID != c.id || !strings.Contains(r.DecodeError, c.reason) ||
					string(r.Key) != c.want || r.KeySchemaID != c.id || r.KeyDecodeError != r.DecodeError {
					t.Errorf("%s: record %d has key %s and value %s: %+v", name, i, r.Key, r.Value, r)
				}
			}
			if r := got[len(cases)]; string(r.Value) != "null" || string(r.Key) != `"k"` || r.DecodeError != "" {
				t.Errorf("%s: a tombstone is %+v", name, r)
			}
		}
	}

	// A decoded record that is posted again gets an id before its data, which a header would override.
	b.Create("reposted", 1)
	a.register("reposted-key", "AVRO", avroOrder)
	page := a.do(200, "GET /v1/topic/headers/partitions/0/records?decode=true&offset=1&maxRecords=1", "")
	const produce = "POST /v1/topic/reposted/messages?schema=latest&keySchema=latest"
	a.do(200, produce, page, recordsType)
	for _, r := range b.Stored("reposted", 0) {
		if len(r.Headers) != 0 || string(r.Value) != string(frame(avroID, "\x02")) {
			t.Errorf("stored %q with the headers %q", r.Value, r.Headers)
		}
	}
}
