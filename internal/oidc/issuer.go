// Package oidc verifies JWTs from one OpenID Connect issuer, such as a Kubernetes API server.
package oidc

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
	"golang.org/x/sync/semaphore"
)

const (
	refreshInterval  = 5 * time.Minute
	minFetchInterval = 5 * time.Second
	fetchTimeout     = 5 * time.Second
)

var errNoKeys = fmt.Errorf("%w: this broker has not fetched the OIDC issuer's keys yet", topology.ErrUnavailable)

// Config describes an issuer. Its files are read again for every fetch.
type Config struct {
	URL, Audience string
	CAFile        string // replaces the system roots if set
	TokenFile     string // bearer token for discovery and keys, if set
	Logger        zerolog.Logger
}

// Issuer caches an issuer's keys. It does not use go-oidc's remote key set, which contacts the
// issuer for every forged token and does not notice a withdrawn key.
type Issuer struct {
	cfg      Config
	verifier atomic.Pointer[gooidc.IDTokenVerifier] // nil before the first successful fetch

	fetching  *semaphore.Weighted
	lastFetch time.Time // under fetching
}

// New checks that the files are usable. It does not contact the issuer.
func New(cfg Config) (*Issuer, error) {
	if _, err := newClient(cfg); err != nil {
		return nil, err
	}
	return &Issuer{cfg: cfg, fetching: semaphore.NewWeighted(1)}, nil
}

// Run refreshes the keys until ctx ends. The last keys stay in use while the issuer is down.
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
	keys, err := fetchKeys(ctx, i.cfg)
	i.lastFetch = time.Now()
	if err != nil {
		i.cfg.Logger.Warn().Err(err).Msg("failed to fetch the OIDC issuer's keys")
		return
	}
	i.verifier.Store(gooidc.NewVerifier(i.cfg.URL, keys, &gooidc.Config{
		ClientID: i.cfg.Audience,
		SupportedSigningAlgs: []string{
			gooidc.RS256, gooidc.RS384, gooidc.RS512, gooidc.PS256, gooidc.PS384, gooidc.PS512,
			gooidc.ES256, gooidc.ES384, gooidc.ES512, gooidc.EdDSA,
		},
	}))
}

// Verify checks the signature, issuer, audience and validity period. Errors match
// topology.ErrUnauthenticated or ErrUnavailable, and contain nothing from the token.
func (i *Issuer) Verify(ctx context.Context, jwt string) (subject string, expires time.Time, _ error) {
	t, err := i.verify(ctx, jwt)
	if err != nil {
		// The keys may have been rotated. A client that disconnects must not waste the fetch.
		i.refresh(context.WithoutCancel(ctx))
		if t, err = i.verify(ctx, jwt); err != nil {
			return "", time.Time{}, err
		}
	}
	return t.Subject, t.Expiry, nil
}

func (i *Issuer) verify(ctx context.Context, jwt string) (*gooidc.IDToken, error) {
	v := i.verifier.Load()
	if v == nil {
		return nil, errNoKeys
	}
	t, err := v.Verify(ctx, jwt)
	reason := "is malformed, not yet valid, or not signed by the configured issuer"
	switch {
	case err == nil:
		return t, nil
	case errors.As(err, new(*gooidc.TokenExpiredError)):
		reason = "has expired"
	case strings.Contains(err.Error(), "expected audience"):
		reason = fmt.Sprintf("is not for the audience %q", i.cfg.Audience)
	}
	return nil, fmt.Errorf("%w: the JWT %s", topology.ErrUnauthenticated, reason)
}
