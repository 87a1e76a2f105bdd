package node

import (
	"context"
	"fmt"
	"net"
	"sync"

	"github.com/skeinmq/skein/internal/certs"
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

func (n *node) loadTLS() (err error) {
	if n.tls.client, err = n.loadEndpoint(n.cfg.TLS); err != nil {
		return fmt.Errorf("load TLS files: %w", err)
	}
	if n.tls.peer, err = n.loadEndpoint(n.cfg.PeerTLS); err != nil {
		return fmt.Errorf("load peer TLS files: %w", err)
	}
	for _, warning := range exposureWarnings(n.cfg) {
		n.log.Warn().Msg(warning)
	}
	return nil
}

func (n *node) loadEndpoint(t conf.TLS) (certs.Endpoint, error) {
	if t.CertFile == "" {
		return certs.Endpoint{}, nil
	}
	source, err := certs.NewSource(certs.Config{
		CertFile: t.CertFile, KeyFile: t.KeyFile, CAFile: t.CAFile, PeerName: t.PeerName,
		Logger: n.component("tls"), Registerer: n.registry,
	})
	return certs.Endpoint{Source: source, Optional: t.Optional}, err
}

// reloadTLS keeps the certificates current until ctx ends.
func (n *node) reloadTLS(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for _, e := range []certs.Endpoint{n.tls.client, n.tls.peer} {
		if e.Enabled() {
			running.Go(func() { e.Source.Run(ctx) })
		}
	}
	<-ctx.Done()
	return nil
}

func mayHavePeers(cfg conf.Settings) bool { return cfg.ListChanges() || len(cfg.Hosts) > 1 }

// exposureWarnings describes how cfg leaves the broker unprotected. These are not errors, because a
// service mesh or firewall may provide the protection.
func exposureWarnings(cfg conf.Settings) (warnings []string) {
	exposed := !net.ParseIP(cfg.Bind).IsLoopback()
	if exposed && cfg.Auth.Mode != conf.AuthRequired {
		warnings = append(warnings, "listening beyond loopback without required authentication: "+
			"anyone who can connect can read and delete every topic; see docs/security.md")
	}
	if exposed && cfg.Auth.Enabled() && !cfg.TLS.Required() {
		warnings = append(warnings, "client ports accept plaintext, which exposes passwords and tokens; "+
			"set tls-cert-file with tls-mode=required")
	}
	if mayHavePeers(cfg) && cfg.Auth.Enabled() && !cfg.PeerTLS.Required() {
		warnings = append(warnings, "INSECURE: anyone who can connect to the peer ports can bypass authentication and ACLs; "+
			"set peer-tls-cert-file with peer-tls-mode=required")
	}
	return warnings
}
