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

// AuthorizePush returns nil if a queue may still push a topic's records. It runs for every record, so it
// audits nothing.
//
// A queue has no owner if it got its webhook below topology.Level6, from a backup or without
// authentication. Its creator then stands in, if it has one.
func (g *Guard) AuthorizePush(q *topology.Queue, owner *core.PushOwner, topic string) error {
	c := core.Caller{Principal: q.Creator}
	if owner != nil {
		addr, _ := netip.ParseAddr(owner.Addr) // invalid if it is unknown
		c = core.Caller{Principal: owner.Principal, Origin: core.Origin{Addr: addr, Subject: owner.Subject}}
	} else if q.Creator == "" {
		return nil
	}
	gr, err := g.grantsOf(c)
	if err != nil || gr.superuser {
		return err
	}
	permitted := gr.on(core.ResourceTopic, topic).has(core.OpRead)
	if owner == nil {
		permitted = permitted || g.index.Load().readsFromSomeOrigin(c.Principal, topic)
	} else if owner.IsUser {
		permitted = permitted && g.isUser(c.Principal) // an ACL for all users outlasts the account
	}
	if !permitted {
		return fmt.Errorf("%w: the queue pushes for %s, who may no longer read topic %q; grant that, or set push again as a user who may",
			topology.ErrForbidden, principalOf(c), topic)
	}
	return nil
}

// readsFromSomeOrigin reports whether a principal may read a topic from any host, or with any
// certificate for its name, that the ACLs mention.
func (x *index) readsFromSomeOrigin(principal, topic string) bool {
	commonName := ",CN=" + strings.TrimPrefix(principal, "User:") + ","
	for s := range x.rules {
		from := core.Origin{Addr: cmp.Or(s.network.Addr(), netip.IPv4Unspecified())}
		if subject := strings.TrimPrefix(s.principal, "User:"); strings.Contains(","+subject+",", commonName) {
			from.Subject = subject
		} else if s.principal != principal && s.principal != core.AnyPrincipal {
			continue
		}
		if gr := x.grantsOf(principal, from); gr.on(core.ResourceTopic, topic).has(core.OpRead) {
			return true
		}
	}
	return false
}
