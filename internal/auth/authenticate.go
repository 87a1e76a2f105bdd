package auth

import (
	"bytes"
	"context"
	"crypto"
	"crypto/hmac"
	"crypto/x509"
	"fmt"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const tokenPrefix = "skein_" // an API token is skein_ID_RANDOM

var errBadToken = &core.RejectedToken{
	Rejection: fmt.Errorf("%w: the token is unknown, expired or revoked", topology.ErrUnauthenticated),
	Reason:    "unknown",
}

var errFeedOnly = &core.RejectedToken{
	Rejection: fmt.Errorf("%w: a feed token is valid only for the stream of its topic", topology.ErrUnauthenticated),
	Reason:    "feed",
}

type authenticator struct {
	store     *store
	superuser superuser
	logins    *logins
	issuer    Issuer
	jwts      cache[jwtKey, jwtLogin]

	feedKeys cache[digest, []byte]
	feeds    cache[digest, verifiedFeed] // by the hash of the token

	localSessions cache[string, apiToken] // by ID

	uses          tokenUses
	expiredLogins *prometheus.CounterVec
}

// Authenticate implements core.Authenticator. Only passwords are rate limited, because the other
// credentials cannot be guessed. With authentication off, every caller is anonymous.
func (a *authenticator) Authenticate(ctx context.Context, cr core.Credentials) (string, error) {
	hasPassword := cr.User != "" || cr.Password != ""
	switch {
	case !a.store.cfg.Enabled, !hasPassword && cr.Token == "" && cr.Signature == nil && cr.Certificate == nil:
		return "", nil
	case hasPassword:
		return a.password(ctx, cr)
	case strings.HasPrefix(cr.Token, core.FeedTokenPrefix):
		return "", errFeedOnly
	case strings.HasPrefix(cr.Token, tokenPrefix+localSessionPrefix):
		t, _ := a.localSessions.get(tokenID(cr.Token))
		return a.tokenPrincipal(t, cr.Token)
	}
	s, err := a.store.current()
	switch {
	case err != nil:
		return "", err
	case cr.Signature != nil:
		return a.signaturePrincipal(s, cr.Signature)
	case strings.HasPrefix(cr.Token, tokenPrefix):
		return a.tokenPrincipal(s.Tokens[tokenID(cr.Token)], cr.Token)
	case cr.Token != "":
		return a.jwtPrincipal(ctx, s, cr.Token)
	}
	return certificatePrincipal(cr.Certificate)
}

// Expiry implements core.Authenticator.
func (a *authenticator) Expiry(cr core.Credentials) time.Time {
	if !strings.HasPrefix(cr.Token, tokenPrefix) {
		v, _ := a.jwts.get(keyOf(cr.Token))
		return v.expires
	}
	t, local := a.localSessions.get(tokenID(cr.Token))
	if s := a.store.copy.Load(); !local && s != nil {
		t = s.Tokens[tokenID(cr.Token)]
	}
	return t.Expires
}

func (a *authenticator) password(ctx context.Context, cr core.Credentials) (string, error) {
	u, err := a.lookUp(cr.User)
	if err != nil {
		return "", err
	}
	// A proof for an earlier password is no guess. Open connections present one after each change.
	if cr.SCRAM != nil && !bytes.Equal(cr.SCRAM.Salt, u.verifier(cr.SCRAM.Hash).Salt) {
		return "", errWrongPassword
	}
	if err := a.logins.check(ctx, &u, cr); err != nil {
		return "", err
	}
	return userPrefix + cr.User, nil
}

// lookUp returns a decoy for an unknown name, and for a credential that the user lacks.
func (a *authenticator) lookUp(name string) (user, error) {
	if name == superuserName {
		return a.superuser.login.Load().user, nil
	}
	s, err := a.store.current()
	if err != nil {
		return user{}, err
	}
	u := s.Users[name]
	if u.SHA256.StoredKey == nil {
		u.SHA256 = decoy(s.DecoySeed, name, crypto.SHA256)
	}
	if u.SHA512.StoredKey == nil {
		u.SHA512 = decoy(s.DecoySeed, name, crypto.SHA512)
	}
	return u, nil
}

// recheck verifies a password or API token that was accepted earlier against d. It bypasses the
// login limits, so that it never waits. cr may be nil.
func (a *authenticator) recheck(d *document, cr *core.Credentials) error {
	switch {
	case cr == nil, strings.HasPrefix(cr.Token, tokenPrefix+localSessionPrefix):
	case cr.User != "":
		u, exists := d.Users[cr.User]
		if cr.User == superuserName {
			u, exists = a.superuser.login.Load().user, true
		}
		if !exists || !u.accepts(cr) {
			return errWrongPassword
		}
	case d.Unreviewed: // the token's revocation may be among the lost changes
		return ErrReviewRequired
	case strings.HasPrefix(cr.Token, tokenPrefix):
		_, err := a.tokenPrincipal(d.Tokens[tokenID(cr.Token)], cr.Token)
		return err
	}
	return nil
}

func tokenID(secret string) string {
	id, _, _ := strings.Cut(secret[len(tokenPrefix):], "_")
	return id
}

// tokenPrincipal checks secret against the stored token t, which is zero for an unknown ID.
func (a *authenticator) tokenPrincipal(t apiToken, secret string) (string, error) {
	if t.isSQSKey() || !t.hasHashOf(secret) {
		return "", errBadToken
	}
	if t.PasswordMAC != nil && !hmac.Equal(t.PasswordMAC, passwordMAC(a.superuser.login.Load().sessionKey, secret)) {
		return "", errBadToken
	}
	if err := a.checkExpiry(t, errBadToken); err != nil {
		return "", err
	}
	a.uses.record(t.TokenInfo)
	return userPrefix + t.User, nil
}

// checkExpiry returns an error that names t, so the client must have shown that it holds t.
func (a *authenticator) checkExpiry(t apiToken, rejection error) error {
	if !t.expired() {
		return nil
	}
	if t.IsManaged() {
		a.expiredLogins.WithLabelValues(lifeLabel(t.TokenInfo)).Inc()
	}
	return &core.ExpiredToken{TokenInfo: t.TokenInfo, Rejection: rejection}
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
