package access

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

type securityAdmin struct {
	g    *Guard
	next core.SecurityAdmin
}

func (w securityAdmin) ListUsers(ctx context.Context, c core.Caller) ([]core.UserInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.ListUsers(ctx, c)
}

func (w securityAdmin) PutUser(ctx context.Context, c core.Caller, name, password string) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.PutUser(ctx, c, name, password)
	w.g.audit.changed(c, "put-user", name, nil, err)
	return err
}

func (w securityAdmin) DeleteUser(ctx context.Context, c core.Caller, name string) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.DeleteUser(ctx, c, name)
	w.g.audit.changed(c, "delete-user", name, nil, err)
	return err
}

func (w securityAdmin) ListTokens(ctx context.Context, c core.Caller) ([]core.TokenInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.ListTokens(ctx, c)
}

func (w securityAdmin) CreateToken(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return core.TokenInfo{}, "", err
	}
	info, secret, err := w.next.CreateToken(ctx, c, user, description, ttl)
	w.g.audit.changed(c, "create-token", user, info, err)
	return info, secret, err
}

func (w securityAdmin) RevokeToken(ctx context.Context, c core.Caller, id string) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.RevokeToken(ctx, c, id)
	if err != nil {
		id = "" // the caller may have passed the secret instead
	}
	w.g.audit.changed(c, "revoke-token", id, nil, err)
	return err
}

func (w securityAdmin) ListACLs(ctx context.Context, c core.Caller) ([]core.ACL, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.ListACLs(ctx, c)
}

func (w securityAdmin) AddACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.AddACLs(ctx, c, acls)
	w.g.audit.changed(c, "add-acls", "", acls, err)
	return err
}

func (w securityAdmin) RemoveACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.RemoveACLs(ctx, c, acls)
	w.g.audit.changed(c, "remove-acls", "", acls, err)
	return err
}

func (w securityAdmin) ListQuotas(ctx context.Context, c core.Caller) ([]core.Quota, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.ListQuotas(ctx, c)
}

func (w securityAdmin) PutQuota(ctx context.Context, c core.Caller, q core.Quota) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.PutQuota(ctx, c, q)
	w.g.audit.changed(c, "put-quota", q.Principal, q, err)
	return err
}

func (w securityAdmin) ApproveAccounts(ctx context.Context, c core.Caller) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.ApproveAccounts(ctx, c)
	w.g.audit.changed(c, "approve-accounts", "", nil, err)
	return err
}
