//go:build integration

package kafka_test

import (
	"net/http"
	"net/url"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

func TestUnusualUserNamesWorkInBothProtocols(t *testing.T) {
	t.Parallel()
	b, ctx := startWithAuth(t), t.Context()
	admin := kadm.NewClient(newClient(t, b, asUser("admin")))
	for _, name := range []string{"svc/host", "a b", "üser", "a,b", `/a/../b//%41?#"<\`} {
		got, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: name, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "p"}})
		if err != nil || got[name].Err != nil {
			t.Fatalf("got %+v, %v", got, err)
		}
		if err := newClient(t, b, kgo.SASL(scram.Auth{User: name, Pass: "p"}.AsSha256Mechanism())).Ping(ctx); err != nil {
			t.Errorf("log in as %q: %v", name, err)
		}
		if err := b.Core.SecurityAdmin.AddACLs(ctx, superuser, []core.ACL{{Principal: "User:" + name, Resource: "cluster", Operation: "alter"}}); err != nil {
			t.Fatal(err)
		}
		req, _ := http.NewRequestWithContext(ctx, http.MethodDelete, b.URL+"/v1/users/"+url.PathEscape(name), nil)
		req.SetBasicAuth(name, "p")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusNoContent {
			t.Errorf("%q deletes itself: %s", name, resp.Status)
		}
	}
}
