package auth

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// document is the stored form of all accounts. A new field needs a feature level, because an older
// broker would drop it with its next change.
type document struct {
	Users  map[string]user     `json:"users,omitempty"`
	Tokens map[string]apiToken `json:"tokens,omitempty"` // by ID
	ACLs   []core.ACL          `json:"acls,omitempty"`
	Quotas []core.Quota        `json:"quotas,omitempty"`

	// Unreviewed means that later changes may be lost.
	Unreviewed bool `json:"unreviewed,omitempty"`
	// DecoySeed lets all brokers derive the same SCRAM salt for an unknown user, and the same key for
	// feed tokens.
	DecoySeed []byte `json:"decoySeed,omitempty"`
	// Revoked has the IDs of the managed tokens that were revoked last, oldest first.
	Revoked []string `json:"revokedTokens,omitempty"`
	// Removals says whether a user, ACL or quota was ever removed (removals.go). It needs no feature
	// level, because its absence counts as a removal.
	Removals string `json:"removals,omitempty"`
	// RemovedACLs has the digests of the allows that were removed last, oldest first (removals.go). It needs
	// no feature level, because a link of 0.10.0 copies every ACL anyway.
	RemovedACLs []string `json:"removedAcls,omitempty"`
	// RemovedUsers is the same for users. It needs no feature level, because 0.10.0 applies every user anyway.
	RemovedUsers []string `json:"removedUsers,omitempty"`
}

type user struct {
	SHA256 verifier `json:"scramSha256,omitzero"`
	SHA512 verifier `json:"scramSha512,omitzero"`
	// Latest is empty if both verifiers stem from one password. Otherwise they were set separately,
	// one may be missing, and Latest names the hash of the one that checks plain passwords.
	Latest  string    `json:"latest,omitempty"`
	Updated time.Time `json:"updated"`
}

type apiToken struct {
	core.TokenInfo
	Hash []byte `json:"sha256"` // of the secret, which is random and so needs no key derivation
	// PasswordMAC ties a session of the superuser to its password, which can change without a change
	// to the document.
	PasswordMAC []byte `json:"passwordMac,omitempty"`
	// SQSSeed makes the token an SQS key. Hash is then that of the access key ID.
	SQSSeed []byte `json:"sqsSeed,omitempty"`
	// SQSMask turns the secret that the seed yields into an imported one.
	SQSMask []byte `json:"sqsMask,omitempty"`
}

func (t apiToken) expired() bool { return !time.Now().Before(t.Expires) }

func (t apiToken) hasHashOf(secret string) bool {
	hash := sha256.Sum256([]byte(secret))
	return hmac.Equal(t.Hash, hash[:])
}

// Expired tokens are kept for a while, so that a rejection can name them.
const (
	expiredTokenMemory = 35 * 24 * time.Hour // outlasts the pause of a monthly job
	maxExpiredTokens   = 100
)

// editable returns a copy without most expired tokens. It keeps the managed ones that were valid at
// deletionTime, and some that expired shortly before.
func (d *document) editable(deletionTime time.Time) document {
	c := *d
	c.Users, c.Tokens, c.ACLs, c.Quotas = map[string]user{}, map[string]apiToken{}, slices.Clone(d.ACLs), slices.Clone(d.Quotas)
	maps.Copy(c.Users, d.Users)
	var remembered []apiToken
	for id, t := range d.Tokens {
		switch {
		case !t.expired():
			c.Tokens[id] = t
		case !t.IsManaged():
		case t.Expires.After(deletionTime):
			c.Tokens[id] = t
		case deletionTime.Sub(t.Expires) < expiredTokenMemory:
			remembered = append(remembered, t)
		}
	}
	// A stream of short-lived tokens must not displace the others.
	slices.SortFunc(remembered, func(a, b apiToken) int {
		return cmp.Or(cmp.Compare(b.Life(), a.Life()), b.Expires.Compare(a.Expires), cmp.Compare(a.ID, b.ID))
	})
	for _, t := range remembered[:min(len(remembered), maxExpiredTokens)] {
		c.Tokens[t.ID] = t
	}
	return c
}

// putToken adds or replaces a managed token.
func (d *document) putToken(t apiToken) error {
	others := 0
	for _, other := range d.Tokens {
		if other.User == t.User && other.ID != t.ID && other.IsManaged() && !other.expired() {
			others++
		}
	}
	if others >= maxTokensPerUser {
		return fmt.Errorf("%w: user %q has reached the limit of %d tokens", topology.ErrConflict, t.User, maxTokensPerUser)
	}
	d.Tokens[t.ID] = t
	return d.checkExists(userPrefix + t.User)
}

