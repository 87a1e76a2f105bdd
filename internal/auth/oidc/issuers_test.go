package oidc

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
)

func sign(key jose.JSONWebKey, issuer string, overrides object) string {
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: key}, nil))
	claims := object{"iss": issuer, "aud": "skein", "sub": "app", "exp": time.Now().Unix() + 3600}
	maps.Copy(claims, overrides)
	return must(jwt.Signed(signer).Claims(claims).Serialize())
}

func TestGroupsClaim(t *testing.T) {
	i, key := newTestIssuer(t), newKey("1")
	i.cfg.GroupsClaim = "https://example.com/roles"
	i.publish(setOf(entryOf(key, nil)))
	for _, tc := range []struct {
		value any
		want  []string
	}{
		{[]any{"a", 1, nil, []string{"nested"}, "b"}, []string{"a", "b"}},
		{"a b", []string{"a b"}},
		{object{"a": true}, nil},
		{nil, nil},
	} {
		got, err := i.Verify(t.Context(), sign(key, i.cfg.URL, object{i.cfg.GroupsClaim: tc.value, "groups": []string{"other"}}))
		if err != nil || !slices.Equal(got.Groups, tc.want) {
			t.Errorf("%v: got %q, %v", tc.value, got.Groups, err)
		}
	}
}

// Trust contacts nothing, so these addresses need no servers.
func TestWhenKubernetesIsTrusted(t *testing.T) {
	const company, cluster = "https://company.invalid", "https://cluster.invalid"
	files := newTestIssuer(t).cfg
	podWith := func(token string) *Pod {
		dir := t.TempDir()
		err := errors.Join(
			os.WriteFile(filepath.Join(dir, "namespace"), []byte("prod"), 0o600),
			os.Symlink(files.CAFile, filepath.Join(dir, "ca.crt")),
		)
		if token != "" {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, "token"), []byte(token), 0o600))
		}
		if err != nil {
			t.Fatal(err)
		}
		return &Pod{StatefulSet: "skein", APIServer: "https://api.invalid", Account: dir}
	}
	pod := podWith(sign(newKey("1"), cluster, nil))
	for name, tc := range map[string]struct {
		cfg  Config
		pod  *Pod
		want bool
	}{
		"no issuer":               {Config{}, pod, true},
		"the company's issuer":    {Config{URL: company}, pod, true},
		"no pod":                  {Config{URL: company}, nil, false},
		"no token":                {Config{}, podWith(""), false},
		"an opaque token":         {Config{}, podWith("secret"), false},
		"its own cluster's":       {Config{URL: cluster}, pod, false},
		"another cluster's token": {Config{URL: company, TokenFile: files.TokenFile}, pod, false},
	} {
		is := must(Trust(tc.cfg, tc.pod))
		if got := is.kubernetes != nil; got != tc.want {
			t.Errorf("%s: Kubernetes is trusted: %t", name, got)
		}
	}
}

func TestOwnPodNeedsAStatefulSetAndTheEnvironment(t *testing.T) {
	for _, tc := range [][3]string{{"", "127.0.0.1", "1"}, {"skein", "", "1"}, {"skein", "127.0.0.1", ""}} {
		t.Setenv("KUBERNETES_SERVICE_HOST", tc[1])
		t.Setenv("KUBERNETES_SERVICE_PORT", tc[2])
		if pod := OwnPod(tc[0]); pod != nil {
			t.Errorf("%q: got %+v", tc, pod)
		}
	}
}
