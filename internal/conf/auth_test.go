package conf

import (
	"strings"
	"testing"
)

func TestIncompleteAuthSettings(t *testing.T) {
	for want, env := range map[string]map[string]string{
		"needs admin-password-file": {"SKEIN_AUTH": "required"},
		"needs oidc-audience":       {"SKEIN_OIDC_ISSUER": "https://id.example"},
		"need oidc-issuer":          {"SKEIN_OIDC_AUDIENCE": "skein"},
		"https URL":                 {"SKEIN_OIDC_ISSUER": "http://id.example", "SKEIN_OIDC_AUDIENCE": "skein"},
		"without credentials":       {"SKEIN_OIDC_ISSUER": "https://a:hunter2@id.example", "SKEIN_OIDC_AUDIENCE": "skein"},
	} {
		_, err := Load(nil, func(name string) (string, bool) { return env[name], true })
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
