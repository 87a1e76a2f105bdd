package oidc

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/rsa"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/core/topology"
)

type object = map[string]any

// testIssuer is an Issuer with a mock server.
type testIssuer struct {
	*Issuer
	t        *testing.T
	document atomic.Value // string; empty while the server is down
	requests atomic.Int32
	log      bytes.Buffer
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newTestIssuer(t *testing.T) *testIssuer {
	i := &testIssuer{t: t}
	i.document.Store("")
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.requests.Add(1)
		switch document := i.document.Load(); {
		case document == "" || r.Header.Get("Authorization") != "Bearer discovery":
			w.WriteHeader(http.StatusServiceUnavailable)
		case r.URL.Path == "/keys":
			fmt.Fprint(w, document)
		default:
			fmt.Fprintf(w, `{"issuer":"https://%s","jwks_uri":"https://%[1]s/keys"}`, r.Host)
		}
	}))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	cfg := Config{URL: server.URL, Audience: "skein", CAFile: filepath.Join(dir, "ca"), TokenFile: filepath.Join(dir, "token"), Logger: zerolog.New(&i.log)}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := errors.Join(os.WriteFile(cfg.CAFile, ca, 0o600), os.WriteFile(cfg.TokenFile, []byte("discovery\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	i.Issuer = must(New(cfg))
	return i
}

// publish also ends the pause between fetches.
func (i *testIssuer) publish(document string) {
	i.document.Store(document)
	i.lastFetch = time.Time{}
}

func (i *testIssuer) pause() { i.lastFetch = time.Now().Add(time.Hour) }

func (i *testIssuer) verify(key jose.JSONWebKey, overrides object, want error) {
	i.t.Helper()
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(key.Algorithm), Key: key}, nil))
	claims := object{"iss": i.cfg.URL, "aud": "skein", "sub": "app", "exp": time.Now().Unix() + 3600}
	maps.Copy(claims, overrides)
	token := must(jwt.Signed(signer).Claims(claims).Serialize())
	if got, err := i.Verify(i.t.Context(), token); !errors.Is(err, want) || err == nil && got.Subject != "app" {
		i.t.Errorf("key %q, claims %v: got %q, %v; want error %v", key.KeyID, overrides, got.Subject, err, want)
	}
}

func newKey(id string) jose.JSONWebKey {
	return jose.JSONWebKey{KeyID: id, Algorithm: "EdDSA", Key: ed25519.NewKeyFromSeed([]byte(rand.Text() + "......"))}
}

func entryOf(key jose.JSONWebKey, overrides object) (entry object) {
	_ = json.Unmarshal(must(key.Public().MarshalJSON()), &entry)
	maps.Copy(entry, overrides)
	return entry
}

func setOf(entries ...object) string {
	return string(must(json.Marshal(object{"keys": append(entries, object{"kty": "unknown"})})))
}

func TestClaims(t *testing.T) {
	i, key, now := newTestIssuer(t), newKey(""), time.Now().Unix()
	i.verify(key, nil, topology.ErrUnavailable)
	i.publish(setOf(entryOf(key, nil)))
	for _, good := range []object{{"exp": now - 1}, {"nbf": now + 20}, {"exp": fmt.Sprint(now + 600)}, {"exp": 1e30}, {"aud": []string{"a", "skein"}}} {
		i.verify(key, good, nil)
	}
	i.publish(setOf(entryOf(key, nil)))
	i.requests.Store(0)
	for _, bad := range []object{{"aud": "other"}, {"aud": nil}, {"iss": "other"}, {"exp": now - 31}, {"exp": nil}, {"nbf": now + 240}, {"nbf": 1e30}} {
		i.verify(key, bad, topology.ErrUnauthenticated)
	}
	i.verify(jose.JSONWebKey{Algorithm: "HS256", Key: []byte(key.Public().Key.(ed25519.PublicKey))}, nil, topology.ErrUnauthenticated)
	if n := i.requests.Load(); n > 0 {
		t.Errorf("invalid tokens caused %d requests to the issuer", n)
	}
}

func TestRotation(t *testing.T) {
	i, first, second := newTestIssuer(t), newKey("1"), newKey("2")
	i.publish(setOf(entryOf(first, nil)))
	i.verify(second, nil, topology.ErrUnauthenticated) // a fetch has just shown that it is unknown

	i.publish(setOf(entryOf(second, nil)))
	i.pause()
	i.verify(second, nil, topology.ErrUnavailable)
	i.verify(newKey("1"), nil, topology.ErrUnauthenticated)

	i.publish(setOf(entryOf(second, nil)))
	i.verify(second, nil, nil)
	i.verify(first, nil, topology.ErrUnauthenticated)

	i.publish("")
	i.verify(newKey("3"), nil, topology.ErrUnavailable)
	i.verify(second, nil, nil)
	i.keys.Load().fetched = time.Now().Add(-maxKeyAge)
	i.verify(second, nil, topology.ErrUnavailable)
}

func TestBadDocumentKeepsTheKeys(t *testing.T) {
	i, key := newTestIssuer(t), newKey("1")
	i.publish(setOf(entryOf(key, nil)))
	i.verify(key, nil, nil)
	broken := entryOf(key, object{"x": "?"})
	for document, cause := range map[string]string{
		`{"error":"server_error"}`: "lists no keys",
		`{"keys":[]}`:              "lists no keys",
		`null`:                     "lists no keys",
		`<html>`:                   "invalid character",
		setOf():                    "no valid",
		setOf(broken):              "key 0",
		setOf(object{"kty": "RSA", "n": "", "e": ""}): "key 0",
		setOf(entryOf(newKey("2"), nil), broken):      "key 1",
	} {
		i.log.Reset()
		i.publish(document)
		i.refresh(t.Context())
		i.verify(key, nil, nil)
		if !strings.Contains(i.log.String(), cause) {
			t.Errorf("%s: the log lacks %q: %s", document, cause, &i.log)
		}
	}
}

func TestHarmlessEncodings(t *testing.T) {
	private := must(rsa.GenerateKey(rand.Reader, 2048))
	key := jose.JSONWebKey{KeyID: "1", Algorithm: "RS256", Key: private}
	for _, overrides := range []object{
		{"x5t": base64.URLEncoding.EncodeToString(make([]byte, 20))},
		{"x5t#S256": base64.URLEncoding.EncodeToString([]byte(strings.Repeat("ab", 32)))},
		{"x5c": []string{"bm90IGEgY2VydGlmaWNhdGU="}},
		{"n": base64.URLEncoding.EncodeToString(private.N.Bytes())},
		{"n": base64.StdEncoding.EncodeToString(append([]byte{0}, private.N.Bytes()...))},
	} {
		i := newTestIssuer(t)
		i.publish(setOf(entryOf(key, overrides)))
		i.verify(key, nil, nil)
	}
}
