// Package oidc verifies the JWTs of a company's OpenID Connect issuer, and those of Kubernetes.
package oidc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/sync/semaphore"
)

const (
	refreshInterval  = time.Minute
	minFetchInterval = 5 * time.Second
	fetchTimeout     = 5 * time.Second
	maxKeyAge        = 24 * time.Hour   // how long keys are used while every fetch fails
	clockSkew        = 30 * time.Second // allowed for exp and nbf, as in Kafka
)

var (
	errNoKeys     = fmt.Errorf("%w: this broker has no current keys of the OIDC issuer", topology.ErrUnavailable)
	errUnknownKey = fmt.Errorf("%w: the JWT's key is unknown, and this broker cannot fetch the issuer's keys right now", topology.ErrUnavailable)
	errMalformed  = rejected("malformed", "", "is malformed")
	errSignature  = rejected("signature", "", "is not signed by its issuer")
)

var algorithms = []jose.SignatureAlgorithm{
	jose.RS256, jose.RS384, jose.RS512, jose.PS256, jose.PS384, jose.PS512, jose.ES256, jose.ES384, jose.ES512, jose.EdDSA,
}

func rejected(reason, claim, message string) error {
	rejection := fmt.Errorf("%w: the JWT %s", topology.ErrUnauthenticated, message)
	return &core.RejectedToken{Rejection: rejection, Reason: reason, Claim: claim}
}

// Config describes an issuer. Its files are read again for every fetch.
type Config struct {
	URL, Audience string
	GroupsClaim   string // if it is empty, tokens have no groups
	CAFile        string // replaces the system roots if set
	TokenFile     string // bearer token for discovery and keys, if set
	ProviderFile  string // where a pod remembers that the issuer is no Kubernetes cluster
	Logger        zerolog.Logger
	// Dial, if set, replaces TCP.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	// apiServer is the URL of a Kubernetes API server that has the keys. The issuer's own URL is then only
	// a name, which need not be reachable.
	apiServer string
	// onDiscovery, if set, is called for each discovery document, before its keys are used.
	onDiscovery func(issuerKind)
}

// Issuer caches an issuer's keys. Forged tokens cause at most one fetch per minFetchInterval, and a
// withdrawn key is noticed within refreshInterval.
type Issuer struct {
	cfg  Config
	keys atomic.Pointer[keySet] // never nil

	fetching  *semaphore.Weighted
	lastFetch time.Time // under fetching
}

// New checks that the files are usable. It does not contact the issuer.
func New(cfg Config) (*Issuer, error) {
	if _, err := newClient(cfg); err != nil {
		return nil, err
	}
	i := &Issuer{cfg: cfg, fetching: semaphore.NewWeighted(1)}
	i.keys.Store(&keySet{})
	return i, nil
}

// Run refreshes the keys until ctx ends.
func (i *Issuer) Run(ctx context.Context) {
	for ok := true; ok; ok = wait.Sleep(ctx, refreshInterval) {
		i.refresh(ctx)
	}
}

func (i *Issuer) refresh(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	if i.fetching.Acquire(ctx, 1) != nil {
		return
	}
	defer i.fetching.Release(1)
	if time.Since(i.lastFetch) < minFetchInterval {
		return
	}
	entries, err := fetchKeys(ctx, i.cfg)
	i.lastFetch = time.Now()
	var keys *keySet
	if err == nil {
		keys, err = i.keys.Load().next(entries)
	}
	if keys == nil {
		i.cfg.Logger.Warn().Err(err).Str("issuer", i.cfg.URL).Msg("failed to fetch the OIDC issuer's keys; keeping the previous ones")
		return
	}
	if err != nil {
		i.cfg.Logger.Warn().Err(err).Str("issuer", i.cfg.URL).Msg("ignoring invalid keys of the OIDC issuer")
	}
	i.keys.Store(keys)
}

