//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/sr"
)

func testContexts(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	ctx, dev := t.Context(), connect(t, b.URL, sr.DefaultSchemaContext(".dev"))
	plain, err := c.CreateSchema(ctx, "base/1", order(optional("plain")))
	check(t, err)
	scoped, err := dev.CreateSchema(ctx, "base/1", order(optional("dev")))
	check(t, err)
	if names, err := dev.Subjects(ctx); err != nil || !slices.Equal(names, []string{":.dev:base/1"}) || scoped.Version != 1 {
		t.Errorf("subjects %v after %+v: %v", names, scoped, err)
	}
	_, err = dev.SchemaByID(ctx, plain.ID)
	wantCode(t, err, sr.ErrSchemaNotFound.Code)
	_, err = c.SchemaByID(ctx, scoped.ID)
	wantCode(t, err, sr.ErrSchemaNotFound.Code)
	wantCode(t, c.DeleteContext(ctx, ".dev"), sr.ErrContextNotEmpty.Code)

	referrer := func(subject string) string {
		return `{"schema":"[\"Order\"]","references":[{"name":"Order","subject":"` + subject + `","version":1}]}`
	}
	byID := fmt.Sprint("/schemas/ids/", scoped.ID)
	play(t, b.URL, []step{
		{"GET /contexts", "", 200, `[".",".dev"]`},
		{"GET /subjects", "", 200, `":.dev:base/1"`},
		{"GET /subjects?subjectPrefix=:*:base", "", 200, `[":.dev:base/1","base/1"]`},
		{"GET /subjects?subjectPrefix=:.:base", "", 200, `["base/1"]`},
		{"GET /schemas?subjectPrefix=:.d:", "", 200, `[]`},
		{"GET /contexts/dev//subjects?subjectPrefix=:*:", "", 200, `[":.dev:base/1"]`},
		{"GET /contexts/.dev/subjects/:.:base%2F1/versions/1", "", 200, "fplain"},
		{"GET " + byID + "?subject=:.dev:", "", 200, "fdev"},
		{"GET " + byID + "?subject=base/1", "", 200, "fdev"},
		{"GET " + byID + "?subject=other", "", 404, "40403"},
		{"GET /contexts/:.:" + byID + "?subject=base/1", "", 404, "40403"},

		{"POST /contexts/.dev/subjects/near/versions", referrer("base/1"), 200, `"subject":":.dev:base/1"`},
		{"POST /subjects/:.dev:far/versions", referrer(":.:base/1"), 200, `"subject":":.:base/1"`},
		{"POST /subjects/:.dev:far/versions", `{"metadata":{"sensitive":["s"]}}`, 200, `"subject":":.:base/1"`},
		{"POST /subjects/:.test:near/versions", referrer("base/1"), 422, "does not exist"},
		{"DELETE /subjects/base%2F1", "", 422, "42206"},
		{"PUT /contexts/.dev/config/nick", `{"alias":"near"}`, 200, ""},
		{"GET /subjects/:.dev:nick/versions/1", "", 200, `"subject":":.dev:near"`},

		{"POST /contexts/.dev/compatibility/subjects/near/versions", `{"schema":"\"int\""}`, 200, `"is_compatible":false`},
		{"PUT /config/:.__GLOBAL:", `{"compatibility":"FULL"}`, 200, ""},
		{"GET /config/:.dev:near?defaultToGlobal=true", "", 200, "FULL"},
		{"PUT /contexts/.dev/config", `{"compatibility":"NONE"}`, 200, ""},
		{"DELETE /config/:.__GLOBAL:", "", 200, ""},
		{"POST /contexts/.dev/compatibility/subjects/near/versions", `{"schema":"\"int\""}`, 200, `"is_compatible":true`},
		{"GET /config/:.:", "", 200, "BACKWARD"},
		{"PUT /mode/:.dev:", `{"mode":"IMPORT"}`, 422, "existing subjects"},
		{"PUT /mode/:.empty:", `{"mode":"READONLY"}`, 200, ""},
		{"POST /subjects/:.empty:a/versions", `{"schema":"\"int\""}`, 422, "read-only"},
		{"GET /contexts", "", 200, `".empty"`},
		{"DELETE /contexts/.empty", "", 204, ""},
		{"GET /contexts", "", 200, `[".",".dev"]`},

		{"DELETE /contexts/:.:", "", 422, "cannot be deleted"},
		{"DELETE /subjects/:.:/versions", "", 422, "42208"},
		{"GET /contexts/a:b/subjects", "", 422, "Invalid context"},
		{"PUT /config/:.dev:", `{"alias":"near"}`, 422, "only a subject"},
	})
	for _, name := range []string{":.dev:", ":*:a", ":.::.:a", ":.dev::.a:b", ":.__GLOBAL:a", ":.dev:*"} {
		play(t, b.URL, []step{{"POST /subjects/" + name + "/versions", `{"schema":"\"int\""}`, 422, "42208"}})
	}
}

