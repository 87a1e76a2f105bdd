package auth

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Export returns the accounts, without console sessions. They are empty if authentication is off.
func (a *Accounts) Export() (exported manifest.Accounts, _ error) {
	if !a.cfg.Enabled {
		return exported, nil
	}
	s, err := a.store.latest()
	if err != nil {
		return exported, err
	}
	d := s.editable(a.cfg.deletionTime())
	maps.DeleteFunc(d.Tokens, func(_ string, t apiToken) bool { return t.isSessionOf(t.User) })
	err = convertJSON(d, &exported)
	return exported, err
}

// Import adds the users, tokens, ACLs and quotas that are missing. A user that exists here keeps its
// password and gets no tokens, because it may be another person. Neither does the superuser.
// An ACL that this cluster has removed stays removed.
func (a *Accounts) Import(ctx context.Context, accounts manifest.Accounts) error {
	from, err := a.parseImport(accounts)
	if err != nil {
		return err
	}
	return a.store.change(ctx, func(d *document) error {
		wanted := *from
		_, wanted.ACLs = d.splitRemoved(from.ACLs)
		return d.addMissing(&wanted)
	})
}

// RemovedACLs returns those of acls that Import leaves out.
func (a *Accounts) RemovedACLs(acls []core.ACL) ([]core.ACL, error) {
	s, err := a.store.latest()
	if err != nil {
		return nil, err
	}
	removed, _ := s.splitRemoved(acls)
	return removed, nil
}

// Restore is Import for the accounts of a backup. It returns topology.ErrConflict if the cluster may have
// removed an account, which the backup could bring back (A15).
func (a *Accounts) Restore(ctx context.Context, accounts manifest.Accounts) error {
	from, err := a.parseImport(accounts)
	if err != nil {
		return err
	}
	return a.store.change(ctx, func(d *document) error {
		isSafe := !d.mayHaveRemovals()
		before := d.countAccounts()
		if err := d.addMissing(from); err != nil {
			return err
		}
		if !isSafe && d.countAccounts() > before { // a repeated request adds nothing
			return fmt.Errorf("%w: this cluster may have removed users, ACLs or quotas, which the backup could bring back", topology.ErrConflict)
		}
		d.Removals = someRemovals
		return nil
	})
}

// MayHaveRemovals reports whether Restore would reject an account that the cluster lacks.
func (a *Accounts) MayHaveRemovals(ctx context.Context) (bool, error) {
	s, err := a.store.refresh(ctx)
	if err != nil {
		return false, err
	}
	return s.mayHaveRemovals(), nil
}

// Removed returns what the cluster has removed last. The caller must not modify it.
func (a *Accounts) Removed(ctx context.Context) (Removed, error) {
	s, err := a.store.refresh(ctx)
	if err != nil {
		return Removed{}, err
	}
	return Removed{Users: s.RemovedUsers, ACLs: s.RemovedACLs}, nil
}

func (a *Accounts) parseImport(accounts manifest.Accounts) (*document, error) {
	if !a.cfg.Enabled {
		return nil, a.cfg.errDisabled()
	}
	var from document
	err := convertJSON(accounts, &from)
	return &from, err
}

func (d *document) addMissing(from *document) error {
	added := map[string]bool{}
	for name, u := range from.Users {
		if err := checkUserName(name); err != nil {
			return err
		}
		if _, exists := d.Users[name]; !exists {
			d.Users[name], added[name] = u, true
		}
	}
	for id, t := range from.Tokens {
		if _, exists := d.Tokens[id]; exists || !added[t.User] || t.expired() || d.wasRevoked(id) {
			continue
		}
		d.Tokens[id] = t
	}
	for _, acl := range from.ACLs {
		acl, err := CheckACL(acl)
		if err != nil {
			return err
		}
		if indexACL(d.ACLs, acl) < 0 {
			d.ACLs = append(d.ACLs, acl)
		}
	}
	for _, q := range from.Quotas {
		if err := checkLimits(q); err != nil {
			return err
		}
		if d.indexQuota(q.Principal) < 0 {
			d.putQuota(q)
		}
	}
	return nil
}

// CheckACL returns the canonical form of an ACL that Import accepts.
func CheckACL(acl core.ACL) (core.ACL, error) { return normalizeACL(acl, stored) }

func convertJSON(from, to any) error {
	encoded, err := json.Marshal(from)
	if err == nil {
		err = json.Unmarshal(encoded, to)
	}
	if err != nil {
		return fmt.Errorf("%w accounts: %w", topology.ErrInvalid, err)
	}
	return nil
}
