package auth

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	tokenPrefix  = "skein_"    // an API token is skein_ID_RANDOM
	jwtCacheTime = time.Minute // bounds how long a withdrawn signing key stays in effect
)

var errBadToken = fmt.Errorf("%w: the token is unknown, expired or revoked", topology.ErrUnauthenticated)

type authenticator struct {
	store     *store
	superuser superuser
	logins    *logins
	issuer    Issuer
	jwts      cache[digest, verifiedJWT]
}

type verifiedJWT struct {
	principal string
	until     time.Time
}

// Authenticate implements core.Authenticator. Only passwords are rate limited, because the other
// credentials cannot be guessed. With authentication off, every caller is anonymous.
func (a *authenticator) Authenticate(ctx context.Context, cr core.Credentials) (string, error) {
	hasPassword := cr.User != "" || cr.Password != ""
	switch {
	case !a.store.cfg.Enabled, !hasPassword && cr.Token == "" && cr.Certificate == nil:
		return "", nil
	case cr.User == superuserName:
		return a.password(ctx, a.superuser.user.Load(), cr)
	}
	s, err := a.store.current()
	switch {
	case err != nil:
		return "", err
	case hasPassword:
		u, ok := s.Users[cr.User]
		if !ok {
			u = unknownUser
		}
		return a.password(ctx, &u, cr)
	case strings.HasPrefix(cr.Token, tokenPrefix):
		return tokenPrincipal(s, cr.Token)
	case cr.Token != "":
		return a.jwt(ctx, cr.Token)
	}
	return certificatePrincipal(cr.Certificate)
}

func (a *authenticator) password(ctx context.Context, u *user, cr core.Credentials) (string, error) {
	if err := a.logins.check(ctx, u, cr); err != nil {
		return "", err
	}
	return userPrefix + cr.User, nil
}

func tokenID(secret string) string {
	id, _, _ := strings.Cut(secret[len(tokenPrefix):], "_")
	return id
}

func tokenPrincipal(s *snapshot, secret string) (string, error) {
	t, hash := s.Tokens[tokenID(secret)], sha256.Sum256([]byte(secret))
	if !hmac.Equal(t.Hash, hash[:]) || t.expired() {
		return "", errBadToken
	}
	return userPrefix + t.User, nil
}

func (a *authenticator) jwt(ctx context.Context, jwt string) (string, error) {
	if a.issuer == nil || len(jwt) > maxJWTBytes || strings.Count(jwt, ".") != 2 {
		return "", errBadToken
	}
	key, now := sha256.Sum256([]byte(jwt)), time.Now()
	if v, ok := a.jwts.get(key); ok && now.Before(v.until) {
		return v.principal, nil
	}
	subject, expires, err := a.issuer.Verify(ctx, jwt)
	if err != nil {
		return "", err
	}
	principal, err := externalPrincipal(oidcPrefix, "JWT subject", subject)
	if err == nil {
		a.jwts.put(key, verifiedJWT{principal, now.Add(min(jwtCacheTime, expires.Sub(now)))})
	}
	return principal, err
}

// certificatePrincipal checks the expiry again, because a connection can outlive its certificate.
func certificatePrincipal(c *x509.Certificate) (string, error) {
	name := c.Subject.CommonName
	switch {
	case time.Now().After(c.NotAfter):
		return "", fmt.Errorf("%w: the client certificate has expired", topology.ErrUnauthenticated)
	case name == "" && len(c.URIs) > 0:
		name = c.URIs[0].String()
	case name == "" && len(c.DNSNames) > 0:
		name = c.DNSNames[0]
	}
	return externalPrincipal(certPrefix, "client certificate name", name)
}

func externalPrincipal(prefix, field, name string) (string, error) {
	if err := checkText(field, name, 1, maxNameBytes); err != nil {
		return "", fmt.Errorf("%w: %v", topology.ErrUnauthenticated, err)
	}
	return prefix + name, nil
}
