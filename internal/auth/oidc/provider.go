package oidc

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/rs/zerolog"
)

// issuerKind says whether the configured issuer could be a Kubernetes cluster.
type issuerKind int32

const (
	kindUnknown  issuerKind = iota // its discovery document has not been read
	kindKeySet                     // it only publishes keys, as Kubernetes does
	kindProvider                   // it has an endpoint for logins, which Kubernetes never has
)

// providerMemory holds the kind of the configured issuer.
//
// A provider stays one. Otherwise it could take over the pods' subjects by changing its discovery
// document. A file keeps its URL, so that pods can log in after a restart during its outage. A missing or
// torn file only means that the kind is unknown.
type providerMemory struct {
	url    string
	path   string
	logger zerolog.Logger
	kind   atomic.Int32
}

func loadProviderMemory(cfg Config) *providerMemory {
	m := &providerMemory{url: cfg.URL, path: cfg.ProviderFile, logger: cfg.Logger}
	stored, _ := os.ReadFile(m.path)
	if string(stored) == m.url+"\n" {
		m.kind.Store(int32(kindProvider))
	}
	return m
}

func (m *providerMemory) current() issuerKind { return issuerKind(m.kind.Load()) }

// observe takes the kind that a discovery document shows. Calls must not overlap.
func (m *providerMemory) observe(kind issuerKind) {
	before := m.current()
	if before == kindProvider || before == kind {
		return
	}
	m.kind.Store(int32(kind))
	if kind == kindKeySet {
		m.logger.Info().Str("issuer", m.url).Msg("oidc-issuer has no login endpoint and may be Kubernetes, so it is the only issuer")
		return
	}
	if err := m.save(); err != nil {
		m.logger.Warn().Err(err).Msg("cannot store the kind of oidc-issuer; after a restart, pods can log in only once it responds")
	}
}

func (m *providerMemory) save() error {
	f, err := os.Create(m.path)
	if err != nil {
		return err
	}
	_, err = f.WriteString(m.url + "\n")
	return errors.Join(err, f.Sync(), f.Close())
}
