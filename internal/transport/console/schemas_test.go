//go:build integration || console

package console_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const orderSchema = `{"type":"record","name":"Order","fields":[{"name":"total","type":"long"}]}`

func register(b *nodetest.Broker, subject, text string) {
	b.Do("POST /registry/subjects/"+subject+"/versions", fmt.Sprintf(`{"schema":%q}`, text), nil)
}

func TestRecordsAreDecodedBeforeTheyAreSearched(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 1)
	b.Create("copy", 1)
	register(b, "t-value", orderSchema)
	register(b, "t-key", `"string"`)
	framed := client.Record{Key: []byte("\x00\x00\x00\x00\x02\x06abc"), Value: []byte("\x00\x00\x00\x00\x01\x54")}
	b.Add("copy", 0, framed)
	b.Add("t", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x09\x54")}, client.Record{Value: []byte("\x00\x00\x00\x00\x01\xff")})

	v := visit(t, b)
	v.want("GET /ui/topic/produce?topic=t", 200, "Avro (enter JSON)")
	v.want("POST /ui/topic/produce?topic=t as=schema&value="+url.QueryEscape(`{"total":"x"}`), 400, "total")
	v.want("POST /ui/topic/produce?topic=copy as=schema&value=1", 404, "copy-value")
	v.want("POST /ui/topic/produce?topic=t keyAs=schema&key=%22abc%22&as=schema&value="+url.QueryEscape(`{"total":42}`), 200, "Avro, schema 1</a>, 6 B")
	if got := b.Stored("t", 0)[2]; string(got.Key) != string(framed.Key) || string(got.Value) != string(framed.Value) {
		t.Errorf("stored %q and %q, want Confluent's framing", got.Key, got.Value)
	}
	v.want("GET /ui/topic?topic=t&key=abc&q="+url.QueryEscape(`"total": 42`), 200, "Found 1 in 3 records")
	if page := v.want("GET /ui/topic?topic=t", 200, "schema 9: not found"); strings.Count(page, "Not decoded") != 2 {
		t.Error("want a reason for the unknown schema and for the malformed record")
	}

	var registered struct{ GUID uuid.UUID }
	b.Do("GET /registry/schemas/ids/1", "", &registered)
	for _, header := range []string{"\x01" + string(registered.GUID[:]), "?"} {
		b.Add("t", 0, client.Record{Value: []byte{0x56}, Headers: []client.Header{{Name: "__value_schema_id", Value: []byte(header)}}})
	}
	v.want("GET /ui/topic?topic=t&q="+url.QueryEscape(`"total": 43`), 200, "Avro, schema 1</a>, 1 B")
	v.want("GET /ui/topic?topic=t", 200, "neither a GUID nor an id")

	stale := "&headers=" + url.QueryEscape("__key_schema_id: k\n__value_schema_id: v\ntrace: 1\n__value_schema_id : w")
	for form, want := range map[string]string{
		"keyAs=schema&as=text":   "__value_schema_id trace __value_schema_id",
		"keyAs=text&as=schema":   "__key_schema_id trace",
		"keyAs=schema&as=schema": "trace",
	} {
		v.want("POST /ui/topic/produce?topic=t key=%22k%22&value="+url.QueryEscape(`{"total":1}`)+"&"+form+stale, 200, "trace")
		var names []string
		stored := b.Stored("t", 0)
		for _, h := range stored[len(stored)-1].Headers {
			names = append(names, h.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("%s: stored the headers %q, want %q", form, got, want)
		}
	}

	links, _ := v.collect("/ui/topic?topic=copy", `href="(/ui/schema\?id=1.*?)"`)
	if len(links) != 1 {
		t.Fatalf("got the links %q, want one", links)
	}
	register(b, "t-value", `{"type":"record","name":"Order","fields":[]}`)
	v.want("GET "+links[0], 200, "Schemas</a> t-value")
	v.want("GET /ui/schema?schema=t-value&id=9", 404, "not found")
	v.want("GET /ui/schema?schema=t-value&version=3", 404, "not found")
}

func TestSchemasFollowACLs(t *testing.T) {
	t.Parallel()
	b, v := startSecured(t)
	b.Create("private", 1)
	register(b, "private-value", orderSchema)
	register(b, "shared-value", `"string"`)
	b.Do("PUT /v1/users/ann", `{"password":"pw"}`, nil)
	b.Do("POST /v1/acls", `{"acls":[{"principal":"ann","resource":"subject","name":"shared-value","operation":"read"},
		{"principal":"ann","resource":"topic","name":"private","operation":"describe"}]}`, nil)
	if strings.Contains(v.want("POST /ui/sign-in?next=/ui/schemas user=ann&password=pw", 200, "shared-value"), "private") {
		t.Error("the list reveals a private subject")
	}
	v.want("GET /ui/schema?schema=private-value", 403, "User:ann needs")
	v.want("GET /ui/schema?schema=shared-value&id=1", 403, "needs read on a subject that has schema 1")
	v.want("POST /ui/topic/produce?topic=private as=schema&value={}", 403, "User:ann needs")
}

func TestRecordsAreDecodedWithAnOutsideRegistry(t *testing.T) {
	t.Parallel()
	registry := nodetest.Start(t)
	register(registry, "orders-value", orderSchema)
	register(registry, "orders-value", `{"type":"record","name":"Order","fields":[]}`)
	b := nodetest.Start(t, "--schema-registry-url="+registry.URL+"/registry")
	b.Create("t", 1)
	b.Add("t", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x01\x54")})

	v := visit(t, b)
	v.want("GET /ui/topic?topic=t&field="+url.QueryEscape("total = 42"), 200, "Found 1 in 1 record")
	v.want("GET /ui/schemas", 200, "orders-value")
	links, _ := v.collect("/ui/topic?topic=t", `href="(/ui/schema\?.*?)"`)
	if len(links) != 1 {
		t.Fatalf("got the links %q, want one", links)
	}
	v.want("GET "+links[0], 200, `"total"`)

	register(registry, "unread-value", `"null"`) // the broker keeps the schemas that the pages have read
	registry.Stop()
	b.Add("t", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x03")})
	if page := v.want("GET /ui/topic?topic=t&q=total", 200, "searched without decoding"); strings.Contains(page, "Search complete") {
		t.Error("a search that could not decode a record is complete")
	}
}
