package node

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/auth/oidc"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// makeAccounts also runs with authentication off: during a migration, this broker may lead the
// accounts log for peers that have it on.
func (n *services) makeAccounts() (err error) {
	s := n.cfg.Auth
	cfg := auth.Config{
		Enabled: s.Enabled(), Optional: s.Mode == conf.AuthOptional,
		AdminPasswordFile: s.AdminPasswordFile, MaxStaleness: s.MaxStaleness, EarliestTime: n.ages.Earliest,
		Self: n.members.Self(), Log: n.views.Consumed(), Appender: n.coalescer,
		Cluster: &n.cluster, Logger: n.component("auth"), Registerer: n.registry,
		Authorize: n.authorizeCluster,
	}
	if cfg.Optional {
		cfg.Logger.Warn().Msg("auth is optional; clients without credentials have full access to data")
	}
	if cfg.Enabled {
		cfg.Issuer, err = oidc.Trust(oidc.Config{
			URL: s.OIDCIssuer, Audience: s.OIDCAudience, GroupsClaim: s.OIDCGroupsClaim,
			CAFile: s.OIDCCAFile, TokenFile: s.OIDCTokenFile, Logger: cfg.Logger, Dial: n.options.DialOutside,
			ProviderFile: filepath.Join(n.cfg.DataDir, "oidc-provider"),
		}, oidc.OwnPod(n.cfg.StatefulSet))
		if err != nil {
			return err
		}
	}
	if n.accounts, err = auth.New(cfg); err != nil {
		return err
	}
	n.makeAccess()
	n.accountsEnd = call.New(n.calls, "accounts/end", n.localAccountsEnd)
	n.handleCalls(n.accounts.Calls())
	return nil
}

const accountsEndTimeout = 2 * time.Second

// accountsEnd describes a broker's copy of the accounts log.
type accountsEnd struct {
	End           topology.Offset  `json:"end"`
	HighWatermark topology.Offset  `json:"highWatermark"`
	Leads         topology.Version `json:"leads,omitempty"` // under a valid lease
}

func (n *services) localAccountsEnd(context.Context, *struct{}) (accountsEnd, error) {
	log := topology.AccountsTopic.Log(0)
	e := accountsEnd{End: n.store.Info(log).End}
	if version, err := n.Serve(topology.AccountsTopic.PartitionToken(0)); err == nil {
		e.Leads, e.HighWatermark = version, n.views.Consumed().HighWatermark(log)
	}
	return e, nil
}

// AccountsQuorum implements kafka.Cluster.
func (n *services) AccountsQuorum(ctx context.Context) (kafka.Quorum, error) {
	ctx, cancel := context.WithTimeout(ctx, accountsEndTimeout)
	defer cancel()
	route, _ := n.Route(topology.AccountsTopic.PartitionToken(0))
	g := route.Generation
	q := kafka.Quorum{Generation: g, Ends: map[topology.Ordinal]topology.Offset{}}
	err := fmt.Errorf("%w: the range of the accounts log has no confirmed leader", topology.ErrUnavailable)
	for _, r := range n.accountsEnd.AtEach(ctx, g.Ordinals(), nil) {
		if r.Err != nil {
			continue
		}
		if q.Ends[r.Broker] = r.Value.End; r.Value.Leads == g.Version {
			q.HighWatermark, err = r.Value.HighWatermark, nil
		}
	}
	return q, err
}
