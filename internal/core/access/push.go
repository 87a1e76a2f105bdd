package access

import (
	"cmp"
	"fmt"
	"net/netip"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func (g *Guard) isUser(principal string) bool { return g.cfg.IsUser != nil && g.cfg.IsUser(principal) }

// pushOwner returns what AuthorizePush needs to know of a caller.
func (g *Guard) pushOwner(c core.Caller) *core.PushOwner {
	owner := &core.PushOwner{Principal: c.Principal, Subject: c.Origin.Subject, IsUser: g.isUser(c.Principal)}
	if c.Origin.Addr.IsValid() {
		owner.Addr = c.Origin.Addr.String()
	}
	return owner
}

// authorizePushOwner rejects a caller whose push AuthorizePush would stop at once, because it has its
// permissions only through its groups.
func (g *Guard) authorizePushOwner(c core.Caller, queue string, topics []string) error {
	if err := g.requireOwn(c, workPush, core.OpRead, core.ResourceTopic, topics...); err != nil {
		return err
	}
	if g.Permits(withoutGroups(c), core.OpAlter, core.ResourceGroup, queue) {
		return nil
	}
	return g.requireOwn(c, workPush, core.OpRead, core.ResourceGroup, queue)
}

// AuthorizePush returns nil if a queue may still push a topic's records. It runs for every record, so it
// audits nothing.
//
// A queue has no owner if its stored definition names none, or if it got its webhook from a backup or
// without authentication. Its creator then stands in, if it has one.
func (g *Guard) AuthorizePush(q *topology.Queue, owner *core.PushOwner, topic string) error {
	knowsOrigin := owner != nil
	if !knowsOrigin {
		if q.Creator == "" {
			return nil
		}
		owner = &core.PushOwner{Principal: q.Creator, IsUser: strings.HasPrefix(q.Creator, "User:")}
	}
	addr, _ := netip.ParseAddr(owner.Addr) // invalid if it is unknown
	c := core.Caller{Principal: owner.Principal, Origin: core.Origin{Addr: addr, Subject: owner.Subject}}
	gr, err := g.grantsOf(c)
	if err != nil || gr.superuser {
		return err
	}
	may := func(op core.Operation, resource core.ResourceType, name string) bool {
		if gr.on(resource, name).has(op) {
			return true
		}
		return !knowsOrigin && g.index.Load().permitsFromSomeOrigin(c.Principal, op, resource, name)
	}
	var problem string
	switch {
	case owner.IsUser && !g.isUser(c.Principal): // an ACL for all users outlasts the account
		problem = "has no account"
	case !may(core.OpRead, core.ResourceTopic, topic):
		problem = fmt.Sprintf("may not read topic %q", topic)
	case !may(core.OpAlter, core.ResourceGroup, q.Name) && !may(core.OpRead, core.ResourceGroup, q.Name):
		problem = fmt.Sprintf("may neither read nor alter group %q", q.Name)
	default:
		return nil
	}
	return fmt.Errorf("%w: the queue pushes for %s, who %s; restore that access, or set push again as another user",
		topology.ErrForbidden, principalOf(c), problem)
}

// permitsFromSomeOrigin reports whether a principal has a permission from any host, or with any
// certificate for its name, that the ACLs mention.
func (x *index) permitsFromSomeOrigin(principal string, op core.Operation, resource core.ResourceType, name string) bool {
	commonName, isCertificate := strings.CutPrefix(principal, "Cert:")
	for s := range x.rules {
		from := core.Origin{Addr: cmp.Or(s.network.Addr(), netip.IPv4Unspecified())}
		subject := strings.TrimPrefix(s.principal, "User:")
		if isCertificate && strings.Contains(","+subject+",", ",CN="+commonName+",") {
			from.Subject = subject
		} else if s.principal != principal && s.principal != core.AnyPrincipal {
			continue
		}
		gr := x.grantsOf(principal, from)
		if gr.on(resource, name).has(op) {
			return true
		}
	}
	return false
}
