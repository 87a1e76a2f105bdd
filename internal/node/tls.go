package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/conf"
)

// tlsEndpoints are the TLS policies of the broker's ports.
type tlsEndpoints struct{ client, peer certs.Endpoint }

// forListener returns the policy of an HTTP listener. The metrics port also accepts plaintext, so
// that probes work without certificates.
func (t tlsEndpoints) forListener(name string) certs.Endpoint {
	if name == "metrics" {
		return certs.Endpoint{Source: t.client.Source, Optional: true, Uncounted: true}
	}
	return t.client
}

func loadTLS(cfg *conf.Settings, log zerolog.Logger, registry prometheus.Registerer) (t tlsEndpoints, err error) {
	load := func(files conf.TLS) (e certs.Endpoint, err error) {
		if files.CertFile != "" {
			e.Optional = files.Optional
			e.Source, err = certs.NewSource(certs.Config{
				CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile, PeerName: files.PeerName, Logger: log, Registerer: registry,
			})
		}
		return e, err
	}
	if t.client, err = load(cfg.TLS); err != nil {
		return t, fmt.Errorf("load TLS files: %w", err)
	}
	if t.peer, err = load(cfg.PeerTLS); err != nil {
		return t, fmt.Errorf("load peer TLS files: %w", err)
	}
	return t, nil
}

// reload keeps the certificates current until ctx ends.
func (t tlsEndpoints) reload(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for _, e := range []certs.Endpoint{t.client, t.peer} {
		if e.Enabled() {
			running.Go(func() { e.Source.Run(ctx) })
		}
	}
	<-ctx.Done()
	return nil
}
