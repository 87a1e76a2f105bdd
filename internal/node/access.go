package node

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/access"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/registry"
	"github.com/skeinmq/skein/internal/transport/guard"
)

// permissions checks the work that does not pass through n.core.
type permissions interface {
	registry.Access
	Permits(c core.Caller, op core.Operation, resource core.ResourceType, name string) bool
	AuthorizePush(q *topology.Queue, owner *core.PushOwner, topic string) error
	AuthorizeTick(creator core.PushOwner, topic string, size int) error
}

// makeAccess constructs the checks of ACLs and quotas, and makes the transports authenticate.
func (n *services) makeAccess() {
	if !n.cfg.Auth.Enabled() {
		n.permissions = unrestricted{}
		return
	}
	n.acls = access.New(access.Config{
		Policy: n.accounts.Policy, AutoCreate: n.cfg.TopicAutoCreate, Audit: n.component("audit"),
		TopicName: n.TopicName, IsUser: n.accounts.IsUser,
		// With its reserve, the pool leaves a quarter of the limit to clients that have not logged in.
		Connections: newPool(n.registry, "connections", max(1, n.files.connections(n.cfg.MaxConnections)*3/5)),
	})
	n.permissions = n.acls
	n.namedGroups = n.acls.NamedGroups
	n.guard = &guard.Guard{Authenticator: n.accounts, Feeds: n.accounts, Authorizer: n.acls, Policy: n.accounts.Policy}
}

// authorizeCluster requires authentication to be on.
func (n *services) authorizeCluster(c core.Caller, op core.Operation) error {
	return n.acls.Authorize(c, op, core.ResourceCluster, "")
}

// authorizer returns nil while authentication is off.
func (n *services) authorizer() core.Authorizer {
	if n.acls == nil {
		return nil
	}
	return n.acls
}

func (n *services) isOrdinaryUser(principal string) bool {
	return n.cfg.Auth.Enabled() && principal != core.Superuser && n.accounts.IsUser(principal)
}

func (n *services) checkPolicy() error {
	if n.guard == nil {
		return nil
	}
	_, err := n.accounts.Policy()
	return err
}

// unrestricted implements permissions while authentication is off.
type unrestricted struct{}

func (unrestricted) Authorize(core.Caller, core.Operation, core.ResourceType, string) error {
	return nil
}

func (unrestricted) Changed(core.Caller, string, string, any, error) {}

func (unrestricted) Filter(core.Caller, core.Operation, core.ResourceType) (func(string) bool, error) {
	return func(string) bool { return true }, nil
}

func (unrestricted) Permits(core.Caller, core.Operation, core.ResourceType, string) bool { return true }
func (unrestricted) AuthorizePush(*topology.Queue, *core.PushOwner, string) error        { return nil }
func (unrestricted) AuthorizeTick(core.PushOwner, string, int) error                     { return nil }
