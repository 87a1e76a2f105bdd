package auth

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A console session is an API token whose ID has sessionPrefix. Every broker therefore accepts it,
// and it is listed and revoked like any other token.
const (
	sessionPrefix      = core.SessionTokenPrefix
	sessionTTL         = 12 * time.Hour
	maxSessionsPerUser = 20
)

// The superuser can also sign in while the accounts are unavailable. That session exists only in the
// memory of one broker.
const (
	localSessionPrefix = sessionPrefix + "local-"
	localSessionTTL    = time.Hour
)

func (t apiToken) isSessionOf(user string) bool {
	return t.User == user && strings.HasPrefix(t.ID, sessionPrefix)
}

// OpenSession returns a token for a caller who logged in with a password, unless that has changed
// since. At the limit it replaces the user's oldest session.
func (m manager) OpenSession(ctx context.Context, c core.Caller) (string, error) {
	var secret string
	_, err := m.store.current()
	if err == nil {
		secret, err = m.storeSession(ctx, c.Login)
	}
	if c.Principal != core.Superuser || !isAny(err, topology.ErrUnavailable, topology.ErrOutcomeUnknown, topology.ErrDiskFull) {
		return secret, err
	}
	session, secret := newToken(localSessionPrefix, superuserName, "", localSessionTTL)
	session.PasswordMAC = passwordMAC(sessionKeyOf(c.Login.Password), secret)
	m.auth.localSessions.put(session.ID, session)
	return secret, nil
}

func (m manager) storeSession(ctx context.Context, cr *core.Credentials) (string, error) {
	user := cr.User
	session, secret := newToken(sessionPrefix, user, "console session", sessionTTL)
	if user == superuserName {
		session.PasswordMAC = passwordMAC(sessionKeyOf(cr.Password), secret)
	}
	err := m.store.change(ctx, func(d *document) error {
		if err := m.auth.recheck(d, cr); err != nil {
			return err
		}
		open := slices.DeleteFunc(slices.Collect(maps.Values(d.Tokens)), func(t apiToken) bool { return !t.isSessionOf(user) })
		if len(open) >= maxSessionsPerUser {
			delete(d.Tokens, slices.MinFunc(open, func(a, b apiToken) int { return a.Expires.Compare(b.Expires) }).ID)
		}
		d.Tokens[session.ID] = session
		return nil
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
	id := tokenID(secret)
	if t, local := m.auth.localSessions.get(id); local {
		if _, invalid := m.auth.tokenPrincipal(t, secret); invalid == nil {
			m.auth.localSessions.put(id, apiToken{})
		}
		return nil
	}
	s, err := m.store.latest()
	if err != nil {
		return err
	}
	if _, invalid := m.auth.tokenPrincipal(s.Tokens[id], secret); invalid != nil {
		return nil
	}
	return m.store.change(ctx, func(d *document) error {
		delete(d.Tokens, id)
		return nil
	})
}
