package apply

import (
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
)

// A file may be older than the removal of a user or of an allowing ACL. Bringing one back therefore needs a
// confirmation. An unattended run leaves it out and succeeds, so that a pipeline keeps working.

// isDeleted reports whether a principal is a user that the cluster has deleted.
func (s accountState) isDeleted(principal string) bool {
	name, isUser := auth.RequiredUser(principal)
	return isUser && !s.hasUser(name) && s.removed.HasUser(name)
}

// leavesOut reports whether the plan omits the entries of a principal, and then warns.
func (p *planner) leavesOut(principal string) bool {
	if !p.unattended || !p.accounts.isDeleted(principal) {
		return false
	}
	name, _ := auth.RequiredUser(principal)
	p.warn(fmt.Sprintf("user %s was deleted, so its entries are left out; remove them, "+
		"or bring it back with 'broker users create' or 'broker apply --yes'", command.PrintableID(name)))
	return true
}

// wantedACLs returns the ACLs that the principal of set will have. current are those that it has.
func (p *planner) wantedACLs(set *aclSet, current []core.ACL) []core.ACL {
	if p.leavesOut(set.Name) {
		return current
	}
	var revoked []core.ACL
	var lines []string
	for _, acl := range compareACLs(current, set.acls).added {
		if p.accounts.removed.HasACL(acl) {
			revoked = append(revoked, acl)
			lines = append(lines, formatACL(acl))
		}
	}
	if len(revoked) == 0 {
		return set.acls
	}

	principal := command.PrintableID(set.Name)
	list := strings.Join(lines, ", ")
	if p.unattended {
		p.warn(fmt.Sprintf("these ACLs of %s were removed, so they are left out: %s; remove them from the file, "+
			"or bring them back with 'broker acls add' or 'broker apply --yes'", principal, list))
		return without(set.acls, revoked)
	}
	p.questions = append(p.questions, fmt.Sprintf("These ACLs of %s were removed: %s. Add them again?", principal, list))
	return set.acls
}
