package auth

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"
)

// A console session is an API token whose ID has sessionPrefix. Every broker therefore accepts it,
// and it is listed and revoked like any other token.
const (
	sessionPrefix      = "console-"
	sessionTTL         = 12 * time.Hour
	maxSessionsPerUser = 20
)

func (t apiToken) isSessionOf(user string) bool {
	return t.User == user && strings.HasPrefix(t.ID, sessionPrefix)
}

// OpenSession returns a token for a user whom the caller has authenticated by password. At the limit
// it replaces the user's oldest session.
func (m manager) OpenSession(ctx context.Context, user string) (string, error) {
	session, secret := newToken(sessionPrefix, user, "console session", sessionTTL)
	err := m.store.change(ctx, func(d *document) error {
		open := slices.DeleteFunc(slices.Collect(maps.Values(d.Tokens)), func(t apiToken) bool { return !t.isSessionOf(user) })
		if len(open) >= maxSessionsPerUser {
			delete(d.Tokens, slices.MinFunc(open, func(a, b apiToken) int { return a.Expires.Compare(b.Expires) }).ID)
		}
		d.Tokens[session.ID] = session
		return d.checkExists(userPrefix + user)
	})
	if err != nil {
		return "", err
	}
	return secret, nil
}

// CloseSession revokes a valid session, and ignores any other secret.
func (m manager) CloseSession(ctx context.Context, secret string) error {
	if !strings.HasPrefix(secret, tokenPrefix+sessionPrefix) {
		return nil
	}
	s, err := m.store.current()
	if err != nil {
		return err
	}
	if _, invalid := tokenPrincipal(s, secret); invalid != nil {
		return nil
	}
	return m.store.change(ctx, func(d *document) error {
		delete(d.Tokens, tokenID(secret))
		return nil
	})
}
