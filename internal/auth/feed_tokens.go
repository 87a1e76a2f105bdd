package auth

import (
	"cmp"
	"context"
	"crypto"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// A feed token is core.FeedTokenPrefix and a JWT that a broker has signed. Nothing is stored for it, so
// a backend can create one for each visitor.
//
//  1. Every broker derives the signing key from the superuser's password and document.DecoySeed. The
//     password is not in the data, so a disk or a backup is not enough to sign. The seed keeps a
//     visitor from using its token to guess the password.
//  2. The token names the credential that created it, its parent, and has a MAC of what the accounts
//     store for that parent. It is valid only while they store the same, and the parent has not expired.
//  3. The accounts store nothing for a JWT or a certificate. Its expiry limits that of the token,
//     which therefore cannot outlive the groups that it carries.
//  4. The holder acts as the parent's principal, so ACLs apply as they change.
//
// A key that is derived from the parent's own secret would need no shared one. But the token would have
// to carry what the accounts lack, so any visitor with a backup could sign.
type feedClaims struct {
	Principal string    `json:"sub"`
	Subject   string    `json:"dn,omitempty"`       // of a parent certificate
	Groups    []string  `json:"groups,omitempty"`   // of a parent JWT
	NeedsACL  bool      `json:"needsAcl,omitempty"` // as a parent JWT does
	Topic     string    `json:"topic"`
	TopicID   uuid.UUID `json:"topicId"`
	Key       string    `json:"key"`
	Expires   int64     `json:"exp"` // Unix seconds
	ParentID  string    `json:"parent,omitempty"`
	ParentMAC []byte    `json:"parentMac"`
}

// verifiedFeed spares an open stream the parsing of its token every second.
type verifiedFeed struct {
	grant    *core.FeedGrant
	expires  time.Time // the earlier of the token's and its parent's expiry
	accounts digest    // the entry holds for this document
	password digest    // and for this session key of the superuser
}

const parentMACBytes = 12

var (
	errFeedParent = fmt.Errorf("%w: a console session or a short-lived token cannot create tokens", topology.ErrForbidden)

	errExpiredFeed = &core.RejectedToken{Rejection: errBadToken, Reason: "expired"}
)

// CreateFeedToken implements core.SecurityAdmin.
func (m manager) CreateFeedToken(ctx context.Context, c core.Caller, scope core.FeedScope, ttl time.Duration) (core.FeedToken, error) {
	if err := cmp.Or(m.admit(c), checkFeedRequest(c, scope.Key, ttl)); err != nil {
		return core.FeedToken{}, err
	}
	s, err := m.store.seeded(ctx)
	if err != nil {
		return core.FeedToken{}, err
	}
	key, err := m.auth.feedKey(s, m.auth.superuser.login.Load())
	if err != nil {
		return core.FeedToken{}, err
	}
	// The caller logs in again after s and the key were read. Otherwise a request that races a change of
	// password could get a token for the new one.
	if _, err := m.auth.Authenticate(ctx, *c.Login); err != nil {
		return core.FeedToken{}, err
	}

	claims := feedClaims{Principal: c.Principal, Subject: c.Origin.Subject, Topic: scope.Topic, TopicID: scope.TopicID, Key: scope.Key}
	claims.Groups = c.Origin.Groups.Names()
	claims.NeedsACL = m.auth.needsACL(c.Principal, c.Login.Token)
	if strings.HasPrefix(c.Login.Token, tokenPrefix) {
		claims.ParentID = tokenID(c.Login.Token)
	}
	claims.ParentMAC = s.parentMAC(key, &claims)
	parentExpiry := m.auth.Expiry(*c.Login)
	if strings.HasPrefix(c.Principal, certPrefix) {
		parentExpiry = c.Login.Certificate.NotAfter
	}
	claims.Expires = earlier(time.Now().Add(cmp.Or(ttl, defaultOwnTokenTTL)), parentExpiry).Unix()

	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: key}, nil)
	if err != nil {
		return core.FeedToken{}, err
	}
	signed, err := jwt.Signed(signer).Claims(claims).Serialize()
	if err != nil {
		return core.FeedToken{}, err
	}
	return core.FeedToken{Topic: scope.Topic, Key: scope.Key, Expires: time.Unix(claims.Expires, 0).UTC(), Secret: core.FeedTokenPrefix + signed}, nil
}

func checkFeedRequest(c core.Caller, key string, ttl time.Duration) error {
	switch {
	case c.Login == nil, c.Feed != nil, isShortLivedToken(c.Login.Token):
		return errFeedParent
	case ttl != 0 && ttl < time.Second, ttl > maxOwnTokenTTL:
		return invalid("ttl: must be between 1s and %s for a feed token", units.FormatDuration(maxOwnTokenTTL))
	case strings.ContainsRune(key, utf8.RuneError): // JSON decoding turns different invalid keys into this one
		return invalid("key: must be valid UTF-8, without U+FFFD")
	}
	return checkText("key", key, 1, maxNameBytes)
}

