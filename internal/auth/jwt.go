package auth

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const jwtCacheTime = 30 * time.Second // adds to how long a withdrawn signing key stays in effect

var errLongJWT = &core.RejectedToken{
	Rejection: fmt.Errorf("%w: the JWT exceeds %d bytes; have the issuer list fewer groups", topology.ErrUnauthenticated, maxJWTBytes),
	Reason:    "too-long",
}

// jwtLogin is the cached result of verifying a JWT.
type jwtLogin struct {
	principal string
	groups    core.UserGroups
	needsACL  bool
	until     time.Time // of the cache entry
	expires   time.Time
}

// jwtKey identifies a JWT in the cache. Only its holder knows the signature, so only that needs a
// cryptographic hash. A token with many groups is long, and SHA-256 of all of it would slow each request.
type jwtKey struct {
	signature digest
	whole     uint64 // so that an altered copy is verified, and fails
}

var jwtSeed = maphash.MakeSeed()

func keyOf(jwt string) jwtKey {
	signature := jwt[strings.LastIndexByte(jwt, '.')+1:]
	return jwtKey{sha256.Sum256([]byte(signature)), maphash.String(jwtSeed, jwt)}
}

// jwtPrincipal looks up an ACL only after the signature is verified, so that a stranger learns nothing of them.
func (a *authenticator) jwtPrincipal(ctx context.Context, s *snapshot, jwt string) (string, error) {
	if len(jwt) > maxJWTBytes {
		return "", errLongJWT
	}
	key := keyOf(jwt)
	login, ok := a.jwts.get(key)
	if !ok || !time.Now().Before(login.until) {
		var err error
		login, err = a.verifyJWT(ctx, jwt)
		if err != nil {
			return "", err
		}
		a.jwts.put(key, login)
	}
	if login.needsACL && !s.allowed[login.principal] {
		rejection := fmt.Errorf("%w: a service account needs an ACL that allows it something, and %s has none", topology.ErrUnauthenticated, login.principal)
		return "", &core.RejectedToken{Rejection: rejection, Reason: "no-acl", Claim: strings.TrimPrefix(login.principal, core.OIDCPrefix)}
	}
	return login.principal, nil
}

func (a *authenticator) verifyJWT(ctx context.Context, jwt string) (jwtLogin, error) {
	if strings.Count(jwt, ".") != 2 || a.issuer == nil {
		return jwtLogin{}, &core.RejectedToken{Rejection: errBadToken, Reason: "malformed"}
	}
	now := time.Now()
	verified, err := a.issuer.Verify(ctx, jwt)
	if err != nil {
		return jwtLogin{}, err
	}
	principal, err := externalPrincipal(core.OIDCPrefix, "JWT subject", verified.Subject)
	if err != nil {
		return jwtLogin{}, &core.RejectedToken{Rejection: err, Reason: "subject"}
	}
	// No ACL can name such a group, and a line break would split it into two.
	groups := slices.DeleteFunc(verified.Groups, func(name string) bool { return checkText("group", name, 1, maxNameBytes) != nil })
	return jwtLogin{
		principal: principal, groups: core.NewUserGroups(groups...), needsACL: verified.NeedsACL,
		until: earlier(now.Add(jwtCacheTime), verified.Expires), expires: verified.Expires,
	}, nil
}

// Groups implements core.Authenticator.
func (a *authenticator) Groups(cr core.Credentials) core.UserGroups {
	login, _ := a.jwts.get(keyOf(cr.Token))
	return login.groups
}

// needsACL reports whether a login that has just succeeded depends on an ACL for its principal. If the
// cache has already dropped it, every service account does.
func (a *authenticator) needsACL(principal, jwt string) bool {
	login, ok := a.jwts.get(keyOf(jwt))
	if !ok {
		return strings.HasPrefix(principal, core.OIDCPrefix+"system:serviceaccount:")
	}
	return login.needsACL
}
