//go:build integration

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestSchemaRoundTrip(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	for _, topic := range []string{"orders", "copy"} {
		b.Create(topic, 1)
		b.Do("POST /registry/subjects/"+topic+"-value/versions", `{"schemaType":"PROTOBUF","schema":"syntax='proto3'; message Other {} message Order { int64 id = 1; }"}`, nil)
		b.Do("POST /registry/subjects/"+topic+"-key/versions", `{"schema":"\"long\""}`, nil)
	}
	schemas := strings.Fields("--schema latest --key-schema latest --proto-message Order")
	produce := append([]string{"produce", "orders", "-K", "="}, schemas...)
	mustRun(t, b, "1={\"id\":9223372036854775807}\r\n\r\n2={}\r\n", produce...)
	if r := run(t, b, "3={}\n\n4={\"idd\":1}\n", produce...); r.code == 0 || !strings.Contains(r.err, "line 3: the value does not match schema 1: $.idd: unknown field") {
		t.Errorf("exit code %d: %s", r.code, r.err)
	}
	if r := run(t, b, "{}\n", "produce", "orders", "--schema", ""); r.code != 2 {
		t.Errorf("an empty --schema gives exit code %d", r.code)
	}

	const want = "1 {\"id\":9223372036854775807}\n2 {\"id\":0}\n"
	exported := mustRun(t, b, "", "consume", "orders", "--decode", "--json")
	mustRun(t, b, exported, append([]string{"produce", "copy", "--records"}, schemas...)...)
	for _, args := range [][]string{{"orders"}, {"orders", "--group", "g"}, {"copy"}} {
		if got := mustRun(t, b, "", append([]string{"consume", "--decode", "-f", `%k %v\n`}, args...)...); got != want {
			t.Errorf("consume %v printed %q", args, got)
		}
	}
	if got := mustRun(t, b, "", "consume", "orders", "--decode", "--contains", "922337"); got != "{\"id\":9223372036854775807}\n" {
		t.Errorf("a search printed %q", got)
	}

	b.Add("orders", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x63?")}, client.Record{Value: []byte("text")})
	r := run(t, b, "", "consume", "orders", "--decode", "--json", "-o", "2")
	if !strings.Contains(r.out, `"value":{"$base64":"AAAAAGM/"},"decodeError":"schema 99: not found"}`) || !strings.Contains(r.out, `"text"`) ||
		!strings.Contains(r.err, "offset 2 cannot be decoded") || r.code != 0 {
		t.Errorf("exit code %d:\n%s%s", r.code, r.out, r.err)
	}

	inHeaders := func(key, value string) client.Record {
		return client.Record{Key: []byte{2}, Value: []byte{8, 7}, Headers: []client.Header{
			{Name: "__key_schema_id", Value: []byte(key)}, {Name: "__value_schema_id", Value: []byte(value)},
		}}
	}
	b.Add("orders", 0, inHeaders("?", "?"), inHeaders(guidHeader(b, 2), guidHeader(b, 1)+"\x02\x02"))
	r = run(t, b, "", "consume", "orders", "--decode", "--json", "-o", "4")
	for _, want := range []string{`"keyDecodeError":"the schema header`, `"decodeError":"the schema header`, `"key":1,"keySchemaId":2`, `"value":{"id":7},"schemaId":1`} {
		if !strings.Contains(r.out, want) {
			t.Errorf("%s%s lacks %s", r.out, r.err, want)
		}
	}
}

func TestJobsAndDeadLettersAreDecodedOnRequest(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.Create("orders", 1)
	b.Create("dlq.q", 1)
	b.Do("POST /registry/subjects/orders-value/versions", `{"schemaType":"PROTOBUF","schema":"syntax='proto3'; message Order { int64 id = 1; }"}`, nil)
	const order = `{"id":7}`
	mustRun(t, b, order, "produce", "orders", "--schema", "1")
	wantRun(t, b, 0, order, "queues work q --topic orders --num 1 --decode -- sh -c", "cat; exit 65")
	nodetest.Await(t, "the dead letter", func() bool { return b.Count("dlq.q") == 1 })
	for _, list := range []string{"groups dlq q --values", "queues dead list q"} {
		wantRun(t, b, 0, order, list+" --decode")
		wantRun(t, b, 0, `\x00`, list)
	}
	wantRun(t, b, 2, "mutually exclusive", "groups dlq q --redeliver --all --produce --decode")

	b.Add("orders", 0, client.Record{Value: []byte("\x00\x00\x00\x00\x63?")})
	r := run(t, b, "", strings.Fields("queues work q --topic orders --num 1 --decode -- echo ran")...)
	if r.out != "" || !strings.Contains(r.err, "schema 99: not found") {
		t.Errorf("with an unknown schema: %+v", r)
	}
}

// guidHeader returns the header value that names the schema with an id.
func guidHeader(b *nodetest.Proxy, id int) string {
	var found struct{ GUID uuid.UUID }
	b.Do(fmt.Sprint("GET /registry/schemas/ids/", id), "", &found)
	return "\x01" + string(found.GUID[:])
}