// earlier returns the earlier of t and limit. A zero limit is none.
func earlier(t, limit time.Time) time.Time {
	if !limit.IsZero() && limit.Before(t) {
		return limit
	}
	return t
}

// seeded is like current, but first stores the seed in a cluster that has never had a user.
func (s *store) seeded(ctx context.Context) (*snapshot, error) {
	current, err := s.current()
	if err != nil || current.DecoySeed != nil {
		return current, err
	}
	err = s.change(ctx, func(d *document) error {
		if d.Unreviewed {
			return ErrReviewRequired
		}
		if d.DecoySeed == nil {
			d.DecoySeed = []byte(rand.Text())
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.refresh(ctx)
}

// feedKey returns the signing key. It is as slow to derive as a user's verifier, because the seed and a
// token together allow offline guessing of the password.
func (a *authenticator) feedKey(s *snapshot, admin *superuserLogin) ([]byte, error) {
	id := digest(sign(crypto.SHA256, admin.sessionKey[:], s.DecoySeed))
	key, ok := a.feedKeys.get(id)
	if ok {
		return key, nil
	}
	salt := append([]byte("feed tokens "), s.DecoySeed...)
	key, err := pbkdf2.Key(sha256.New, string(admin.sessionKey[:]), salt, scramIterations, sha256.Size)
	if err == nil {
		a.feedKeys.put(id, key)
	}
	return key, err
}

// parentMAC covers what the accounts store for a token's parent, so it changes when the parent is
// replaced. It is nil if the parent is gone. The superuser's password is not stored, but the key
// changes with it.
func (d *document) parentMAC(key []byte, claims *feedClaims) []byte {
	stored := []byte("parent ") // a JWT's signed text has no space
	name, isUser := strings.CutPrefix(claims.Principal, userPrefix)
	switch {
	case claims.ParentID != "":
		t, exists := d.Tokens[claims.ParentID]
		if !exists {
			return nil
		}
		stored = strconv.AppendInt(append(stored, t.Hash...), t.Created.UnixMilli(), 10) // a secret can be imported again
	case isUser && name != superuserName:
		u, exists := d.Users[name]
		if !exists {
			return nil
		}
		stored = slices.Concat(stored, u.SHA256.StoredKey, u.SHA512.StoredKey)
	}
	return sign(crypto.SHA256, key, stored)[:parentMACBytes]
}

// AuthenticateFeed verifies a feed token. Repeating a successful call is cheap. The caller must not
// modify the result.
func (a *authenticator) AuthenticateFeed(secret string) (*core.FeedGrant, error) {
	s, err := a.store.current()
	if err != nil {
		return nil, err
	}
	admin := a.superuser.login.Load()
	id := sha256.Sum256([]byte(secret))
	v, ok := a.feeds.get(id)
	isCurrent := ok && v.accounts == s.digest && v.password == admin.sessionKey
	if !isCurrent {
		v, err = a.verifyFeed(s, admin, secret)
		if err != nil {
			return nil, err
		}
		a.feeds.put(id, v)
	}
	if !time.Now().Before(v.expires) {
		return nil, errExpiredFeed
	}
	return v.grant, nil
}

// verifyFeed checks all but the expiry.
func (a *authenticator) verifyFeed(s *snapshot, admin *superuserLogin, secret string) (verifiedFeed, error) {
	if len(secret) > maxJWTBytes || s.DecoySeed == nil {
		return verifiedFeed{}, errBadToken
	}
	key, err := a.feedKey(s, admin)
	if err != nil {
		return verifiedFeed{}, err
	}
	parsed, err := jwt.ParseSigned(strings.TrimPrefix(secret, core.FeedTokenPrefix), []jose.SignatureAlgorithm{jose.HS256})
	if err != nil {
		return verifiedFeed{}, &core.RejectedToken{Rejection: errBadToken, Reason: "malformed"}
	}
	var claims feedClaims
	if parsed.Claims(key, &claims) != nil {
		return verifiedFeed{}, &core.RejectedToken{Rejection: errBadToken, Reason: "signature"}
	}
	parentMAC := s.parentMAC(key, &claims)
	if parentMAC == nil || !hmac.Equal(claims.ParentMAC, parentMAC) {
		return verifiedFeed{}, errBadToken
	}
	if claims.NeedsACL && !s.allowed[claims.Principal] {
		return verifiedFeed{}, errBadToken
	}
	scope := core.FeedScope{Topic: claims.Topic, TopicID: claims.TopicID, Key: claims.Key}
	return verifiedFeed{
		grant:    &core.FeedGrant{FeedScope: scope, Principal: claims.Principal, Subject: claims.Subject, Groups: core.NewUserGroups(claims.Groups...)},
		expires:  earlier(time.Unix(claims.Expires, 0), s.Tokens[claims.ParentID].Expires),
		accounts: s.digest,
		password: admin.sessionKey,
	}, nil
}
