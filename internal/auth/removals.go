package auth

import (
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

// A restore adds the accounts that a cluster lacks. That is safe only if the cluster has never removed
// one (A15), so the document records whether it has. Tokens do not count: a restore adds them only
// together with their user.

// Values of document.Removals. It is empty in a new cluster, and after a change by release 0.10.0.
const (
	noRemovals   = "none"
	someRemovals = "some"
)

// isNew reports whether the cluster has no accounts, and no trace of any.
func (d *document) isNew() bool {
	entries := len(d.Users) + len(d.Tokens) + len(d.ACLs) + len(d.Quotas) + len(d.Revoked)
	return entries == 0 && d.DecoySeed == nil && d.Removals == "" && !d.Unreviewed
}

// mayHaveRemovals reports whether the cluster may have removed a user, ACL or quota.
func (d *document) mayHaveRemovals() bool { return d.Removals != noRemovals && !d.isNew() }

// recordRemovals updates Removals in d, which is an edited copy of old.
func (d *document) recordRemovals(old *document) {
	switch {
	case old.Removals == someRemovals:
	case old.isNew() && !d.isNew():
		d.Removals = noRemovals
	case d.lacksAccountOf(old):
		d.Removals = someRemovals
	}
}

func (d *document) lacksAccountOf(old *document) bool {
	for name := range old.Users {
		if _, exists := d.Users[name]; !exists {
			return true
		}
	}
	acls := map[core.ACL]bool{}
	for _, acl := range d.ACLs {
		acls[acl] = true
	}
	quotas := map[string]bool{}
	for _, q := range d.Quotas {
		quotas[q.Principal] = true
	}
	return slices.ContainsFunc(old.ACLs, func(acl core.ACL) bool { return !acls[acl] }) ||
		slices.ContainsFunc(old.Quotas, func(q core.Quota) bool { return !quotas[q.Principal] })
}
