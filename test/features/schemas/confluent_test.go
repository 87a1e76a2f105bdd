//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/sr"
	"golang.org/x/sync/errgroup"
)

func TestSchemasOfOtherTools(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	c, root := connect(t, b.URL), b.URL+"/registry"
	protobuf := func(text string) sr.Schema {
		return sr.Schema{Type: sr.TypeProtobuf, Schema: `syntax = "proto3"; ` + text}
	}
	create := func(t *testing.T, subject string, s sr.Schema) sr.SubjectSchema {
		t.Helper()
		created, err := c.CreateSchema(t.Context(), subject, s)
		check(t, err)
		return created
	}
	wantFound := func(t *testing.T, want sr.SubjectSchema, printed sr.Schema) {
		t.Helper()
		found, err := c.LookupSchema(t.Context(), want.Subject, printed)
		if again := create(t, want.Subject, printed); err != nil || found.ID != want.ID || again.Version != want.Version {
			t.Errorf("the lookup found %+v, %v, and the registration %+v; want %+v", found, err, again, want)
		}
	}

	t.Run("Protobuf in another order", func(t *testing.T) {
		first := create(t, "p", protobuf(`message M { oneof o { int32 a = 1; } int32 b = 2; }`))
		create(t, "p", protobuf(`message M { oneof o { int32 a = 1; } int32 b = 2; int32 c = 3; }`))
		wantFound(t, first, protobuf(`message M { int32 b = 2; oneof o { int32 a = 1; } }`))
	})
	t.Run("Avro with its reference inline", func(t *testing.T) {
		create(t, "order", order())
		referring := create(t, "a", sr.Schema{Schema: `["null","Order"]`, References: []sr.SchemaReference{{Name: "Order", Subject: "order", Version: 1}}})
		var resolved sr.SubjectSchema
		check(t, json.Unmarshal([]byte(send(t, 200, "GET", fmt.Sprint(root, "/schemas/ids/", referring.ID, "?format=resolved"), "")), &resolved))
		if resolved.Subject != "a" || resolved.Version != 1 || !strings.Contains(resolved.Schema.Schema, `"fields"`) {
			t.Errorf("got %+v", resolved)
		}
		wantFound(t, referring, sr.Schema{Schema: resolved.Schema.Schema})
	})
	t.Run("comments stay in their subject", func(t *testing.T) {
		first, second := create(t, "k1", protobuf("message Key {} // secret\n")), create(t, "k2", protobuf("message Key {}"))
		if first.ID != second.ID || strings.Contains(second.Schema.Schema, "secret") {
			t.Errorf("got %+v after %+v", second, first)
		}
	})
	t.Run("only an import takes a flawed schema", func(t *testing.T) {
		flawed, opaque := order(`{"name":"f","type":"string","default":null}`), protobuf(`message M { Missing m = 1; }`)
		for i, s := range []sr.Schema{flawed, opaque} {
			subject := fmt.Sprint("imported", i, "-value")
			_, err := c.CreateSchema(t.Context(), subject, s)
			wantCode(t, err, 42201)
			check(t, c.SetMode(t.Context(), sr.ModeImport, subject)[0].Err)
			_, err = c.RegisterSchema(t.Context(), subject, s, 900+i, 1)
			check(t, err)
			send(t, 200, "DELETE", root+"/mode/"+subject, "")
			wantFound(t, sr.SubjectSchema{Subject: subject, Version: 1, ID: 900 + i}, s)
		}
		b.Create("imported0", 1)
		send(t, 200, "POST", b.URL+"/v1/topic/imported0/messages?schema=latest", `{"id":1,"f":"a"}`)
		wantDecoded(t, b.URL, "imported0", 900, `{"id":1,"f":"a"}`)
		create(t, "imported0-value", order(`{"name":"f","type":["null","string"],"default":null}`))
	})
	t.Run("requests", func(t *testing.T) {
		send(t, 200, "PUT", root+"/config/s", `{"validateFields":true}`)
		send(t, 200, "PUT", root+"/mode", `{"mode":"READONLY"}`)
		send(t, 200, "DELETE", root+"/mode", "")
		create(t, "writable", order())
		create(t, ":.staging:s", order())
		if got := send(t, 200, "GET", root+"/contexts?contextPrefix=.st", ""); strings.TrimSpace(got) != `[".staging"]` {
			t.Errorf("got %s", got)
		}
	})
	t.Run("concurrent registrations get the ids that are stored", func(t *testing.T) {
		var g errgroup.Group
		for i := range 40 {
			g.Go(func() error {
				subject := fmt.Sprint("concurrent", i)
				id, err := c.RegisterSchema(t.Context(), subject, order(optional(i)), -1, -1)
				if err != nil {
					return err
				}
				stored, err := c.SchemaByVersion(t.Context(), subject, 1)
				if err == nil && stored.ID != id {
					t.Errorf("subject %s has id %d, but its registration returned %d", subject, stored.ID, id)
				}
				return err
			})
		}
		check(t, g.Wait())
	})
}
