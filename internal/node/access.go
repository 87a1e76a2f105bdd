package node

import (
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// restrictAccess puts n.core behind the ACLs and quotas, and makes the transports authenticate.
func (n *node) restrictAccess() {
	n.acls = access.New(access.Config{
		Policy: n.accounts.Policy, AutoCreate: n.cfg.TopicAutoCreate, Audit: n.component("audit"), FeatureLevel: n.featureLevel,
		TopicName: kafkaCluster{cluster: cluster{n}}.TopicName, IsUser: n.accounts.IsUser,
		// With its reserve, the pool leaves a quarter of the limit to clients that have not logged in.
		Connections: newPool(n.registry, "connections", max(1, n.files.connections(n.cfg.MaxConnections)*3/5)),
	})
	n.core = n.acls.Wrap(n.core, n.consumers.Coordinator)
	n.guard = &guard.Guard{Authenticator: n.accounts, Authorizer: n.acls, Policy: n.accounts.Policy}
}
