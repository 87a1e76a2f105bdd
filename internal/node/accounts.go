package node

import (
	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/auth/oidc"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// makeAccounts also runs with authentication off: during a migration, this broker may lead the
// accounts log for peers that have it on.
func (n *node) makeAccounts() (err error) {
	s := n.cfg.Auth
	cfg := auth.Config{
		Enabled: s.Enabled(), Optional: s.Mode == conf.AuthOptional,
		AdminPasswordFile: s.AdminPasswordFile, MaxStaleness: s.MaxStaleness, EarliestTime: n.ages.Earliest,
		Self: n.members.Self(), Log: n.logs.Consumed(), Appender: n.coalescer,
		Cluster: cluster{n}, FeatureLevel: n.featureLevel, Logger: n.component("auth"), Registerer: n.registry,
		Authorize: func(c core.Caller, op core.Operation) error {
			return n.guard.Authorizer.Authorize(c, op, core.ResourceCluster, "")
		},
	}
	switch {
	case cfg.Optional:
		cfg.Logger.Warn().Msg("auth is optional; clients without credentials have full access to data")
	case !cfg.Enabled && s.AdminPasswordFile+s.OIDCIssuer != "":
		cfg.Logger.Warn().Msg("auth is off; admin-password-file and oidc-issuer have no effect")
	}
	if cfg.Enabled && s.OIDCIssuer != "" {
		cfg.Issuer, err = oidc.New(oidc.Config{
			URL: s.OIDCIssuer, Audience: s.OIDCAudience, CAFile: s.OIDCCAFile, TokenFile: s.OIDCTokenFile, Logger: cfg.Logger,
		})
		if err != nil {
			return err
		}
	}
	if n.accounts, err = auth.New(cfg); err != nil {
		return err
	}
	n.accountsEnd = call.New(n.calls, "accounts/end", cluster{n}.accountsEnd)
	n.handleCalls(n.accounts.Calls())
	return nil
}
