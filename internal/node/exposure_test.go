package node

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/conf"
)

func TestExposureWarnings(t *testing.T) {
	auth, hosts := conf.Auth{Mode: conf.AuthRequired}, []string{"a", "b", "c"}
	required, optional := conf.TLS{CertFile: "crt"}, conf.TLS{CertFile: "crt", Optional: true}
	for name, tc := range map[string]struct {
		cfg  conf.Settings
		want string
	}{
		"loopback":          {conf.Settings{Auth: auth, Bind: "127.0.0.2"}, ""},
		"auth off":          {conf.Settings{Auth: conf.Auth{Mode: conf.AuthOff}, Hosts: hosts}, ""},
		"unused password":   {conf.Settings{Auth: conf.Auth{Mode: conf.AuthOff, AdminPasswordFile: "a"}}, "no effect"},
		"unused issuer":     {conf.Settings{Auth: conf.Auth{Mode: conf.AuthOff, OIDCIssuer: "https://a"}}, "no effect"},
		"optional TLS":      {conf.Settings{Auth: auth, TLS: optional}, "exposes passwords"},
		"no peer TLS":       {conf.Settings{Auth: auth, TLS: required, StatefulSet: "skein"}, "peer ports"},
		"optional peer TLS": {conf.Settings{Auth: auth, TLS: required, PeerTLS: optional, Hosts: hosts}, "peer ports"},
		"secured broker":    {conf.Settings{Auth: auth, TLS: required}, ""},
		"secured cluster":   {conf.Settings{Auth: auth, TLS: required, PeerTLS: required, Hosts: hosts}, ""},
	} {
		got := strings.Join(exposureWarnings(tc.cfg), "\n")
		if !strings.Contains(got, tc.want) || tc.want == "" && got != "" {
			t.Errorf("%s: warnings %q, want %q", name, got, tc.want)
		}
	}
}
