//go:build integration

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func writeTemp(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestRegisterUnwrapsEnvelopesAndRejectsData(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, `{"type":"record","name":"Money","fields":[]}`, "schemas", "register", "money", "-", "--type", "avro")
	mustRun(t, b, `["null","Money"]`, "schemas", "register", "price", "-", "--type", "avro", "--reference", "Money=money:1")
	saved := mustRun(t, b, "", "schemas", "get", "price", "--json")
	for i, c := range []struct{ text, flags, want string }{
		{saved, "", "1 2 AVRO"}, // the same id, so the same text and references
		{`{"schema":"\"long\""}`, "", "AVRO"},
		{"\xff\xfe" + strings.Join(strings.Split(`{"schema":"\"long\""}`, ""), "\x00") + "\x00", "", "AVRO"},
		{`{"schema":"{\"type\":\"string\"}"}`, "--type=json", "JSON"},
		{`{"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message M {}"}`, "", "PROTOBUF"},
		{`{"type":"object","schema":"an annotation"}`, "", "JSON"},
		{`{}`, "", "JSON"},
		{saved, "--type=json", "the schemaType is AVRO"},
		{`{"id":7,"title":"Dune","items":[{"sku":1}]}`, "", "looks like data"},
		{`{"schema":{"type":"struct"},"payload":{}}`, "", "neither a schema nor"},
		{`{"type":"record","name":"R","fields":[]}`, "", "--type avro"},
		{`{"id":7,"type":"order"}`, "", "broker: "},
		{"[" + saved + "]", "", "broker: "},
	} {
		r := run(t, b, "", append([]string{"schemas", "register", fmt.Sprint("s", i), writeTemp(t, "saved.json", c.text)}, strings.Fields(c.flags)...)...)
		if got := strings.Join(strings.Fields(r.out+r.err+" ."), " "); (r.code == 0) != (i < 7) || !strings.Contains(got, c.want) {
			t.Errorf("%s %s: exit code %d: %s; want %s", c.text, c.flags, r.code, got, c.want)
		}
	}
}
