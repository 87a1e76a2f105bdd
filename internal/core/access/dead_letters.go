package access

import (
	"cmp"
	"fmt"
	"math"
	"net/netip"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// DeadLetterOwner returns the principal for whom the broker creates a group's dead-letter topic, or ""
// if only the superuser can consume in the group.
//
// A letter is written in the background, perhaps after its consumer has left, so the ACLs decide: the
// group belongs to the readers whose ACL names it most specifically. They need no permission for the
// topic, but a deny of create for any of them is an error.
func DeadLetterOwner(p *core.Policy, group, topic string) (owner string, err error) {
	x, best := newIndex(p), -1
	for _, acl := range p.ACLs {
		from := core.Origin{Addr: cmp.Or(acl.Network().Addr(), netip.IPv4Unspecified())}
		rank, gr := specificity(acl, group), x.grantsOf(acl.Principal, from)
		if rank < max(best, 0) || !gr.on(core.ResourceGroup, group).has(core.OpRead) {
			continue
		}
		if rank > best {
			best, owner, err = rank, acl.Principal, nil
		}
		if !gr.on(core.ResourceTopic, topic).has(core.OpCreate) {
			owner = acl.Principal // an application rather than an operator who can read all groups
		}
		if gr.match(core.ResourceTopic, topic).deny.has(core.OpCreate) {
			err = fmt.Errorf("%w: an ACL denies create on it to a consumer of the group", topology.ErrForbidden)
		}
	}
	return owner, err
}

// specificity ranks an ACL that allows reading the group. It is negative for any other ACL.
func specificity(acl core.ACL, group string) int {
	switch {
	case acl.Resource != core.ResourceGroup || !effectOf(acl).allow.has(core.OpRead):
		return -1
	case acl.Name == "*":
		return 0
	case acl.Prefix && strings.HasPrefix(group, acl.Name):
		return len(acl.Name)
	case acl.Name == group:
		return math.MaxInt
	}
	return -1
}
