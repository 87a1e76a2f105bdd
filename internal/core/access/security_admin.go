package access

import (
	"cmp"
	"context"
	"crypto"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

type securityAdmin struct {
	g      *Guard
	next   core.SecurityAdmin
	topics core.Fetcher
}

// authorizeList permits a caller who has alter on the cluster, or the narrower permission that Kafka
// requires for a list.
func (w securityAdmin) authorizeList(c core.Caller, list opSet) error {
	if gr, err := w.g.grantsOf(c); err != nil || gr.on(core.ResourceCluster, "")&list != 0 {
		return err
	}
	return w.g.Authorize(c, core.OpAlter, core.ResourceCluster, "")
}

func (w securityAdmin) ListUsers(ctx context.Context, c core.Caller) ([]core.UserInfo, error) {
	if err := w.authorizeList(c, canListAccounts); err != nil {
		return nil, err
	}
	return w.next.ListUsers(ctx, c)
}

func (w securityAdmin) PutUser(ctx context.Context, c core.Caller, name, password string) error {
	return w.g.administer(c, "put-user", name, nil, func() error { return w.next.PutUser(ctx, c, name, password) })
}

func (w securityAdmin) DeleteUser(ctx context.Context, c core.Caller, name string) error {
	return w.g.administer(c, "delete-user", name, nil, func() error { return w.next.DeleteUser(ctx, c, name) })
}

func (w securityAdmin) PutSCRAM(ctx context.Context, c core.Caller, name string, credential core.SCRAMCredential) error {
	return w.g.administer(c, "put-scram", name, credential.Hash.String(), func() error {
		return w.next.PutSCRAM(ctx, c, name, credential)
	})
}

func (w securityAdmin) DeleteSCRAM(ctx context.Context, c core.Caller, name string, hash crypto.Hash) error {
	return w.g.administer(c, "delete-scram", name, hash.String(), func() error { return w.next.DeleteSCRAM(ctx, c, name, hash) })
}

func (w securityAdmin) ListTokens(ctx context.Context, c core.Caller) ([]core.TokenInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return nil, err
	}
	return w.next.ListTokens(ctx, c)
}

func (w securityAdmin) CreateToken(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	if c.Principal == "User:"+user && !w.g.Permits(c, core.OpAlter, core.ResourceCluster, "") {
		return w.CreateOwnToken(ctx, c, description, ttl)
	}
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return core.TokenInfo{}, "", err
	}
	info, secret, err := w.next.CreateToken(ctx, c, user, description, ttl)
	w.g.audit.changed(c, "create-token", user, info, err)
	return info, secret, err
}

// CreateOwnToken needs no permission, because the token has only those of its creator.
func (w securityAdmin) CreateOwnToken(ctx context.Context, c core.Caller, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	info, secret, err := w.next.CreateOwnToken(ctx, c, description, ttl)
	w.g.audit.changed(c, "create-token", strings.TrimPrefix(c.Principal, "User:"), info, err)
	return info, secret, err
}

// CreateFeedToken is audited like a read, only if it is denied: it changes nothing, and runs for each visitor.
func (w securityAdmin) CreateFeedToken(ctx context.Context, c core.Caller, scope core.FeedScope, ttl time.Duration) (core.FeedToken, error) {
	if err := w.g.authorizeRead(c, scope.Topic); err != nil {
		return core.FeedToken{}, err
	}
	t, err := w.topics.FindTopic(ctx, c, scope.Topic)
	if err != nil {
		return core.FeedToken{}, err
	}
	scope.TopicID = t.ID
	if !c.Origin.Groups.IsZero() { // the token carries them, and its holder can read it
		c.Origin.Groups, err = w.g.readersAmong(c, scope.Topic)
		if err != nil {
			return core.FeedToken{}, err
		}
	}
	return w.next.CreateFeedToken(ctx, c, scope, ttl)
}

func (w securityAdmin) CreateSQSKey(ctx context.Context, c core.Caller, user, description string, ttl time.Duration) (core.TokenInfo, core.SQSKey, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return core.TokenInfo{}, core.SQSKey{}, err
	}
	info, key, err := w.next.CreateSQSKey(ctx, c, user, description, ttl)
	w.g.audit.changed(c, "create-token", user, info, err)
	return info, key, err
}

func (w securityAdmin) ImportToken(ctx context.Context, c core.Caller, r core.TokenImport) (core.TokenInfo, error) {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return core.TokenInfo{}, err
	}
	info, err := w.next.ImportToken(ctx, c, r)
	if !r.DryRun {
		w.g.audit.changed(c, "import-token", info.User, info, err) // r.User may be a misplaced secret
	}
	return info, err
}

func (w securityAdmin) RevokeToken(ctx context.Context, c core.Caller, id string) error {
	if err := w.g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	id = cmp.Or(core.AccessKeyTokenID(id), id) // an SQS key is better known by its access key ID
	err := w.next.RevokeToken(ctx, c, id)
	if err != nil {
		id = "" // the caller may have passed the secret instead
	}
	w.g.audit.changed(c, "revoke-token", id, nil, err)
	return err
}

func (w securityAdmin) ListACLs(ctx context.Context, c core.Caller) ([]core.ACL, error) {
	if err := w.authorizeList(c, canListAccounts); err != nil {
		return nil, err
	}
	return w.next.ListACLs(ctx, c)
}

func (w securityAdmin) AddACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	return w.g.administer(c, "add-acls", "", acls, func() error { return w.next.AddACLs(ctx, c, acls) })
}

func (w securityAdmin) AddKafkaACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	return w.g.administer(c, "add-acls", "", acls, func() error { return w.next.AddKafkaACLs(ctx, c, acls) })
}

func (w securityAdmin) RemoveACLs(ctx context.Context, c core.Caller, acls []core.ACL) error {
	return w.g.administer(c, "remove-acls", "", acls, func() error { return w.next.RemoveACLs(ctx, c, acls) })
}

func (w securityAdmin) ListQuotas(ctx context.Context, c core.Caller) ([]core.Quota, error) {
	if err := w.authorizeList(c, canListQuotas); err != nil {
		return nil, err
	}
	return w.next.ListQuotas(ctx, c)
}

func (w securityAdmin) PutQuota(ctx context.Context, c core.Caller, q core.Quota) error {
	return w.g.administer(c, "put-quota", q.Principal, q, func() error { return w.next.PutQuota(ctx, c, q) })
}

func (w securityAdmin) ChangeQuota(ctx context.Context, c core.Caller, change core.QuotaChange) error {
	if err := w.g.Authorize(c, core.OpAlterConfigs, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := w.next.ChangeQuota(ctx, c, change)
	if !change.ValidateOnly {
		w.g.audit.changed(c, "change-quota", change.Principal, change, err)
	}
	return err
}

func (w securityAdmin) ApproveAccounts(ctx context.Context, c core.Caller) error {
	return w.g.administer(c, "approve-accounts", "", nil, func() error { return w.next.ApproveAccounts(ctx, c) })
}
