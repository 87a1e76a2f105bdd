package oidc

import (
	"context"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/core"
)

var (
	errNoIssuer        = rejected("no-issuer", "", "cannot be verified, because this broker has no oidc-issuer")
	errReservedSubject = rejected("subject", "", "has a subject that starts with system:, which is reserved for Kubernetes")
	errNoAccount       = rejected("subject", "", "is from Kubernetes, but not for a service account")
)

// Issuers verifies the JWTs of the configured issuer, and of the Kubernetes cluster that runs the broker.
//
//  1. A token's iss selects the issuer. Each has its own keys and fetches, so one that hangs does not
//     delay the other's logins.
//  2. Both yield principals of the form OIDC:SUBJECT. So that neither can speak for the other, Kubernetes
//     may name only service accounts, and no groups. The other may name no subject that starts with system:.
//  3. Nobody has chosen to trust Kubernetes, and it gives a token for any audience to any pod. Its tokens
//     therefore have NeedsACL.
//
// If the configured issuer is itself a Kubernetes cluster, it owns those subjects and is the only one.
type Issuers struct {
	configured *Issuer // or nil
	kubernetes *Issuer // or nil
}

// Trust returns the issuers of a broker, and contacts none. cfg.URL is empty if none is configured, and pod
// is nil outside Kubernetes.
func Trust(cfg Config, pod *Pod) (_ *Issuers, err error) {
	is := &Issuers{}
	if cfg.URL != "" {
		is.configured, err = New(cfg)
		if err != nil {
			return nil, err
		}
	}
	if pod == nil || cfg.TokenFile != "" { // only Kubernetes needs a token for its keys
		return is, nil
	}

	own, err := pod.issuer(cfg.Logger)
	if err == nil && own.URL != cfg.URL {
		is.kubernetes, err = New(own)
	}
	if err != nil {
		cfg.Logger.Warn().Err(err).Msg("cannot use this pod's service account; pods cannot log in with theirs")
	}
	return is, nil
}

// Run refreshes the keys until ctx ends.
func (is *Issuers) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for _, i := range []*Issuer{is.configured, is.kubernetes} {
		if i != nil {
			wg.Go(func() { i.Run(ctx) })
		}
	}
	wg.Wait()
}

// Verify is like Issuer.Verify.
func (is *Issuers) Verify(ctx context.Context, token string) (core.VerifiedJWT, error) {
	switch {
	case is.kubernetes == nil && is.configured == nil:
		return core.VerifiedJWT{}, errNoIssuer
	case is.kubernetes == nil:
		return is.configured.Verify(ctx, token)
	case is.configured == nil, claimedIssuer(token) == is.kubernetes.cfg.URL:
		return is.verifyPod(ctx, token)
	}
	verified, err := is.configured.Verify(ctx, token)
	if err == nil && strings.HasPrefix(verified.Subject, "system:") {
		return core.VerifiedJWT{}, errReservedSubject
	}
	return verified, err
}

func (is *Issuers) verifyPod(ctx context.Context, token string) (core.VerifiedJWT, error) {
	verified, err := is.kubernetes.Verify(ctx, token)
	if err != nil {
		return core.VerifiedJWT{}, err
	}
	if !strings.HasPrefix(verified.Subject, "system:serviceaccount:") {
		return core.VerifiedJWT{}, errNoAccount
	}
	verified.NeedsACL = true
	return verified, nil
}