// Verify checks the signature, issuer, audience and validity period. Errors match
// topology.ErrUnauthenticated or ErrUnavailable, and their text contains nothing from the token.
func (i *Issuer) Verify(ctx context.Context, token string) (core.VerifiedJWT, error) {
	jws, err := jose.ParseSignedCompact(token, algorithms)
	if err != nil {
		return core.VerifiedJWT{}, errMalformed
	}
	// The claims come first, so that only a token that could be valid causes a fetch.
	payload := jws.UnsafePayloadWithoutVerification()
	subject, expires, err := i.checkClaims(payload)
	if err == nil {
		err = i.checkSignature(ctx, jws)
	}
	if err != nil {
		return core.VerifiedJWT{}, err
	}
	return core.VerifiedJWT{Subject: subject, Groups: i.groupsIn(payload), Expires: expires}, nil
}

// groupsIn reads a list of strings, or the single string that some issuers write for one group. Other
// values are no error, because fewer groups only mean fewer rights.
func (i *Issuer) groupsIn(payload []byte) (groups []string) {
	var claims map[string]any
	if i.cfg.GroupsClaim == "" || json.Unmarshal(payload, &claims) != nil {
		return nil
	}
	values, isList := claims[i.cfg.GroupsClaim].([]any)
	if !isList {
		values = []any{claims[i.cfg.GroupsClaim]}
	}
	for _, value := range values {
		if name, ok := value.(string); ok {
			groups = append(groups, name)
		}
	}
	return groups
}

func (i *Issuer) checkSignature(ctx context.Context, jws *jose.JSONWebSignature) error {
	before := i.keys.Load()
	if before.usable() && before.verifies(jws) {
		return nil
	}
	// The keys may have been rotated. A client that disconnects must not waste the fetch.
	i.refresh(context.WithoutCancel(ctx))
	switch keys := i.keys.Load(); {
	case !keys.usable():
		return errNoKeys
	case keys != before && keys.verifies(jws):
		return nil
	case keys != before, slices.Contains(keys.seen, jws.Signatures[0].Header.KeyID):
		return errSignature
	}
	return errUnknownKey // it may have been published since the last fetch
}

func (i *Issuer) checkClaims(payload []byte) (subject string, expires time.Time, _ error) {
	var c struct {
		Issuer    string       `json:"iss"`
		Subject   string       `json:"sub"`
		Audience  jwt.Audience `json:"aud"`
		Expiry    json.Number  `json:"exp"` // some issuers quote their dates
		NotBefore json.Number  `json:"nbf"`
	}
	err := json.Unmarshal(payload, &c)
	expires, errExpiry := parseDate(c.Expiry)
	notBefore, errNotBefore := parseDate(cmp.Or(c.NotBefore, "0"))
	if c.Issuer == "accounts.google.com" { // Google documents both spellings
		c.Issuer = "https://accounts.google.com"
	}
	switch now := time.Now(); {
	case errors.Join(err, errExpiry, errNotBefore) != nil:
		err = errMalformed
	case c.Issuer != i.cfg.URL:
		err = rejected("issuer", c.Issuer, "is not from an issuer that this cluster trusts")
	case !c.Audience.Contains(i.cfg.Audience):
		err = rejected("audience", fmt.Sprint(c.Audience), fmt.Sprintf("is not for the audience %q", i.cfg.Audience))
	case now.After(expires.Add(clockSkew)):
		err = rejected("expired", c.Expiry.String(), "has expired")
	case now.Before(notBefore.Add(-clockSkew)):
		err = rejected("not-yet-valid", c.NotBefore.String(), "is not valid yet")
	}
	return c.Subject, expires.Add(clockSkew), err
}

// parseDate clamps a NumericDate to a range that time.Unix represents.
func parseDate(n json.Number) (time.Time, error) {
	seconds, err := n.Float64()
	return time.Unix(int64(min(max(seconds, 0), 1<<40)), 0), err
}
