package oidc

import (
	"context"
	"fmt"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

var (
	errNoIssuer        = rejected("no-issuer", "", "cannot be verified, because this broker has no oidc-issuer")
	errReservedSubject = rejected("subject", "", "has a subject that starts with system:, which is reserved for Kubernetes")
	errNoAccount       = rejected("subject", "", "is from Kubernetes, but not for a service account")
	errOnlyIssuer      = rejected("issuer", "", "is from the brokers' Kubernetes cluster, but oidc-issuer is the only issuer, "+
		"because its discovery document has no login endpoint")
	errKindUnknown = fmt.Errorf("%w: pods cannot log in until this broker has reached oidc-issuer once", topology.ErrUnavailable)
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
// If the configured issuer could be a Kubernetes cluster, it owns those subjects and is the only one. Stored
// ACLs for service accounts may be meant for its pods, so local pods wait until its kind is known.
type Issuers struct {
	configured *Issuer // or nil
	kubernetes *Issuer // or nil
	// provider is nil if the configured issuer's kind does not matter. It is also set if the pod's own
	// token is unusable, because the other brokers still accept pods.
	provider *providerMemory
}

// Trust returns the issuers of a broker, and contacts none. cfg.URL is empty if none is configured, and pod
// is nil outside Kubernetes.
func Trust(cfg Config, pod *Pod) (_ *Issuers, err error) {
	is := &Issuers{}
	if pod != nil && cfg.TokenFile == "" { // only Kubernetes needs a token for its keys
		own, err := pod.issuer(cfg.Logger)
		isConfigured := err == nil && own.URL == cfg.URL
		if err == nil && !isConfigured {
			is.kubernetes, err = New(own)
		}
		if err != nil {
			cfg.Logger.Warn().Err(err).Msg("cannot use this pod's service account; pods cannot log in with theirs")
		}
		if cfg.URL != "" && !isConfigured {
			is.provider = loadProviderMemory(cfg)
			cfg.onDiscovery = is.provider.observe
		}
	}
	if cfg.URL != "" {
		is.configured, err = New(cfg)
		if err != nil {
			return nil, err
		}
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
		return is.verifyConfigured(ctx, token)
	case is.configured == nil, claimedIssuer(token) == is.kubernetes.cfg.URL:
		return is.verifyPod(ctx, token)
	}
	return is.verifyConfigured(ctx, token)
}

func (is *Issuers) verifyConfigured(ctx context.Context, token string) (core.VerifiedJWT, error) {
	verified, err := is.configured.Verify(ctx, token)
	ownsAllSubjects := is.provider == nil || is.provider.current() == kindKeySet
	if err == nil && !ownsAllSubjects && strings.HasPrefix(verified.Subject, "system:") {
		return core.VerifiedJWT{}, errReservedSubject
	}
	return verified, err
}

// checkPodsTrusted fails unless the configured issuer, if any, is known to be no Kubernetes cluster.
func (is *Issuers) checkPodsTrusted(ctx context.Context) error {
	if is.provider == nil {
		return nil
	}
	if is.provider.current() == kindUnknown {
		is.configured.refresh(context.WithoutCancel(ctx))
	}
	switch is.provider.current() {
	case kindProvider:
		return nil
	case kindKeySet:
		return errOnlyIssuer
	}
	return errKindUnknown
}

func (is *Issuers) verifyPod(ctx context.Context, token string) (core.VerifiedJWT, error) {
	if err := is.checkPodsTrusted(ctx); err != nil {
		return core.VerifiedJWT{}, err
	}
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
