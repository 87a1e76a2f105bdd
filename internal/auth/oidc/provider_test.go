package oidc

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"github.com/skeinmq/skein/internal/core/topology"
)

const clusterURL = "https://cluster.invalid"

var loginEndpoint = object{"authorization_endpoint": "https://company.invalid/login"}

// twoIssuers is a pod's surroundings. One server is both the configured issuer and the API server.
type twoIssuers struct {
	t                     *testing.T
	cfg                   Config
	pod                   *Pod
	configuredKey, podKey jose.JSONWebKey
	endpoints             atomic.Value // object; discovery fails while it is nil
	discoveries           atomic.Int32
}

func newTwoIssuers(t *testing.T, endpoints object) *twoIssuers {
	w := &twoIssuers{t: t, configuredKey: newKey("1"), podKey: newKey("2")}
	w.endpoints.Store(endpoints)
	server := httptest.NewTLSServer(http.HandlerFunc(w.serve))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	for name, content := range map[string][]byte{
		"ca.crt":    pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}),
		"namespace": []byte("prod"),
		"token":     []byte(sign(w.podKey, clusterURL, nil)),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	w.cfg = Config{URL: server.URL, Audience: "skein", CAFile: filepath.Join(dir, "ca.crt"), ProviderFile: filepath.Join(dir, "provider")}
	w.pod = &Pod{StatefulSet: "skein", APIServer: server.URL, Account: dir}
	return w
}

func (w *twoIssuers) serve(out http.ResponseWriter, r *http.Request) {
	switch r.URL.Path {
	case "/keys":
		fmt.Fprint(out, setOf(entryOf(w.configuredKey, nil)))
	case "/openid/v1/jwks":
		fmt.Fprint(out, setOf(entryOf(w.podKey, nil)))
	default:
		w.discoveries.Add(1)
		endpoints := w.endpoints.Load().(object)
		if endpoints == nil {
			out.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		document := object{"issuer": "https://" + r.Host, "jwks_uri": "https://" + r.Host + "/keys"}
		maps.Copy(document, endpoints)
		_ = json.NewEncoder(out).Encode(document)
	}
}

// restart starts a broker, and checks a token of each issuer for the same service account.
func (w *twoIssuers) restart(wantLocal, wantConfigured error) {
	w.t.Helper()
	const account = "system:serviceaccount:shop:app"
	is := must(Trust(w.cfg, w.pod))
	_, err := is.Verify(w.t.Context(), sign(w.podKey, clusterURL, object{"sub": account, "aud": "skein.prod"}))
	if !errors.Is(err, wantLocal) {
		w.t.Errorf("the local pod got %v, want %v", err, wantLocal)
	}
	_, err = is.Verify(w.t.Context(), sign(w.configuredKey, w.cfg.URL, object{"sub": account}))
	if !errors.Is(err, wantConfigured) {
		w.t.Errorf("the configured issuer's token got %v, want %v", err, wantConfigured)
	}
}

func TestOneIssuerOwnsTheServiceAccounts(t *testing.T) {
	for name, tc := range map[string]struct {
		endpoints         object
		local, configured error
	}{
		"Kubernetes or a key set": {object{}, errOnlyIssuer, nil},
		"Kubernetes with a URN":   {object{"authorization_endpoint": "urn:kubernetes:programmatic_authorization"}, errOnlyIssuer, nil},
		"logins for people":       {loginEndpoint, nil, errReservedSubject},
		"logins for programs":     {object{"token_endpoint": "https://company.invalid/token"}, nil, errReservedSubject},
		"never reached":           {nil, errKindUnknown, errNoKeys},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTwoIssuers(t, tc.endpoints)
			w.restart(tc.local, tc.configured)
			w.restart(tc.local, tc.configured)
		})
	}
}

func TestAProviderIsRemembered(t *testing.T) {
	w := newTwoIssuers(t, loginEndpoint)
	w.restart(nil, errReservedSubject)

	w.endpoints.Store(object(nil))
	w.discoveries.Store(0)
	w.restart(nil, errNoKeys)
	if n := w.discoveries.Load(); n != 1 {
		t.Errorf("%d requests for the discovery document; only the issuer's own token may wait for one", n)
	}

	w.endpoints.Store(object{})
	w.restart(nil, errReservedSubject)

	w.endpoints.Store(object(nil))
	w.cfg.URL += "/other"
	w.restart(errKindUnknown, errNoKeys)
}

func TestSubjectsStayReservedWithoutThePodsToken(t *testing.T) {
	w := newTwoIssuers(t, loginEndpoint)
	if err := os.Remove(filepath.Join(w.pod.Account, "token")); err != nil {
		t.Fatal(err)
	}
	w.restart(topology.ErrUnauthenticated, errReservedSubject)
}