// testSharedIDs gives one id a different schema in each of three contexts (G5).
func testSharedIDs(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	const id = 9000
	importAs := func(subject, field string, id int) {
		check(t, c.SetMode(t.Context(), sr.ModeImport, subject)[0].Err)
		text := `{"type":"record","name":"R","fields":[{"name":"` + field + `","type":"int"}]}`
		_, err := c.CreateSchemaWithIDAndVersion(t.Context(), subject, sr.Schema{Schema: text}, id, -1)
		check(t, err)
	}
	importAs("in-default-value", "d", id)
	importAs(":.x:in-x-value", "x", id)
	importAs(":.y:in-y-value", "y", id)
	importAs("both-value", "d", id)
	importAs(":.x:both-value", "x", id)
	importAs(":.x:alone", "alone", id+1)
	play(t, b.URL, []step{
		{"PUT /config/chosen-value", `{"alias":":.y:in-y-value"}`, 200, ""},
		{"GET /schemas/ids/9000/schema", "", 200, `"d"`},
		{"GET /schemas/ids/9000/schema?subject=both-value", "", 200, `"d"`},
		{"GET /schemas/ids/9000/schema?subject=in-x-value", "", 200, `"x"`},
		{"GET /schemas/ids/9000/schema?subject=chosen-value", "", 200, `"y"`},
		{"GET /contexts/.y/schemas/ids/9000/schema?subject=both-value", "", 200, `"y"`},
		{"GET /schemas/ids/9000?subject=:*:", "", 422, "several contexts"},
		{"POST /subjects/:.x:alone/versions", `{"schema":"\"int\"","id":9000}`, 422, "belongs to another schema"},
	})
	for topic, want := range map[string]string{"in-default": "d", "in-x": "x", "in-y": "y", "chosen": "y", "both": "", "neither": ""} {
		b.Create(topic, 1)
		b.Add(topic, 0, client.Record{Value: []byte{0, 0, 0, id >> 8, id & 0xff, 2}})
		if want == "" {
			want = "several contexts"
		} else {
			want = `"value":{"` + want + `":1}`
		}
		if topic == "both" { // encoding parses one of the schemas, which must not make the id stand for it
			b.Do("POST /v1/topic/both/messages?schema=latest", `{"d":5}`, nil)
		}
		got := send(t, 200, "GET", b.URL+"/v1/topic/"+topic+"/partitions/0/records?offset=0&decode=true", "")
		if !strings.Contains(got, want) {
			t.Errorf("topic %s: got %s, want %s", topic, got, want)
		}
	}
	// The cache must not keep the meaning that an earlier alias selected.
	play(t, b.URL, []step{{"PUT /config/neither-value", `{"alias":":.y:in-y-value"}`, 200, ""}})
	for _, field := range []string{"y", "x"} {
		for deadline := time.Now().Add(30 * time.Second); ; time.Sleep(50 * time.Millisecond) {
			got := send(t, 200, "GET", b.URL+"/v1/topic/neither/partitions/0/records?offset=0&decode=true", "")
			if strings.Contains(got, `"value":{"`+field+`":1}`) {
				break
			} else if time.Now().After(deadline) {
				t.Fatalf("after the alias selected context %s: %s", field, got)
			}
		}
		play(t, b.URL, []step{{"PUT /config/neither-value", `{"alias":":.x:in-x-value"}`, 200, ""}})
	}
	b.Create("unshared", 1)
	b.Add("unshared", 0, client.Record{Value: []byte{0, 0, 0, id >> 8, id&0xff + 1, 2}})
	wantDecoded(t, b.URL, "unshared", id+1, `{"alone":1}`)
	for _, schema := range []string{"latest", "9000"} {
		b.Do("POST /v1/topic/both/messages?schema="+schema, `{"d":1}`, nil)
		b.Do("POST /v1/topic/chosen/messages?schema="+schema, `{"y":1}`, nil)
		send(t, 400, "POST", b.URL+"/v1/topic/in-x/messages?schema="+schema, `{"x":1}`)
	}
}

// testContextAccess needs a user shop that may use the subjects "shop.*", but not "payroll-value".
func testContextAccess(t *testing.T, admin, shop string) {
	send(t, 204, "POST", admin+"/v1/acls", `{"acls":[{"principal":"shop","resource":"subject","name":":.shop:","prefix":true,"operation":"all"}]}`)
	const text = `{"schema":"\"int\""}`
	play(t, admin, []step{
		{"PUT /mode/:.hr:", `{"mode":"IMPORT"}`, 200, ""},
		{"POST /subjects/:.hr:shop.a/versions", `{"schema":"\"long\"","id":700}`, 200, ""},
	})
	play(t, shop, []step{
		{"POST /contexts/.shop/subjects/payroll-value/versions", text, 200, ""},
		{"GET /subjects/:.:shop.orders-value/versions", "", 200, "[1]"},
		{"GET /contexts", "", 200, `[".",".shop"]`},
		{"GET /contexts/.hr/subjects", "", 200, "[]"},
		{"GET /contexts/.hr/subjects/shop.a/versions", "", 403, ""},
		{"POST /contexts/.hr/subjects/shop.b/versions", text, 403, ""},
		{"GET /schemas/ids/700?subject=shop.a", "", 403, ""},
		{"GET /contexts/.shop/subjects/:.:payroll-value/versions", "", 403, ""},
		{"POST /subjects/:.shop:spy/versions", `{"schema":"\"Order\"","references":[{"name":"Order","subject":":.:payroll-value","version":1}]}`, 403, ""},
		{"PUT /config/:.shop:spy", `{"alias":":.:payroll-value"}`, 403, ""},
		{"PUT /config/:.:", `{"compatibility":"NONE"}`, 403, ""},
		{"PUT /contexts/.shop/mode", `{"mode":"READONLY_OVERRIDE"}`, 403, ""},
		{"DELETE /contexts/.shop", "", 403, ""},
	})
}
