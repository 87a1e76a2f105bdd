package auth

import (
	"cmp"
	"context"
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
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
	return m.changeWith(ctx, c, core.OpAlter, edit)
}

// changeWith is change for a caller who needs op on the cluster.
func (m manager) changeWith(ctx context.Context, c core.Caller, op core.Operation, edit func(*document) error) error {
	return m.store.change(ctx, func(d *document) error {
		if err := m.auth.recheck(d, c.Login); err != nil {
			return err
		}
		if err := m.store.cfg.Authorize(c, op); err != nil {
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
		u := s.Users[name]
		list = append(list, core.UserInfo{Name: name, Updated: u.Updated, SHA256Iterations: u.SHA256.Iterations, SHA512Iterations: u.SHA512.Iterations})
	}
	return list, nil
}

// PutUser keeps an existing user's tokens, but ends the user's console sessions and own tokens.
func (m manager) PutUser(ctx context.Context, c core.Caller, name, password string) error {
	if err := cmp.Or(m.admit(c), checkUserName(name)); err != nil {
		return err
	}
	u, err := newUser(password)
	if err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		d.putUser(name, u)
		return nil
	})
}

// PutSCRAM keeps the other credential only if it was set separately. Otherwise a password that the
// caller means to replace would go on working with the other mechanism.
func (m manager) PutSCRAM(ctx context.Context, c core.Caller, name string, credential core.SCRAMCredential) error {
	v, err := verifierOf(credential)
	if err := cmp.Or(m.admit(c), checkUserName(name), err); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		u := d.Users[name]
		if u.Latest == "" {
			u = user{}
		}
		*u.verifier(credential.Hash), u.Latest = v, credential.Hash.String()
		d.putUser(name, u)
		return nil
	})
}

// DeleteSCRAM implements core.SecurityAdmin.
func (m manager) DeleteSCRAM(ctx context.Context, c core.Caller, name string, hash crypto.Hash) error {
	if err := cmp.Or(m.admit(c), checkUserName(name)); err != nil {
		return err
	}
	other := crypto.SHA256
	if hash == other {
		other = crypto.SHA512
	}
	return m.change(ctx, c, func(d *document) error {
		switch u := d.Users[name]; {
		case u.verifier(hash).StoredKey == nil:
			return fmt.Errorf("SCRAM-%s credential of user %q %w", hash, name, topology.ErrNotFound)
		case u.verifier(other).StoredKey == nil:
			d.deleteUser(name)
		default:
			*u.verifier(hash), u.Latest = verifier{}, other.String()
			d.putUser(name, u)
		}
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
		d.deleteUser(name)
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
			list = append(list, m.auth.uses.current(t.TokenInfo))
		}
	}
	slices.SortFunc(list, func(a, b core.TokenInfo) int { return cmp.Or(cmp.Compare(a.User, b.User), cmp.Compare(a.ID, b.ID)) })
	return list, nil
}

// CreateToken uses defaultTokenTTL if ttl is 0.
func (m manager) CreateToken(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	if err := cmp.Or(m.admit(c), checkTokenRequest(c, user, description, ttl)); err != nil {
		return core.TokenInfo{}, "", err
	}
	created, secret := newToken("", user, description, cmp.Or(ttl, defaultTokenTTL))
	if err := m.addToken(ctx, c, &created); err != nil {
		return core.TokenInfo{}, "", err
	}
	return created.TokenInfo, secret, nil
}

// addToken stores a token or SQS key that an administrator created, and sets its creation time.
func (m manager) addToken(ctx context.Context, c core.Caller, created *apiToken) error {
	created.Created = creationTime()
	return m.change(ctx, c, func(d *document) error { return d.putToken(*created) })
}

func creationTime() time.Time { return time.Now().UTC().Truncate(time.Millisecond) }

func newTokenInfo(idPrefix, user, description string, ttl time.Duration) core.TokenInfo {
	return core.TokenInfo{
		ID: idPrefix + strings.ToLower(rand.Text()[:16]), User: user, Description: description,
		Expires: time.Now().Add(ttl).UTC().Truncate(time.Millisecond),
	}
}

func newToken(idPrefix, user, description string, ttl time.Duration) (_ apiToken, secret string) {
	info := newTokenInfo(idPrefix, user, description, ttl)
	secret = tokenPrefix + info.ID + "_" + rand.Text()
	hash := sha256.Sum256([]byte(secret))
	return apiToken{TokenInfo: info, Hash: hash[:]}, secret
}

func checkTokenRequest(c core.Caller, user, description string, ttl time.Duration) error {
	if err := checkText("description", description, 0, maxNameBytes); err != nil {
		return err
	}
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
		t, ok := d.Tokens[id]
		if !ok {
			return fmt.Errorf("token ID %w", topology.ErrNotFound)
		}
		d.revokeToken(t)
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
	return m.addACLs(ctx, c, acls, strict)
}

// AddKafkaACLs implements core.SecurityAdmin.
func (m manager) AddKafkaACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	return m.addACLs(ctx, c, acls, lenient)
}

func (m manager) addACLs(ctx context.Context, c core.Caller, acls []core.ACL, mode validation) error {
	acls, err := normalizeACLs(acls, mode)
	if err := cmp.Or(m.admit(c), err); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		for _, a := range acls {
			// Kafka's tools may add ACLs before their user, but a missing user with a * is a pattern.
			mustExist := mode == strict || strings.Contains(a.Principal, "*")
			if err := d.checkExists(a.Principal); err != nil && mustExist {
				return err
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
	acls, err := normalizeACLs(acls, stored)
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
	q.Principal, err = normalizeQuotaPrincipal(q.Principal)
	if err := cmp.Or(m.admit(c), err, checkLimits(q)); err != nil {
		return err
	}
	return m.change(ctx, c, func(d *document) error {
		if d.indexQuota(q.Principal) < 0 { // ChangeQuota may have added it before its user
			if err := d.checkExists(q.Principal); err != nil {
				return err
			}
		}
		d.putQuota(q)
		return nil
	})
}

// ChangeQuota implements core.SecurityAdmin.
func (m manager) ChangeQuota(ctx context.Context, c core.Caller, change core.QuotaChange) error {
	principal, err := normalizeQuotaPrincipal(change.Principal)
	if err := cmp.Or(m.admit(c), err); err != nil {
		return err
	}
	return m.changeWith(ctx, c, core.OpAlterConfigs, func(d *document) error {
		q := core.Quota{Principal: principal, Inherit: principal != core.AnyPrincipal}
		if i := d.indexQuota(principal); i >= 0 {
			q = d.Quotas[i]
		}
		q.ProduceBytesPerSecond = *cmp.Or(change.ProduceBytesPerSecond, &q.ProduceBytesPerSecond)
		q.FetchBytesPerSecond = *cmp.Or(change.FetchBytesPerSecond, &q.FetchBytesPerSecond)
		err := checkLimits(q)
		if err == nil && !change.ValidateOnly {
			d.putQuota(q)
		}
		return err
	})
}
