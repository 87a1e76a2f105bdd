package auth

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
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
	quotas := map[string]bool{}
	for _, q := range d.Quotas {
		quotas[q.Principal] = true
	}
	return len(missingACLs(old.ACLs, d.ACLs)) > 0 ||
		slices.ContainsFunc(old.Quotas, func(q core.Quota) bool { return !quotas[q.Principal] })
}

// A link repeats the ACLs of its source at every sync, and "broker apply" the users and ACLs of a file. So
// that this undoes no revocation, the document remembers a removed user or allow until somebody adds it
// here again. A deny may return, because it can limit the allows that come with it.

// maxRemoved applies to users and to ACLs separately.
const maxRemoved = 1000

// Removed has the digests of the users and the allows that a cluster has removed.
type Removed struct {
	Users []string `json:"removedUsers"`
	ACLs  []string `json:"removedAcls"`
}

// HasUser reports whether the user was deleted, and not created again.
func (r Removed) HasUser(name string) bool {
	return slices.Contains(r.Users, shortDigest([]byte(name)))
}

// HasACL reports whether acl is an allow that was removed, and not added again.
func (r Removed) HasACL(acl core.ACL) bool {
	canonical, _ := CheckACL(acl) // an invalid one was never stored
	return slices.Contains(r.ACLs, aclDigest(canonical))
}

func shortDigest(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

// aclDigest identifies a canonical ACL in document.RemovedACLs.
func aclDigest(acl core.ACL) string {
	encoded, _ := json.Marshal(withoutOptions(acl)) // strings and bools always encode
	return shortDigest(encoded)
}

// recordRemovedACLs updates RemovedACLs in d, which is an edited copy of old.
func (d *document) recordRemovedACLs(old *document) {
	added := map[string]bool{}
	for _, acl := range missingACLs(d.ACLs, old.ACLs) {
		added[aclDigest(acl)] = true
	}
	digests := slices.Clone(old.RemovedACLs) // snapshots share the old slice
	digests = slices.DeleteFunc(digests, func(digest string) bool { return added[digest] })
	for _, acl := range missingACLs(old.ACLs, d.ACLs) {
		if !acl.Deny {
			digests = append(digests, aclDigest(acl))
		}
	}
	d.RemovedACLs = digests[max(len(digests)-maxRemoved, 0):]
}

// recordRemovedUsers updates RemovedUsers in d, which is an edited copy of old.
func (d *document) recordRemovedUsers(old *document) {
	added := map[string]bool{}
	for name := range d.Users {
		if _, existed := old.Users[name]; !existed {
			added[shortDigest([]byte(name))] = true
		}
	}
	digests := slices.Clone(old.RemovedUsers) // snapshots share the old slice
	digests = slices.DeleteFunc(digests, func(digest string) bool { return added[digest] })
	for _, name := range slices.Sorted(maps.Keys(old.Users)) {
		if _, exists := d.Users[name]; !exists {
			digests = append(digests, shortDigest([]byte(name)))
		}
	}
	d.RemovedUsers = digests[max(len(digests)-maxRemoved, 0):]
}

// missingACLs returns the elements of acls that others lacks.
func missingACLs(acls, others []core.ACL) []core.ACL {
	has := map[core.ACL]bool{}
	for _, acl := range others {
		has[withoutOptions(acl)] = true
	}
	return slices.DeleteFunc(slices.Clone(acls), func(acl core.ACL) bool { return has[withoutOptions(acl)] })
}

// splitRemoved separates the ACLs that this cluster has removed from the others.
func (d *document) splitRemoved(acls []core.ACL) (removed, others []core.ACL) {
	if len(d.RemovedACLs) == 0 {
		return nil, acls
	}
	digests := slices.Sorted(slices.Values(d.RemovedACLs))
	for _, acl := range acls {
		canonical, _ := CheckACL(acl) // the import rejects an invalid one
		if _, isRemoved := slices.BinarySearch(digests, aclDigest(canonical)); isRemoved {
			removed = append(removed, acl)
		} else {
			others = append(others, acl)
		}
	}
	return removed, others
}
