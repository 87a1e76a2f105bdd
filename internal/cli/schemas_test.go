//go:build integration

package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestSearchForKeyWithSchema(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	mustRun(t, b, `{"type":"record","name":"K","fields":[{"name":"id","type":"long"}]}`, "schemas", "register", "t-key", "-", "--type=avro")
	mustRun(t, b, "found\n", "produce", "t", "--key-schema=latest", `--key={"id": 1}`)
	if r := run(t, b, "", "consume", "t", `--key={"id": 1}`); r.out != "" || !strings.Contains(r.err, "add --decode") {
		t.Errorf("without --decode: %q and %q", r.out, r.err)
	}
	for key, want := range map[string]string{`{"id": 1}`: "found\n", `{"id":1}`: "found\n", `{"id": 2}`: ""} {
		if r := run(t, b, "", "consume", "t", "--decode", "--key", key); r.code != 0 || r.out != want {
			t.Errorf("--key %s: exit code %d and %q, want %q", key, r.code, r.out, want)
		}
	}
}

func TestSchemas(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	source, target := startBroker(t), startBroker(t)
	want := func(b *nodetest.Proxy, code int, stdin, line, part string) {
		t.Helper()
		r := run(t, b, stdin, strings.Fields("schemas "+line)...)
		if got := strings.Join(strings.Fields(r.out+r.err), " "); r.code != code || !strings.Contains(got, part) {
			t.Errorf("%s: exit code %d: %s\nwant %d with %s", line, r.code, got, code, part)
		}
	}
	const money = `{"type":"record","name":"Money","fields":[]}`
	want(source, 2, money, "register money -", "--type")
	want(source, 2, money, "register money - --type avro --reference x", "NAME=SUBJECT:VERSION")
	want(source, 0, `"int"`, "register gone - --type avro", "gone 1 1 AVRO")
	want(source, 1, "", "delete gone --permanent --yes", "without --permanent first")
	want(source, 0, "", "delete gone", "Deleted")
	want(source, 1, "", "delete gone", "Add --permanent")
	want(source, 1, "", "delete gone --version 1", "Add --permanent")
	want(source, 0, "", "delete gone --permanent --yes", "Deleted")
	want(source, 0, money, "register z/money - --type avro", "z/money 1 2 AVRO")
	want(source, 0, `["null","Money"]`, "register a - --type avro --reference Money=z/money:1", "a 1 3 AVRO")
	want(source, 0, `["null","Money"]`, "register a - --type avro --reference Money=z/money:latest --json", `"subject": "z/money", "version": 1`)
	want(source, 1, `"Money"`, "register a - --type avro --reference Money=x:latest", `names subject "x", which does not exist`)
	want(source, 0, "", "versions a --json", `[ { "subject": "a", "version": 1, "id": 3,`)
	want(source, 0, "", "config a --json", `{ "compatibilityLevel": "BACKWARD", "mode": "READWRITE" }`)
	want(source, 1, `"int"`, "register a - --type avro --dry-run --json", `"is_compatible": false`)
	want(source, 1, `"int"`, "register a - --type avro --dry-run", "cannot read the data of version 1")
	want(source, 0, `"int"`, "register typo - --type avro --dry-run", "subject typo, which does not exist")
	want(source, 0, "", "config a --compatibility none", "NONE")
	want(source, 0, `syntax = "proto3"; message M {}`, "register a - --type protobuf", "a 2 4 PROTOBUF")
	want(source, 0, "", "delete a --version 1", "Deleted version 1")
	want(source, 0, "", "list", "a 2 4 PROTOBUF z/money 1 2 AVRO")

	from := "import " + source.URL + "/registry"
	want(target, 1, "", "import "+source.URL, "nothing was imported")
	want(target, 1, "", "import "+source.URL, "/registry for a Skein cluster")
	want(target, 0, "", from+" --keep-import-mode", "All 3 schema versions")
	want(target, 1, "{}", "register new - --type json", "import mode")
	want(target, 0, "", from, "All 3 schema versions")
	want(target, 0, "", "versions a", "a 1 (deleted) 3 AVRO a 2 4 PROTOBUF")
	want(target, 0, "", "get --id 3", `["null","Money"]`)
	want(target, 0, "", "get z/money --json", `"id": 2`)
	want(target, 0, "", "config a", "NONE")
	want(source, 0, "", "config a --compatibility default", "BACKWARD")
	want(target, 0, "", from, "All 3 schema versions")
	want(target, 0, "", "config a", "BACKWARD")

	// An import copies options and their removal, including those of an alias, which has no versions.
	for _, options := range []string{`"compatibilityGroup":"g","defaultMetadata":{"sensitive":["s"]}`, `"compatibilityGroup":"","defaultMetadata":{}`} {
		var sent, copied json.RawMessage
		source.Do("PUT /registry/config/nick", `{"alias":"a",`+options+`}`, nil)
		want(target, 0, "", from, "All 3 schema versions")
		want(target, 0, "", "config nick", "Subject nick Alias of a Compatibility")
		source.Do("GET /registry/config/nick", "", &sent)
		if target.Do("GET /registry/config/nick", "", &copied); string(sent) != string(copied) {
			t.Errorf("imported %s as %s", sent, copied)
		}
	}

	// Both registries now assign id 5.
	want(target, 0, "{}", "register new - --type json", "new 1 5 JSON")
	want(source, 0, `"long"`, "register other - --type avro", "other 1 5 AVRO")
	want(target, 1, "", from, "1 of 4 schema versions were rejected")
	want(target, 0, "", "get --id 5", "{}")

	want(source, 0, "", "get z/money --schema-version 1", "Money")

	// Confluent omits the type of Avro schemas, and may have rules.
	const guid = "11111111-2222-3333-4444-555555555555"
	confluent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, ok := map[string]string{
			"/subjects/:.staging:x/versions": "[1]", "/subjects/:.staging:y/versions": "[1]", "/config/:.staging:": `{"compatibilityLevel":"NONE"}`,
			"/subjects/:.staging:x/versions/1": `{"id":100000,"schema":"{\"type\":\"fixed\",\"name\":\"X\",\"size\":1}"}`,
			"/subjects/:.staging:y/versions/1": `{"id":100001,"schema":"[\"X\"]","references":[{"name":"X","subject":"x","version":1}]}`,
			"/subjects":                        `[":.staging:x",":.staging:y","x"]`, "/config": `{"compatibilityLevel":"FULL"}`, "/subjects/x/versions": "[3]",
			"/subjects/x/versions/3": `{"subject":"x","version":3,"id":100001,"guid":"` + guid + `","schema":"\"bytes\"","ruleSet":{"domainRules":[{"name":"pii","type":"ENCRYPT"}]}}`,
		}[r.URL.Path]
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if !ok {
			w.WriteHeader(http.StatusNotFound)
			body = `{"error_code":40408,"message":"none"}`
		}
		fmt.Fprint(w, body)
	}))
	defer confluent.Close()
	from = "import " + confluent.URL + " --source-password-file -"
	want(target, 1, "wrong", from, "401")
	want(target, 0, "secret", from, "All 3 schema versions of the source are in this registry. Warning: 1 id(s), such as 100001,")
	want(target, 0, "", "list", ":.staging:x 1 100000 AVRO :.staging:y 1 100001 AVRO")
	want(target, 0, "", "config :.staging:y", "Subject :.staging:y Compatibility NONE Mode READWRITE")
	want(target, 0, "", "get --id 100000", "fixed")
	want(target, 1, "", "get --id 100001", "several contexts")
	want(target, 0, "", "get --id 100001 :.staging:", `["X"]`)
	want(target, 0, "", "get --id 100001 x", "bytes")
	want(target, 0, "", "versions x", "x 3 100001 AVRO")
	want(target, 0, "", "get x --json", `"type": "ENCRYPT" } ] }, "guid": "`+guid)
	want(target, 0, "", "config", "FULL")
}
