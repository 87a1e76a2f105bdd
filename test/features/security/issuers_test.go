//go:build cluster

package security

import (
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/skeinmq/skein/test/harness"
)

type claims = map[string]any

// mockIssuer publishes one key, and signs any claims with it.
type mockIssuer struct {
	*httptest.Server
	mux      *http.ServeMux
	caFile   string
	key      jose.JSONWebKey
	defaults claims

	hangs   atomic.Bool  // requests for the key get no response
	hanging atomic.Int32 // counts them
}

func startMockIssuer(t testing.TB, keysPath string) *mockIssuer {
	i := &mockIssuer{mux: http.NewServeMux(), caFile: filepath.Join(t.TempDir(), "ca.crt"), key: newSigningKey(t)}
	i.mux.HandleFunc(keysPath, func(w http.ResponseWriter, r *http.Request) {
		if i.hangs.Load() {
			i.hanging.Add(1)
			<-r.Context().Done()
			return
		}
		_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Public()}})
	})
	i.Server = httptest.NewTLSServer(i.mux)
	t.Cleanup(func() {
		i.CloseClientConnections()
		i.Close()
	})
	writeTestFile(t, i.caFile, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: i.Certificate().Raw})))
	return i
}

func newSigningKey(t testing.TB) jose.JSONWebKey {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	return jose.JSONWebKey{KeyID: rand.Text(), Key: key}
}

func writeTestFile(t testing.TB, path, content string) {
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

// token returns a new token that is valid for an hour.
func (i *mockIssuer) token(t testing.TB, overrides claims) string {
	return i.tokenWith(t, i.key, overrides)
}

func (i *mockIssuer) tokenWith(t testing.TB, key jose.JSONWebKey, overrides claims) string {
	all := claims{"exp": time.Now().Add(time.Hour).Unix(), "jti": rand.Text()}
	maps.Copy(all, i.defaults)
	maps.Copy(all, overrides)
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, nil)
	if err != nil {
		t.Fatal(err)
	}
	token, err := jwt.Signed(signer).Claims(all).Serialize()
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// startCompany returns an issuer whose tokens are for ann, and the settings that trust it.
func startCompany(t testing.TB) (_ *mockIssuer, settings map[string]string) {
	i := startMockIssuer(t, "/keys")
	i.defaults = claims{"iss": i.URL, "aud": "skein", "sub": "ann"}
	i.mux.HandleFunc("/.well-known/openid-configuration", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":"%[1]s/keys","authorization_endpoint":"%[1]s/login"}`, i.URL)
	})
	return i, map[string]string{"SKEIN_OIDC_ISSUER": i.URL, "SKEIN_OIDC_AUDIENCE": "skein", "SKEIN_OIDC_CA_FILE": i.caFile}
}

const shopAccount = "system:serviceaccount:prod:shop"

// startAPIServer returns an issuer whose tokens are for shopAccount. It also serves a StatefulSet of three.
func startAPIServer(t testing.TB) *mockIssuer {
	i := startMockIssuer(t, "/openid/v1/jwks")
	i.defaults = claims{"iss": "https://cluster.invalid", "aud": "skein.prod", "sub": shopAccount}
	const sets = "/apis/apps/v1/namespaces/prod/statefulsets"
	i.mux.HandleFunc(sets+"/skein", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"metadata":{"name":"skein","generation":1,"resourceVersion":"1","creationTimestamp":"2026-01-02T03:04:05Z"},`+
			`"spec":{"replicas":3,"serviceName":"skein-brokers"}}`)
	})
	i.mux.HandleFunc(sets, func(w http.ResponseWriter, r *http.Request) { // a watch
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	return i
}

// startPods runs three brokers as the pods of api's StatefulSet.
func startPods(t *testing.T, api *mockIssuer, security *harness.Security, settings map[string]string) []*harness.Broker {
	if os.Geteuid() != 0 {
		t.Skip("the mounts of a pod need root")
	}
	account, hostsFile := t.TempDir(), filepath.Join(t.TempDir(), "hosts")
	harness.CopyInto(t, account, api.caFile)
	writeTestFile(t, filepath.Join(account, "namespace"), "prod")
	writeTestFile(t, filepath.Join(account, "token"), api.token(t, claims{"sub": "system:serviceaccount:prod:skein", "aud": "api"}))
	env := map[string]string{"SKEIN_STATEFUL_SET": "skein", "SKEIN_AUTH": "required"}
	maps.Copy(env, settings)
	c := harness.StartCluster(t, harness.ClusterOptions{Security: security, Stopped: true, Prepare: func(i int, o *harness.Options) {
		port := api.Listener.Addr().(*net.TCPAddr).Port
		harness.Pod{Name: fmt.Sprint("skein-", i), Account: account, Hosts: hostsFile, APIPort: port}.Become(o, env)
	}})
	hosts := "127.0.0.1 localhost\n"
	for i, host := range c.Hosts {
		hosts += fmt.Sprintf("%s skein-%d.skein-brokers.prod\n", host, i)
	}
	writeTestFile(t, hostsFile, hosts)
	c.StartAll(t)
	c.WaitServing(t, time.Minute)
	return c.Live()
}
