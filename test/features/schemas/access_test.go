//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sr"
)

func TestAccess(t *testing.T) {
	t.Parallel()
	const password = "a-long-password"
	file := filepath.Join(t.TempDir(), "password")
	check(t, os.WriteFile(file, []byte(password), 0o600))
	b := nodetest.Start(t, "--auth=required", "--admin-password-file="+file)
	root := strings.Replace(b.URL, "//", "//admin:"+password+"@", 1)
	send(t, 204, "PUT", root+"/v1/users/shop", `{"password":"`+password+`"}`)
	send(t, 204, "POST", root+"/v1/acls", `{"acls":[{"principal":"shop","resource":"subject","name":"shop.","prefix":true,"operation":"all"}]}`)
	admin, shop := connect(t, b.URL, sr.BasicAuth("admin", password)), connect(t, b.URL, sr.BasicAuth("shop", password))
	secret, err := admin.CreateSchema(t.Context(), "payroll-value", order(optional("salary")))
	check(t, err)
	own, err := shop.CreateSchema(t.Context(), "shop.orders-value", order())
	check(t, err)

	t.Run("a tenant sees only its subjects", func(t *testing.T) {
		ctx := t.Context()
		_, err := connect(t, b.URL).Subjects(ctx)
		wantCode(t, err, 40101)
		if names, err := shop.Subjects(ctx); err != nil || !slices.Equal(names, []string{own.Subject}) {
			t.Errorf("subjects %v: %v", names, err)
		}
		if all, err := shop.AllSchemas(ctx); err != nil || len(all) != 1 {
			t.Errorf("schemas %v: %v", all, err)
		}
		_, err = shop.SchemaByID(ctx, secret.ID)
		wantCode(t, err, 40301)
		_, err = shop.CreateSchema(ctx, "shop.spy", sr.Schema{Schema: `"Order"`, References: []sr.SchemaReference{{Name: "Order", Subject: secret.Subject, Version: 1}}})
		wantCode(t, err, 40301)
		check(t, shop.SetMode(ctx, sr.ModeImport, "shop.ids")[0].Err)
		_, err = shop.RegisterSchema(ctx, "shop.ids", order(), 1<<31-1, 1)
		wantCode(t, err, 40301)

		_, err = admin.CreateSchema(ctx, "hidden", order())
		check(t, err)
		if names, err := shop.SubjectsByID(ctx, own.ID); err != nil || !slices.Equal(names, []string{own.Subject}) {
			t.Errorf("subjects of a shared id %v: %v", names, err)
		}
	})

	t.Run("an alias grants no access", func(t *testing.T) {
		testAliasAccess(t, root, strings.Replace(root, "//admin:", "//shop:", 1))
	})

	t.Run("a context grants no access", func(t *testing.T) {
		testContextAccess(t, root, strings.Replace(root, "//admin:", "//shop:", 1))
	})

	t.Run("Kafka's tools do not see ACLs for subjects", func(t *testing.T) {
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.KafkaAddr), kgo.SASL(plain.Auth{User: "admin", Pass: password}.AsMechanism()))
		check(t, err)
		defer cl.Close()
		all := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Allow().AllowHosts().Operations()
		if got, err := kadm.NewClient(cl).DescribeACLs(t.Context(), all); err != nil || got[0].Err != nil || len(got[0].Described) > 0 {
			t.Errorf("%+v: %v", got, err)
		}
	})

	t.Run("another broker uses it as its external registry", func(t *testing.T) {
		other := nodetest.Start(t, "--schema-registry-url="+b.URL+"/registry", "--schema-registry-user=shop", "--schema-registry-password="+password)
		for _, topic := range []string{"shop.orders", "shop.other", "payroll"} {
			other.Create(topic, 1)
		}
		send(t, 200, "POST", other.URL+"/v1/topic/shop.orders/messages?schema=latest", `{"id":1}`)
		wantDecoded(t, other.URL, "shop.orders", own.ID, `{"id":1}`)
		// The registry's denial is not an absence.
		if text := send(t, 503, "POST", other.URL+"/v1/topic/payroll/messages?schema=latest", `{"id":1}`); !strings.Contains(text, "403") || strings.Contains(text, password) {
			t.Errorf("got %s", text)
		}
		_, err := connect(t, other.URL).Subjects(t.Context())
		wantCode(t, err, 501)
	})
}
