package conf

import (
	"errors"
	"net/url"
	"time"
)

// Values of the auth setting.
const (
	AuthOff      = "off"
	AuthOptional = "optional"
	AuthRequired = "required"
)

// Auth holds the authentication settings. It names files and contains no secrets.
type Auth struct {
	Mode              string // empty if it is not set
	AdminPasswordFile string
	MaxStaleness      time.Duration

	OIDCIssuer, OIDCAudience  string
	OIDCCAFile, OIDCTokenFile string
	OIDCGroupsClaim           string
}

// Enabled reports whether the broker checks credentials and ACLs.
func (a Auth) Enabled() bool { return a.Mode == AuthOptional || a.Mode == AuthRequired }

// LocalOnly reports whether auth is not set. Such a broker needs no login, and serves only this machine.
func (a Auth) LocalOnly() bool { return a.Mode == "" }

var authSettings = section("Authentication", everyone,
	choice("auth", "", []string{AuthOff, AuthOptional, AuthRequired},
		"`required` denies whatever no ACL allows. `optional` is for migration: clients without credentials "+
			"keep full access, except to users, tokens, ACLs and quotas. `off` admits anyone who can connect. "+
			"Until it is set, the broker serves only this machine ([Security](../deploy/security.md#choose-who-may-connect)).",
		func(s *Settings, word string) { s.Auth.Mode = word }),
	text("admin-password-file", "", "a path",
		"File with the password of the superuser `admin`. Needed if `auth` is `required` or `optional`. Changes apply without a restart.",
		func(s *Settings) *string { return &s.Auth.AdminPasswordFile }),
	duration("auth-max-staleness", "30s", 2*time.Second, day,
		"How long a broker uses its copy of the users and ACLs without confirmation from a quorum. "+
			"It then responds with 503, except to `admin`.",
		func(s *Settings) *time.Duration { return &s.Auth.MaxStaleness }),
	text("oidc-issuer", "", "an https URL", "Accept JWTs from this OpenID Connect issuer. It must equal their `iss` claim.",
		func(s *Settings) *string { return &s.Auth.OIDCIssuer }),
	text("oidc-audience", "", "any text", "Value that the `aud` claim of a JWT must contain. Required with `oidc-issuer`.",
		func(s *Settings) *string { return &s.Auth.OIDCAudience }),
	text("oidc-groups-claim", "groups", "any text", "Claim in which the issuer lists the groups that ACLs can name.",
		func(s *Settings) *string { return &s.Auth.OIDCGroupsClaim }),
	text("oidc-ca-file", "", "a path", "PEM file with the CAs that verify the issuer's certificate, instead of the system's.",
		func(s *Settings) *string { return &s.Auth.OIDCCAFile }),
	text("oidc-token-file", "", "a path", "File with a bearer token for fetching the keys of an issuer that is a Kubernetes cluster. "+
		"That issuer is then the only one.",
		func(s *Settings) *string { return &s.Auth.OIDCTokenFile }),
)

// checkAuth does not quote values in its errors, because a misplaced one may be a secret.
func (s *Settings) checkAuth(map[string]value, system) error {
	a := s.Auth
	switch {
	case a.Enabled() && a.AdminPasswordFile == "":
		return errors.New("auth needs admin-password-file (SKEIN_ADMIN_PASSWORD_FILE)")
	case a.OIDCIssuer == "" && a.OIDCAudience+a.OIDCCAFile+a.OIDCTokenFile != "":
		return errors.New("oidc-audience, oidc-ca-file and oidc-token-file need oidc-issuer")
	case a.OIDCIssuer == "":
		return nil
	case a.OIDCAudience == "":
		return errors.New("oidc-issuer needs oidc-audience, so that tokens for other services are rejected")
	}
	u, err := url.Parse(a.OIDCIssuer)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil || u.RawQuery != "" || u.Fragment != "" {
		return errors.New("invalid oidc-issuer: must be an https URL without credentials, query or fragment")
	}
	return nil
}
