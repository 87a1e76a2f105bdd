package auth

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/units"
)

// manager implements core.SecurityAdmin. Package access checks the caller's ACLs.
type manager struct {
	store *store
	auth  *authenticator
}

// admit rejects anonymous callers whatever the ACLs say. Nobody can therefore plant an account in
// an open cluster that would be trusted once authentication is required.
func (m manager) admit(c core.Caller) error {
	switch {
	case !m.store.cfg.Enabled:
		return m.store.cfg.errDisabled()
	case c.Principal == "" || c.Principal == core.Anonymous:
		return fmt.Errorf("%w: managing users, tokens, ACLs and quotas needs credentials", topology.ErrUnauthenticated)
	}
	return nil
}

func (m manager) read(c core.Caller) (*snapshot, error) {
	if err := m.admit(c); err != nil {
		return nil, err
	}
	return m.store.latest()
}

// change commits edit only if the caller's credentials and permission hold in the document that it
// replaces. Otherwise a request that races a revocation could create a credential that outlives it.
// The check runs after each refresh, and the swap fails if the document has changed since.
func (m manager) change(ctx context.Context, c core.Caller, edit func(*document) error) error {
	return m.store.change(ctx, func(d *document) error {
		if err := m.auth.recheck(d, c.Login); err != nil {
			return err
		}
		if err := m.store.cfg.Authorize(c); err != nil {
			return err
		}
		return edit(d)
	})
}

// ApproveAccounts makes the accounts count again after a loss of changes.
func (m manager) ApproveAccounts(ctx context.Context, c core.Caller) error {
	if err := m.admit(c); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		d.Unreviewed = false
		return nil
	})
}

// ListUsers returns the stored users by name, which excludes the superuser.
func (m manager) ListUsers(_ context.Context, c core.Caller) (list []core.UserInfo, _ error) {
	s, err := m.read(c)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(s.Users)) {
		list = append(list, core.UserInfo{Name: name, Updated: s.Users[name].Updated})
	}
	return list, nil
}

// PutUser keeps an existing user's tokens, but ends the user's console sessions.
func (m manager) PutUser(ctx context.Context, c core.Caller, name, password string) error {
	if err := cmp.Or(m.admit(c), checkUserName(name)); err != nil {
		return err
	}
	u, err := newUser(password)
	if err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		d.Users[name] = u
		maps.DeleteFunc(d.Tokens, func(_ string, t apiToken) bool { return t.isSessionOf(name) })
		return nil
	})
}

// DeleteUser leaves nothing that a later user of the same name would inherit.
func (m manager) DeleteUser(ctx context.Context, c core.Caller, name string) error {
	if err := cmp.Or(m.admit(c), checkUserName(name)); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		if _, ok := d.Users[name]; !ok {
			return fmt.Errorf("user %q %w", name, topology.ErrNotFound)
		}
		delete(d.Users, name)
		maps.DeleteFunc(d.Tokens, func(_ string, t apiToken) bool { return t.User == name })
		d.ACLs = slices.DeleteFunc(d.ACLs, func(a core.ACL) bool { return a.Principal == userPrefix+name })
		d.Quotas = slices.DeleteFunc(d.Quotas, func(q core.Quota) bool { return q.Principal == userPrefix+name })
		return nil
	})
}

// ListTokens returns the unexpired tokens by user and ID.
func (m manager) ListTokens(_ context.Context, c core.Caller) (list []core.TokenInfo, _ error) {
	s, err := m.read(c)
	if err != nil {
		return nil, err
	}
	for _, t := range s.Tokens {
		if !t.expired() {
			list = append(list, t.TokenInfo)
		}
	}
	slices.SortFunc(list, func(a, b core.TokenInfo) int { return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID)) })
	return list, nil
}

// CreateToken uses defaultTokenTTL if ttl is 0.
func (m manager) CreateToken(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	if err := cmp.Or(m.admit(c), checkTokenRequest(c, user, ttl), checkText("description", description, 0, maxNameBytes)); err != nil {
		return core.TokenInfo{}, "", err
	}
	created, secret := newToken("", user, description, cmp.Or(ttl, defaultTokenTTL))
	err := m.change(ctx, c, func(d *document) error {
		count := 0
		for _, t := range d.Tokens {
			if t.User == user && !t.isSessionOf(user) {
				count++
			}
		}
		if count >= maxTokensPerUser {
			return fmt.Errorf("%w: user %q has reached the limit of %d tokens", topology.ErrConflict, user, maxTokensPerUser)
		}
		d.Tokens[created.ID] = created
		return d.checkExists(userPrefix + user)
	})
	if err != nil {
		return core.TokenInfo{}, "", err
	}
	return created.TokenInfo, secret, nil
}

