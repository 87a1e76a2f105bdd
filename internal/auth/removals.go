package auth

import (
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// A restore adds the accounts that a cluster lacks. That is safe only if the cluster has never removed
// one (A15), so the document records whether it has. A restore counts as a removal, because
// the source may have made some since an older backup. Tokens do not count: a restore adds them only
// together with their user.

// Values of document.Removals. It is empty in a new cluster, and after a change by release 0.10.0.
const (
	noRemovals   = "none"
	someRemovals = "some"
)

func (d *document) countAccounts() int {
	return len(d.Users) + len(d.Tokens) + len(d.ACLs) + len(d.Quotas)
}

// isNew reports whether the cluster has no accounts, and no trace of any.
func (d *document) isNew() bool {
	return d.countAccounts() == 0 && len(d.Revoked) == 0 && d.DecoySeed == nil && d.Removals == "" && !d.Unreviewed
}

// mayHaveRemovals reports whether the cluster may have removed a user, ACL or quota.
func (d *document) mayHaveRemovals() bool { return d.Removals != noRemovals && !d.isNew() }

// recordRemovals updates Removals in d, which is an edited copy of old.
func (d *document) recordRemovals(old *document) {
	switch {
	case d.Removals == someRemovals:
	case old.isNew() && !d.isNew():
		d.Removals = noRemovals
	case d.lacksAccountOf(old):
		d.Removals = someRemovals
	}
}

// withoutOptions returns what identifies an ACL, as indexACL compares it.
func withoutOptions(acl core.ACL) core.ACL {
	acl.ExcludeConfigs = false
	return acl
}

func (d *document) lacksAccountOf(old *document) bool {
	for name := range old.Users {
		if _, exists := d.Users[name]; !exists {
			return true
		}
	}
	acls := map[core.ACL]bool{}
	for _, acl := range d.ACLs {
		acls[withoutOptions(acl)] = true
	}
	quotas := map[string]bool{}
	for _, q := range d.Quotas {
		quotas[q.Principal] = true
	}
	return slices.ContainsFunc(old.ACLs, func(acl core.ACL) bool { return !acls[withoutOptions(acl)] }) ||
		slices.ContainsFunc(old.Quotas, func(q core.Quota) bool { return !quotas[q.Principal] })
}
