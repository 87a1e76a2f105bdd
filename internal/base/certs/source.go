// Package certs provides TLS for client and peer connections, with certificates that reload while
// the broker runs.
package certs

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
)

// reloadInterval is how often the files are read. Comparing contents, unlike watching for events,
// works however a file is replaced, including the symlink swap of a Kubernetes volume.
const reloadInterval = time.Second

// Config names the PEM files of a Source.
type Config struct {
	CertFile, KeyFile string
	CAFile            string // verifies the other side; optional unless PeerName is set

	// PeerName selects mutual TLS between brokers. Both certificates must list exactly this DNS name,
	// which distinguishes a broker from a client of the same CA.
	PeerName string

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: no metrics
}

// Source holds the most recent valid contents of a set of certificate files.
type Source struct {
	cfg     Config
	log     zerolog.Logger
	metrics *metrics
	current atomic.Pointer[snapshot]
}

// snapshot is an immutable version of the files. Each has its own session ticket keys, so a session
// cannot be resumed after its CA was removed.
type snapshot struct {
	digest     [sha256.Size]byte
	chain, cas []*x509.Certificate
	config     *tls.Config
	configH2   *tls.Config // also offers HTTP/2

	peerSessions tls.ClientSessionCache // by host
}

// NewSource loads and validates the files.
func NewSource(cfg Config) (*Source, error) {
	scope := "client"
	if cfg.PeerName != "" {
		scope = "peer"
	}
	s := &Source{cfg: cfg, log: cfg.Logger.With().Str("scope", scope).Logger(), metrics: newMetrics(cfg.Registerer, scope)}
	if err := s.reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Certificate returns the current leaf certificate.
func (s *Source) Certificate() *x509.Certificate { return s.current.Load().chain[0] }

// Run reloads the files until ctx ends. Invalid files leave the previous version in use.
func (s *Source) Run(ctx context.Context) {
	failing := false
	for wait.Sleep(ctx, reloadInterval) {
		err := s.reload()
		if err == nil {
			s.metrics.reloadFailing.Set(0)
		} else if !failing {
			s.log.Error().Err(err).Msg("failed to reload TLS files; keeping the previous certificates")
			s.metrics.reloadFailing.Set(1)
		}
		failing = err != nil
	}
}

func (s *Source) reload() error {
	previous := s.current.Load()
	next, err := s.cfg.load(previous)
	if err != nil || next == previous {
		return err
	}
	s.current.Store(next)
	s.metrics.setExpiry("cert", next.chain)
	s.metrics.setExpiry("ca", next.cas)
	s.log.Info().Str("file", s.cfg.CertFile).Time("expires", next.chain[0].NotAfter).Msg("loaded TLS certificates")
	if from := next.chain[0].NotBefore; time.Now().Before(from) {
		s.log.Warn().Str("file", s.cfg.CertFile).Time("validFrom", from).Msg("certificate is not valid yet by this machine's clock; clients with the same time will reject it until then")
	}
	return nil
}

// CheckExpiry returns an error if handshakes are certain to fail because a certificate has expired.
//
// An expired CA or intermediate may be a leftover that no verifier needs. Between brokers, it counts
// if the chain fails without it. What clients trust is unknown, so for them only the leaf counts.
func (s *Source) CheckExpiry() error {
	current := s.current.Load()
	now := time.Now()
	hasExpired := func(cert *x509.Certificate) bool { return now.After(cert.NotAfter) }
	if leaf := current.chain[0]; hasExpired(leaf) {
		return fmt.Errorf("%s expired at %s", s.cfg.CertFile, leaf.NotAfter.Format(time.RFC3339))
	}
	issuers := slices.Concat(current.chain[1:], current.cas)
	if s.cfg.PeerName == "" || !slices.ContainsFunc(issuers, hasExpired) {
		return nil
	}
	if err := s.cfg.checkOwnPeerChain(current.chain, current.config.RootCAs, current.config.Time()); err != nil {
		return fmt.Errorf("a CA that issued %s has expired: %w", s.cfg.CertFile, errors.Unwrap(err))
	}
	return nil
}