func newToken(idPrefix, user, description string, ttl time.Duration) (_ apiToken, secret string) {
	info := core.TokenInfo{
		ID: idPrefix + strings.ToLower(rand.Text()[:16]), User: user, Description: description,
		Expires: time.Now().Add(ttl).UTC().Truncate(time.Millisecond),
	}
	secret = tokenPrefix + info.ID + "_" + rand.Text()
	hash := sha256.Sum256([]byte(secret))
	return apiToken{TokenInfo: info, Hash: hash[:]}, secret
}

func checkTokenRequest(c core.Caller, user string, ttl time.Duration) error {
	switch {
	case ttl < 0 || ttl > maxTokenTTL:
		return invalid("ttl: must be greater than 0 and at most %s", units.FormatDuration(maxTokenTTL))
	case user != superuserName:
		return checkUserName(user)
	case c.Principal != core.Superuser:
		return fmt.Errorf("%w: only admin may create a token for admin", topology.ErrForbidden)
	}
	return nil
}

// RevokeToken does not quote an unknown ID, in case it is a secret.
func (m manager) RevokeToken(ctx context.Context, c core.Caller, id string) error {
	if err := m.admit(c); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		if _, ok := d.Tokens[id]; !ok {
			return fmt.Errorf("token ID %w", topology.ErrNotFound)
		}
		delete(d.Tokens, id)
		return nil
	})
}

// ListACLs returns the ACLs in the order in which they were added.
func (m manager) ListACLs(_ context.Context, c core.Caller) ([]core.ACL, error) {
	s, err := m.read(c)
	if err != nil {
		return nil, err
	}
	return slices.Clone(s.ACLs), nil
}

// AddACLs is atomic. Of two ACLs that differ only in ExcludeConfigs, it keeps the broader one.
func (m manager) AddACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	acls, err := normalizeACLs(acls)
	if err := cmp.Or(m.admit(c), err); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		for _, a := range acls {
			if err := d.checkExists(a.Principal); err != nil {
				return err
			}
			if a.ExcludeConfigs || isConfigOperation(a.Operation) {
				if err := topology.RequireLevel(m.store.cfg.FeatureLevel(), topology.Level4, "a separate ACL for configs"); err != nil {
					return err
				}
			}
			if i := indexACL(d.ACLs, a); i < 0 {
				d.ACLs = append(d.ACLs, a)
			} else if !a.ExcludeConfigs {
				d.ACLs[i] = a
			}
		}
		return nil
	})
}

// RemoveACLs is atomic. It fails if an ACL does not exist, so that a typo cannot pass for a revocation.
func (m manager) RemoveACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	acls, err := normalizeACLs(acls)
	if err := cmp.Or(m.admit(c), err); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		for _, a := range acls {
			if indexACL(d.ACLs, a) < 0 {
				return fmt.Errorf("ACL %w: %s, %s on %s %q, prefix %t, deny %t; nothing was removed",
					topology.ErrNotFound, a.Principal, a.Operation, a.Resource, a.Name, a.Prefix, a.Deny)
			}
		}
		d.ACLs = slices.DeleteFunc(d.ACLs, func(a core.ACL) bool { return indexACL(acls, a) >= 0 })
		return nil
	})
}

// ListQuotas returns the quotas by principal.
func (m manager) ListQuotas(_ context.Context, c core.Caller) ([]core.Quota, error) {
	s, err := m.read(c)
	if err != nil {
		return nil, err
	}
	return slices.Clone(s.Quotas), nil
}

// PutQuota replaces or removes a principal's quota.
func (m manager) PutQuota(ctx context.Context, c core.Caller, q core.Quota) (err error) {
	q.Principal, err = normalizePrincipal(q.Principal)
	if err := cmp.Or(m.admit(c), err); err != nil {
		return err
	}
	if q.ProduceBytesPerSecond < 0 || q.FetchBytesPerSecond < 0 || q.Connections < 0 {
		return invalid("quota: limits must not be negative; 0 means unlimited")
	}
	return m.change(ctx, c, func(d *document) error {
		d.Quotas = slices.DeleteFunc(d.Quotas, func(old core.Quota) bool { return old.Principal == q.Principal })
		if q != (core.Quota{Principal: q.Principal}) {
			d.Quotas = append(d.Quotas, q)
			slices.SortFunc(d.Quotas, func(a, b core.Quota) int { return cmp.Compare(a.Principal, b.Principal) })
		}
		return d.checkExists(q.Principal)
	})
}
