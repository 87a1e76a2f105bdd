package core

import (
	"fmt"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The warning about a token scales with its life, so that a token that is replaced in time causes none.
const (
	// maxExpiryWarning is how long before its expiry a token is reported, at most.
	maxExpiryWarning = 7 * 24 * time.Hour
	// maxShortLife is the life up to which a token is presumably meant to run out.
	maxShortLife = 24 * time.Hour
	// minUseMemory lets a daily job keep its token in use, unless that is short-lived.
	minUseMemory = 48 * time.Hour
)

// TokenInfo describes an API token, without its secret.
type TokenInfo struct {
	ID          string    `json:"id"`
	User        string    `json:"user"`
	Description string    `json:"description,omitempty"`
	Expires     time.Time `json:"expires"`
	// Created is zero for an own token, a console session and a token that was stored without it.
	Created time.Time `json:"created,omitzero"`
	// LastUsed can be up to an hour behind. It is zero if no use was recorded.
	LastUsed time.Time `json:"lastUsed,omitzero"`
	// SQS marks an SQS key, which signs requests and is no bearer token.
	SQS bool `json:"sqs,omitempty"`
}

// The IDs of tokens that no administrator has created begin with one of these.
const (
	OwnTokenPrefix     = "own-"
	SessionTokenPrefix = "console-"
)

// IsManaged reports whether an administrator has created t, and so must replace it before it expires.
func (t TokenInfo) IsManaged() bool {
	return !strings.HasPrefix(t.ID, OwnTokenPrefix) && !strings.HasPrefix(t.ID, SessionTokenPrefix)
}

// Life returns how long t is valid in all. It is centuries if the time of its creation is unknown.
func (t TokenInfo) Life() time.Duration { return t.Expires.Sub(t.Created) }

// IsShortLived reports whether t is known to be valid for at most a day.
func (t TokenInfo) IsShortLived() bool { return t.Life() <= maxShortLife }

// IsInUse reports whether a managed token was used within a quarter of its life. A token without
// Created always counts, because its earlier uses are unknown.
func (t TokenInfo) IsInUse(now time.Time) bool {
	if !t.IsManaged() || !now.Before(t.Expires) {
		return false
	}
	memory := t.Life() / 4
	if !t.IsShortLived() {
		memory = max(memory, minUseMemory)
	}
	return t.Created.IsZero() || now.Sub(t.LastUsed) <= memory
}

// ExpiresSoon reports whether t is in use, and has at most a week and a quarter of its life left.
func (t TokenInfo) ExpiresSoon(now time.Time) bool {
	return t.IsInUse(now) && t.Expires.Sub(now) <= min(t.Life()/4, maxExpiryWarning)
}

// TokenSecret is a bearer token or an SQS key. No part of it may be logged.
type TokenSecret struct {
	Secret string `json:"secret,omitempty"`
	SQSKey
}

// TokenImport is a token whose secret the caller supplies, so that several clusters can accept it.
type TokenImport struct {
	TokenSecret
	User        string    `json:"user"`
	Description string    `json:"description,omitempty"` // "" keeps that of an existing token
	Expires     time.Time `json:"expires"`
	DryRun      bool      `json:"dryRun,omitempty"`
}

// ExpiredToken is the error for the right secret of an expired token, or the right access key ID of an
// expired SQS key. It matches topology.ErrUnauthenticated.
type ExpiredToken struct {
	TokenInfo
	Rejection error // the error for a token that is no longer stored
}

// Error omits the user of an SQS key, because an access key ID proves no identity.
func (e *ExpiredToken) Error() string {
	at := e.Expires.UTC().Format(time.RFC3339)
	if e.SQS {
		return fmt.Sprintf("%v: the SQS key %s expired at %s", topology.ErrUnauthenticated, e.ID, at)
	}
	return fmt.Sprintf("%v: the token %s of user %q expired at %s", topology.ErrUnauthenticated, e.ID, e.User, at)
}

func (e *ExpiredToken) Unwrap() error { return e.Rejection }

// RejectedToken tells the audit log why a bearer token was rejected. The client sees only Rejection.
type RejectedToken struct {
	Rejection error  // matches topology.ErrUnauthenticated
	Reason    string // a constant, such as "issuer"
	Claim     string // the JWT's value that failed the check, if any; unverified, and of any length
}

func (e *RejectedToken) Error() string { return e.Rejection.Error() }
func (e *RejectedToken) Unwrap() error { return e.Rejection }

// VerifiedJWT is what a trusted issuer has stated in a JWT.
type VerifiedJWT struct {
	Subject string
	Groups  []string
	Expires time.Time // when the token stops being accepted
	// NeedsACL is set if the issuer is trusted without being configured. The subject may then log in only
	// if an ACL names it, because an ACL for AnyPrincipal was not written with it in mind.
	NeedsACL bool
}
