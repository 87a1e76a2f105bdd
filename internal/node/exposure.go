package node

import (
	"context"
	"fmt"
	"net"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/discovery"
)

// checkExposure refuses a start that would leave the broker more open than its operator stated. It
// writes nothing, so the operator can still go back to the previous release.
func checkExposure(ctx context.Context, settings conf.Settings) error {
	hosts := settings.Hosts
	if settings.BrokersFile != "" {
		// Run waits for a file that cannot be used yet, and checks its hosts then.
		if list, err := (&discovery.File{Path: settings.BrokersFile}).Ask(ctx); err == nil {
			hosts = list.Hosts
		}
	}
	if err := settings.CheckExposure(hosts); err != nil {
		return err
	}
	if !settings.Auth.LocalOnly() {
		return nil
	}
	secured, err := data.HasSegments(storeDir(settings.DataDir), topology.AccountsTopic.Log(0))
	if err != nil {
		return fmt.Errorf("look for users in the data directory: %w", err)
	}
	if secured {
		return conf.NeedsAuth("the data in " + settings.DataDir + " has users or ACLs")
	}
	return nil
}

// exposureWarnings describes what the authentication settings leave unprotected. These are not errors,
// because a proxy, service mesh or firewall may provide the protection.
func exposureWarnings(cfg conf.Settings) (warnings []string) {
	if !cfg.Auth.Enabled() {
		if cfg.Auth.AdminPasswordFile != "" || cfg.Auth.OIDCIssuer != "" {
			return []string{"auth is off; admin-password-file and oidc-issuer have no effect"}
		}
		return nil
	}
	if !net.ParseIP(cfg.Bind).IsLoopback() && !cfg.TLS.Required() {
		warnings = append(warnings, "client ports accept plaintext, which exposes passwords and tokens; "+
			"set tls-cert-file with tls-mode=required")
	}
	if cfg.MayHavePeers() && !cfg.PeerTLS.Required() {
		warnings = append(warnings, "INSECURE: anyone who can connect to the peer ports can bypass authentication and ACLs; "+
			"set peer-tls-cert-file with peer-tls-mode=required")
	}
	return warnings
}
