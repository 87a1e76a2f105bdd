package core

import (
	"context"
	"crypto"
	"crypto/x509"
	"net/netip"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Well-known principals. Others are "User:NAME" for a password or API token, "Cert:NAME" for a
// client certificate and "OIDC:SUBJECT" for a JWT, so that no issuer can impersonate another. As in
// Kafka, ACLs and quotas can also name a certificate's subject, as in "User:CN=app,O=example". That
// is unambiguous, because user names have no "=". An ACL can also name a user group; see GroupPrefix.
const (
	// Anonymous names a caller without credentials in ACLs and quotas.
	Anonymous = "User:ANONYMOUS"
	// Superuser is the bootstrap user, which ACLs and quotas do not restrict.
	Superuser = "User:admin"
	// AnyPrincipal matches every authenticated principal, but not Anonymous.
	AnyPrincipal = "*"
)

// OIDCPrefix begins the principal of a JWT.
const OIDCPrefix = "OIDC:"

// Credentials are what a client presented. A certificate counts only if there is nothing else.
type Credentials struct {
	User, Password string
	SCRAM          *SCRAMProof       // instead of Password
	Token          string            // API token or JWT
	Signature      *SignatureV4      // made with an SQS key
	Certificate    *x509.Certificate // verified by the TLS handshake
	RemoteAddr     string            // for the failed-login limit and the audit log
}

// SCRAMProof shows that a client knows a password, without revealing it (RFC 5802).
type SCRAMProof struct {
	Hash    crypto.Hash // SHA256 or SHA512
	Salt    []byte      // of the challenge
	Message []byte      // the exchange, which must include a fresh nonce from this broker
	Proof   []byte
}

// SCRAMKey is what a transport needs to challenge a client and to sign the exchange.
type SCRAMKey struct {
	Salt       []byte
	Iterations int
	ServerKey  []byte
}

// SCRAMCredential is a password that the client has already salted (RFC 5802).
type SCRAMCredential struct {
	Hash                 crypto.Hash // SHA256 or SHA512
	Iterations           int
	Salt, SaltedPassword []byte
}

// SCRAMKeys looks up SCRAM keys.
type SCRAMKeys interface {
	// SCRAMKey also succeeds for an unknown user, whose proof is rejected later.
	SCRAMKey(user string, hash crypto.Hash) (SCRAMKey, error)
}

// Authenticator verifies credentials.
type Authenticator interface {
	// Authenticate returns the principal, or "" for empty credentials. Repeating a successful call
	// is cheap, so transports call it for each request and periodically for open streams.
	Authenticate(ctx context.Context, cr Credentials) (principal string, err error)
	// Expiry returns when a token that was just authenticated expires, and zero for other credentials.
	Expiry(cr Credentials) time.Time
	// Groups returns the groups of a JWT that was just authenticated, and none for other credentials.
	Groups(cr Credentials) UserGroups
	// AccessKeyOwner returns the principal of a valid SQS key, or "" if requests with that key count
	// as unsigned. It lets a transport reject a request before it reads the body, and authenticates
	// nobody: only the signature does.
	AccessKeyOwner(accessKeyID string) (principal string, err error)
}

// ResourceType is the kind of object that an ACL protects.
type ResourceType string

// Resource types. The cluster has an empty name.
const (
	ResourceTopic   ResourceType = "topic"
	ResourceGroup   ResourceType = "group"
	ResourceCluster ResourceType = "cluster"
	// A subject is a sequence of versions in the schema registry.
	ResourceTransactionalID ResourceType = "transactional-id"
	ResourceSubject         ResourceType = "subject"
	// ResourceSchedule reserves the names of schedules.
	ResourceSchedule ResourceType = "schedule"
)

// Operation is an action on a resource, as in Kafka.
type Operation string

// Operations. Read, write, delete and alter imply describe.
const (
	OpAll      Operation = "all"
	OpRead     Operation = "read"
	OpWrite    Operation = "write"
	OpCreate   Operation = "create"
	OpDelete   Operation = "delete"
	OpAlter    Operation = "alter"
	OpDescribe Operation = "describe"

	// Altering configs implies describing them.
	OpDescribeConfigs Operation = "describe-configs"
	OpAlterConfigs    Operation = "alter-configs"
	// OpIdempotentWrite on the cluster allows getting a producer ID, as write on any topic does.
	OpIdempotentWrite Operation = "idempotent-write"
)

// ACL allows or denies one operation. A matching deny overrides every allow.
type ACL struct {
	Principal string       `json:"principal"`
	Resource  ResourceType `json:"resource"`
	Name      string       `json:"name,omitempty"` // "*" matches all names
	Prefix    bool         `json:"prefix,omitempty"`
	Operation Operation    `json:"operation"`
	Deny      bool         `json:"deny,omitempty"`
	// Host limits the ACL to clients with an IP address, or in a CIDR network.
	Host string `json:"host,omitempty"`
	// ExcludeConfigs gives the operation Kafka's meaning. Without it, describe and alter,
	// whether named or implied, include OpDescribeConfigs and OpAlterConfigs, and listing users and
	// ACLs is part of alter instead of describe.
	ExcludeConfigs bool `json:"excludeConfigs,omitempty"`
}

// Network parses Host. The result is invalid if Host is empty or malformed.
func (a ACL) Network() netip.Prefix {
	if addr, err := netip.ParseAddr(a.Host); err == nil {
		return netip.PrefixFrom(addr.Unmap(), addr.Unmap().BitLen())
	}
	if network, err := netip.ParsePrefix(a.Host); err == nil && !network.Addr().Is4In6() {
		return network
	}
	return netip.Prefix{}
}

// Quota limits one principal on each broker. Zero means unlimited. The quota of AnyPrincipal is
// the default for each principal without its own.
type Quota struct {
	Principal             string `json:"principal"`
	ProduceBytesPerSecond int64  `json:"produceBytesPerSecond,omitempty"`
	FetchBytesPerSecond   int64  `json:"fetchBytesPerSecond,omitempty"`
	Connections           int    `json:"connections,omitempty"`
	// Inherit takes each limit that is zero from the default, as Kafka does.
	Inherit bool `json:"inherit,omitempty"`
}

// IsEmpty reports whether q sets no limit.
func (q Quota) IsEmpty() bool { return q == Quota{Principal: q.Principal, Inherit: q.Inherit} }

// QuotaChange changes some of a principal's byte rates. Nil keeps a rate, and zero removes it.
type QuotaChange struct {
	Principal             string `json:"principal"`
	ProduceBytesPerSecond *int64 `json:"produceBytesPerSecond,omitempty"`
	FetchBytesPerSecond   *int64 `json:"fetchBytesPerSecond,omitempty"`
	ValidateOnly          bool   `json:"-"`
}

// Policy is an immutable snapshot of the ACLs and quotas.
type Policy struct {
	ACLs   []ACL
	Quotas []Quota
}

// Authorizer checks permissions.
type Authorizer interface {
	// Authorize returns nil if the operation is permitted, and audits a denial.
	Authorize(c Caller, op Operation, resource ResourceType, name string) error
	// Permits is like Authorize, but does not audit. It filters lists.
	Permits(c Caller, op Operation, resource ResourceType, name string) bool
}

// UserInfo describes a user, without credentials.
type UserInfo struct {
	Name    string    `json:"name"`
	Updated time.Time `json:"updated"`
	// The iteration counts of the user's SCRAM credentials. Zero means that there is none.
	SHA256Iterations, SHA512Iterations int `json:"-"`
}

// SecurityAdmin manages users, API tokens, ACLs and quotas.
type SecurityAdmin interface {
	ListUsers(ctx context.Context, c Caller) ([]UserInfo, error)
	// PutUser creates a user or changes its password.
	PutUser(ctx context.Context, c Caller, name, password string) error
	// DeleteUser also removes the user's tokens, ACLs and quota.
	DeleteUser(ctx context.Context, c Caller, name string) error
	// PutSCRAM sets one of a user's two credentials, and creates the user if necessary. It replaces a
	// password from PutUser entirely. Plain passwords are checked against the latest credential.
	PutSCRAM(ctx context.Context, c Caller, name string, credential SCRAMCredential) error
	// DeleteSCRAM removes one credential. With the last one it removes the user and its tokens but,
	// as in Kafka, not its ACLs and quota.
	DeleteSCRAM(ctx context.Context, c Caller, name string, hash crypto.Hash) error

	ListTokens(ctx context.Context, c Caller) ([]TokenInfo, error)
	// CreateToken returns the secret, which cannot be retrieved again.
	CreateToken(ctx context.Context, c Caller, user, description string, ttl time.Duration) (_ TokenInfo, secret string, _ error)
	// CreateOwnToken is CreateToken for a user who may not manage accounts. The token is short-lived,
	// ends with the credentials that created it, and cannot create tokens.
	CreateOwnToken(ctx context.Context, c Caller, description string, ttl time.Duration) (_ TokenInfo, secret string, _ error)
	// CreateFeedToken returns a token for one feed, and stores nothing. It ends with the caller's
	// credentials, and with its permission to read the topic. Package access sets scope.TopicID.
	CreateFeedToken(ctx context.Context, c Caller, scope FeedScope, ttl time.Duration) (FeedToken, error)
	// CreateSQSKey is CreateToken for a token that only signs SQS requests.
	CreateSQSKey(ctx context.Context, c Caller, user, description string, ttl time.Duration) (TokenInfo, SQSKey, error)
	// ImportToken creates a token with a given secret. If the user has that token, it sets its expiry and
	// description instead, so it can be repeated.
	ImportToken(ctx context.Context, c Caller, r TokenImport) (TokenInfo, error)
	RevokeToken(ctx context.Context, c Caller, id string) error

	ListACLs(ctx context.Context, c Caller) ([]ACL, error)
	AddACLs(ctx context.Context, c Caller, acls []ACL) error
	// AddKafkaACLs is like AddACLs, but also accepts what that rejects as a likely mistake and Kafka
	// does not: a user that does not exist yet, and an operation or resource that nothing checks.
	AddKafkaACLs(ctx context.Context, c Caller, acls []ACL) error
	RemoveACLs(ctx context.Context, c Caller, acls []ACL) error

	ListQuotas(ctx context.Context, c Caller) ([]Quota, error)
	// PutQuota replaces a principal's quota. A quota without limits removes it.
	PutQuota(ctx context.Context, c Caller, q Quota) error
	// ChangeQuota is atomic. A quota that it creates inherits, and its user need not exist yet.
	ChangeQuota(ctx context.Context, c Caller, change QuotaChange) error

	// ApproveAccounts ends the review that follows a loss of account changes, during which only the
	// superuser is served. It does nothing at other times.
	ApproveAccounts(ctx context.Context, c Caller) error
}

// Throttled is the error for an exceeded quota or login limit. It matches topology.ErrBusy.
type Throttled struct {
	Limit      string // such as "produce quota"
	RetryAfter time.Duration
}

func (t *Throttled) Error() string { return t.Limit + " exceeded" }
func (t *Throttled) Unwrap() error { return topology.ErrBusy }
