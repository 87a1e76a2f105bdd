//go:build kube

package kube

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestServiceAccountTokens(t *testing.T) {
	p := StartPlane(t, "127.0.0.1")
	post := func(path string, in, out any) {
		t.Helper()
		if err := p.call("POST", path, in, out); err != nil {
			t.Fatal(err)
		}
	}
	issue := func(account string, audiences ...string) string {
		var response struct{ Status struct{ Token string } }
		post(paths["ServiceAccount"]+"/"+account+"/token", object{"spec": object{"audiences": audiences}}, &response)
		return response.Status.Token
	}
	post("/api/v1/namespaces", object{"metadata": object{"name": namespace}}, nil)
	for _, account := range []string{"broker", "shop"} {
		post(paths["ServiceAccount"], object{"metadata": object{"name": account}}, nil)
	}

	// The broker discovers the keys with the unprivileged token that every pod has.
	tokenFile := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(tokenFile, []byte(issue("broker")), 0o600); err != nil {
		t.Fatal(err)
	}
	b := harness.Start(t, harness.Options{Security: harness.NewSecurity(t), Env: map[string]string{
		"SKEIN_OIDC_ISSUER": p.URL, "SKEIN_OIDC_AUDIENCE": "skein",
		"SKEIN_OIDC_CA_FILE": filepath.Join(p.dir, "ca.crt"), "SKEIN_OIDC_TOKEN_FILE": tokenFile,
	}})
	b.Must(t, 204, "POST", harness.AdminPort, "/v1/acls",
		`{"acls":[{"principal":"OIDC:system:serviceaccount:prod:shop","resource":"topic","name":"orders","operation":"all"}]}`)

	for token, status := range map[string]int{
		issue("shop", "skein"):   200,
		issue("broker", "skein"): 403,
		issue("shop", "other"):   401,
		issue("shop"):            401, // for the API server itself
	} {
		r := b.Must(t, status, "POST", harness.AdminPort, "/v1/topic/orders/messages", "1", "Authorization", "Bearer "+token)
		if status == 401 && !strings.Contains(r.Body, "audience") {
			t.Errorf("the response does not name the cause: %s", r.Body)
		}
		if strings.Contains(b.Log()+r.Body, token) {
			t.Error("the log or the response contains the token")
		}
	}
}
