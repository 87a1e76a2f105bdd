package auth

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// An own token is an API token that a user created without permission to manage accounts, usually
// for a browser. Its ID is own-RANDOM if a password created it, and own-PARENT-RANDOM if the token
// with the ID PARENT did.
const (
	ownPrefix              = core.OwnTokenPrefix
	defaultOwnTokenTTL     = 15 * time.Minute
	maxOwnTokenTTL         = time.Hour
	maxOwnDescriptionBytes = 64

	// Once all users hold sharedOwnTokens, each may have only reservedOwnTokens. That leaves most of
	// maxDocumentBytes to administrators.
	sharedOwnTokens   = 1000
	reservedOwnTokens = 2
)

func (t apiToken) isOwn() bool { return strings.HasPrefix(t.ID, ownPrefix) }

// isShortLivedToken reports whether secret is that of an own token or a console session.
func isShortLivedToken(secret string) bool {
	return strings.HasPrefix(secret, tokenPrefix+ownPrefix) || strings.HasPrefix(secret, tokenPrefix+sessionPrefix)
}

// CreateOwnToken implements core.SecurityAdmin. A stolen own token cannot prolong itself.
func (m manager) CreateOwnToken(ctx context.Context, c core.Caller, description string, ttl time.Duration) (core.TokenInfo, string, error) {
	user, isUser := strings.CutPrefix(c.Principal, userPrefix)
	err := cmp.Or(m.admit(c), checkText("description", description, 0, maxOwnDescriptionBytes))
	switch {
	case err != nil:
	case !isUser, c.Login == nil, isShortLivedToken(c.Login.Token):
		err = fmt.Errorf("%w: creating a token needs a password, or an API token from an administrator", topology.ErrForbidden)
	case ttl < 0 || ttl > maxOwnTokenTTL:
		err = fmt.Errorf("%w: a ttl above %s needs alter on the cluster", topology.ErrForbidden, units.FormatDuration(maxOwnTokenTTL))
	}
	if err != nil {
		return core.TokenInfo{}, "", err
	}
	prefix, parentID := ownPrefix, ""
	if strings.HasPrefix(c.Login.Token, tokenPrefix) {
		parentID = tokenID(c.Login.Token)
		prefix += parentID + "-"
	}
	created, secret := newToken(prefix, user, description, cmp.Or(ttl, defaultOwnTokenTTL))
	err = m.store.change(ctx, func(d *document) error {
		if err := cmp.Or(m.auth.recheck(d, c.Login), d.admitOwnToken(user)); err != nil {
			return err
		}
		if parent, ok := d.Tokens[parentID]; ok && parent.Expires.Before(created.Expires) {
			created.Expires = parent.Expires
		}
		d.Tokens[created.ID] = created
		return nil
	})
	if err != nil {
		return core.TokenInfo{}, "", err
	}
	return created.TokenInfo, secret, nil
}

func (d *document) admitOwnToken(user string) error {
	all, held := 0, 0
	for _, t := range d.Tokens {
		if t.isOwn() {
			all++
			if t.User == user {
				held++
			}
		}
	}
	if held >= maxTokensPerUser || held >= reservedOwnTokens && all >= sharedOwnTokens {
		return fmt.Errorf("%w: user %q has reached the limit of %d short-lived tokens; reuse one until it expires", topology.ErrConflict, user, held)
	}
	return nil
}

// limitOwnTokens keeps the own tokens that parent has created from outliving it.
func (d *document) limitOwnTokens(parent apiToken) {
	for id, t := range d.Tokens {
		if strings.HasPrefix(id, ownPrefix+parent.ID+"-") && t.Expires.After(parent.Expires) {
			t.Expires = parent.Expires
			d.Tokens[id] = t
		}
	}
}

// revokeToken also revokes the own tokens that t created. A managed token cannot be imported again.
func (d *document) revokeToken(t apiToken) {
	maps.DeleteFunc(d.Tokens, func(id string, _ apiToken) bool { return id == t.ID || strings.HasPrefix(id, ownPrefix+t.ID+"-") })
	if t.IsManaged() {
		d.rememberRevoked(t.ID)
	}
}
