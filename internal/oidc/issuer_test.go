package oidc

import (
	"bytes"
	"crypto/ed25519"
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
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/skeinmq/skein/internal/topology"
)

func TestIssuer(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	first := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{1}, ed25519.SeedSize))
	second := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{2}, ed25519.SeedSize))
	var published atomic.Pointer[ed25519.PrivateKey] // nil while the issuer is down
	var requests atomic.Int32
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		switch key := published.Load(); {
		case key == nil || r.Header.Get("Authorization") != "Bearer discovery":
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/keys":
			encoded, _ := jose.JSONWebKey{Key: key.Public()}.MarshalJSON()
			fmt.Fprintf(w, `{"keys":[{"kty":"unknown"},%s]}`, encoded)
		default:
			fmt.Fprintf(w, `{"issuer":"https://%s","jwks_uri":"https://%[1]s/keys"}`, r.Host)
		}
	}))
	defer server.Close()
	dir := t.TempDir()
	cfg := Config{URL: server.URL, Audience: "skein", CAFile: filepath.Join(dir, "ca"), TokenFile: filepath.Join(dir, "token")}
	check(os.WriteFile(cfg.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600))
	check(os.WriteFile(cfg.TokenFile, []byte("discovery\n"), 0o600))
	issuer, err := New(cfg)
	check(err)

	type claims = map[string]any
	now := time.Now().Unix()
	verify := func(key ed25519.PrivateKey, overrides claims, want error) {
		t.Helper()
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, nil)
		check(err)
		c := claims{"iss": server.URL, "aud": "skein", "sub": "app", "exp": now + 3600}
		maps.Copy(c, overrides)
		token, err := jwt.Signed(signer).Claims(c).Serialize()
		check(err)
		if subject, _, err := issuer.Verify(t.Context(), token); !errors.Is(err, want) || err == nil && subject != "app" {
			t.Errorf("claims %v: got %q, %v; want error %v", overrides, subject, err, want)
		}
	}
	publish := func(key *ed25519.PrivateKey) {
		published.Store(key)
		issuer.lastFetch = time.Time{}
	}

	verify(first, nil, topology.ErrUnavailable)
	publish(&first)
	verify(first, nil, nil)

	requests.Store(0)
	for _, bad := range []claims{{"aud": "other"}, {"aud": nil}, {"iss": "other"}, {"exp": now - 1}, {"exp": nil}, {"nbf": now + 1800}} {
		verify(first, bad, topology.ErrUnauthenticated)
	}
	verify(second, nil, topology.ErrUnauthenticated)
	if n := requests.Load(); n > 0 {
		t.Errorf("invalid tokens caused %d requests to the issuer", n)
	}

	publish(&second)
	verify(second, nil, nil)
	publish(nil)
	verify(first, nil, topology.ErrUnauthenticated)
	verify(second, nil, nil)
}