const maxRevokedTokens = 1000

// rememberRevoked keeps a token from being imported again, as the next apply of its file would do.
func (d *document) rememberRevoked(id string) {
	excess := max(len(d.Revoked)+1-maxRevokedTokens, 0)
	d.Revoked = slices.Concat(d.Revoked[excess:], []string{id}) // snapshots share the old slice
}

func (d *document) wasRevoked(id string) bool { return slices.Contains(d.Revoked, id) }

// putUser also ends the user's console sessions and own tokens.
func (d *document) putUser(name string, u user) {
	u.Updated = time.Now().UTC().Truncate(time.Second)
	d.Users[name] = u
	maps.DeleteFunc(d.Tokens, func(_ string, t apiToken) bool { return t.isSessionOf(name) || t.User == name && t.isOwn() })
}

// deleteUser also revokes the user's tokens. They displace no earlier revocation, whose token may have
// leaked. If not all can be remembered, those that expire last are.
func (d *document) deleteUser(name string) {
	delete(d.Users, name)
	earlier := d.Revoked
	d.Revoked = nil
	byExpiry := func(a, b apiToken) int { return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID)) }
	for _, t := range slices.SortedFunc(maps.Values(d.Tokens), byExpiry) {
		if t.User == name {
			d.revokeToken(t)
		}
	}
	excess := max(len(d.Revoked)+len(earlier)-maxRevokedTokens, 0)
	d.Revoked = slices.Concat(d.Revoked, earlier)[excess:]
}

func (d *document) indexQuota(principal string) int {
	return slices.IndexFunc(d.Quotas, func(q core.Quota) bool { return q.Principal == principal })
}

// putQuota replaces a principal's quota, or removes it if q is empty.
func (d *document) putQuota(q core.Quota) {
	d.Quotas = slices.DeleteFunc(d.Quotas, func(old core.Quota) bool { return old.Principal == q.Principal })
	if !q.IsEmpty() {
		d.Quotas = append(d.Quotas, q)
		slices.SortFunc(d.Quotas, func(a, b core.Quota) int { return cmp.Compare(a.Principal, b.Principal) })
	}
}

// markUnreviewed sets Unreviewed in an encoded document.
func markUnreviewed(encoded []byte) ([]byte, error) {
	var d document
	if err := json.Unmarshal(encoded, &d); err != nil {
		return nil, fmt.Errorf("decode accounts: %w", err)
	}
	d.Unreviewed = true
	d.Removals = someRemovals // the lost changes may have been removals
	return json.Marshal(d)
}

// snapshot is an immutable, decoded document.
type snapshot struct {
	document
	encoded []byte
	digest  digest
	policy  core.Policy
	allowed map[string]bool // the principals that an ACL allows something
}

// openPolicy is what anonymous callers may do while authentication is optional.
var openPolicy = core.Policy{ACLs: []core.ACL{
	{Principal: core.Anonymous, Resource: core.ResourceTopic, Name: "*", Operation: core.OpAll},
	{Principal: core.Anonymous, Resource: core.ResourceGroup, Name: "*", Operation: core.OpAll},
	{Principal: core.Anonymous, Resource: core.ResourceTransactionalID, Name: "*", Operation: core.OpAll},
	{Principal: core.Anonymous, Resource: core.ResourceSubject, Name: "*", Operation: core.OpAll},
	{Principal: core.Anonymous, Resource: core.ResourceCluster, Operation: core.OpAll},
}}

func newSnapshot(encoded []byte, optional bool) (*snapshot, error) {
	s := &snapshot{encoded: encoded, digest: sha256.Sum256(encoded)}
	if err := json.Unmarshal(encoded, &s.document); err != nil {
		return nil, fmt.Errorf("decode accounts: %w", err)
	}
	s.policy = core.Policy{ACLs: s.ACLs, Quotas: s.Quotas}
	s.allowed = map[string]bool{}
	for _, acl := range s.ACLs {
		if !acl.Deny {
			s.allowed[acl.Principal] = true
		}
	}
	if optional {
		// Stored ACLs for Anonymous wait for required mode: Policy could not honor a deny while
		// the accounts are unavailable.
		named := slices.DeleteFunc(slices.Clone(s.ACLs), func(a core.ACL) bool { return a.Principal == core.Anonymous })
		s.policy.ACLs = append(named, openPolicy.ACLs...)
	}
	return s, nil
}
