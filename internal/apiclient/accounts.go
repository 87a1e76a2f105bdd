package apiclient

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
)

// Identity is what a client authenticates as.
type Identity struct {
	Principal string
	Groups    []string // nil unless the credentials are a JWT
}

// Identity returns the client's identity.
func (c *Client) Identity(ctx context.Context) (Identity, json.RawMessage, error) {
	return getRaw[Identity](ctx, c, "/v1/whoami")
}

// WhoAmI returns the principal that the client authenticates as.
func (c *Client) WhoAmI(ctx context.Context) (string, error) {
	identity, _, err := c.Identity(ctx)
	return identity.Principal, err
}

// Users lists the users.
func (c *Client) Users(ctx context.Context) ([]core.UserInfo, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Users []core.UserInfo }](ctx, c, "/v1/users")
	return list.Users, raw, err
}

// PutUser creates a user or changes its password.
func (c *Client) PutUser(ctx context.Context, name, password string) error {
	if !utf8.ValidString(password) { // JSON encoding would alter it
		return errors.New("the password must be UTF-8 text")
	}
	return c.exec(ctx, http.MethodPut, "/v1/users/"+url.PathEscape(name), map[string]string{"password": password})
}

// DeleteUser deletes a user with its tokens, ACLs and quota.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	return c.exec(ctx, http.MethodDelete, "/v1/users/"+url.PathEscape(name), nil)
}

// Tokens lists the API tokens.
func (c *Client) Tokens(ctx context.Context) ([]core.TokenInfo, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Tokens []core.TokenInfo }](ctx, c, "/v1/tokens")
	return list.Tokens, raw, err
}

// NewToken is an API token with its secret or its SQS key, which cannot be retrieved again.
type NewToken struct {
	core.TokenInfo
	core.SQSKey
	Secret string `json:"secret,omitempty"`
}

// CreateToken creates an API token for user, or with sqs a key that signs SQS requests. A ttl of 0
// selects the broker's default.
func (c *Client) CreateToken(ctx context.Context, user, description string, ttl time.Duration, sqs bool) (NewToken, error) {
	body := map[string]any{"user": user, "description": description, "sqs": sqs}
	if ttl != 0 {
		body["ttl"] = ttl.String()
	}
	return call[NewToken](ctx, c, http.MethodPost, "/v1/tokens", body)
}

// ImportToken creates a token with a given secret, or sets the expiry and description of that token.
func (c *Client) ImportToken(ctx context.Context, r core.TokenImport) (core.TokenInfo, error) {
	return call[core.TokenInfo](ctx, c, http.MethodPost, "/v1/tokens/import", r)
}

// RevokeToken revokes an API token.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	return c.exec(ctx, http.MethodDelete, "/v1/tokens/"+url.PathEscape(id), nil)
}

type aclList struct {
	ACLs []core.ACL `json:"acls"`
}

// ACLs lists the ACLs.
func (c *Client) ACLs(ctx context.Context) ([]core.ACL, json.RawMessage, error) {
	list, raw, err := getRaw[aclList](ctx, c, "/v1/acls")
	return list.ACLs, raw, err
}

// AddACLs adds the ACLs that do not exist yet.
func (c *Client) AddACLs(ctx context.Context, acls []core.ACL) error {
	return c.exec(ctx, http.MethodPost, "/v1/acls", aclList{acls})
}

// RemoveACLs removes exact matches.
func (c *Client) RemoveACLs(ctx context.Context, acls []core.ACL) error {
	return c.exec(ctx, http.MethodPost, "/v1/acls/remove", aclList{acls})
}

// Quotas lists the quotas.
func (c *Client) Quotas(ctx context.Context) ([]core.Quota, json.RawMessage, error) {
	list, raw, err := getRaw[struct{ Quotas []core.Quota }](ctx, c, "/v1/quotas")
	return list.Quotas, raw, err
}

// PutQuota replaces a principal's quota. A quota without limits removes it.
func (c *Client) PutQuota(ctx context.Context, q core.Quota) error {
	return c.exec(ctx, http.MethodPut, "/v1/quotas", q)
}

// ApproveAccounts ends the review that follows a loss of account changes.
func (c *Client) ApproveAccounts(ctx context.Context) error {
	return c.exec(ctx, http.MethodPost, "/v1/accounts/approve", nil)
}
