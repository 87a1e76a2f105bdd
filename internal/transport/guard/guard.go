// Package guard authenticates clients for the transports, and checks the permission of a route
// before its body is read.
//
// Operations in core are authorized again there, including resources that only the body names. For
// routes that do not go through core, the check here is the only one.
package guard

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// recheckInterval is how often open requests and binary connections are admitted again.
const recheckInterval = time.Second

// Authorizer checks permissions and the connection quota, and audits logins.
type Authorizer interface {
	core.Authorizer
	AdmitConn(c core.Caller) error
	LoginFailed(cr core.Credentials, cause error)
	SignedIn(c core.Caller)
	SignedOut(c core.Caller, err error)
}

// Guard admits clients. All fields are required. Transports have a nil *Guard if authentication is
// off.
type Guard struct {
	Authenticator core.Authenticator
	Feeds         FeedAuthenticator
	Authorizer    Authorizer
	Policy        func() (*core.Policy, error)
}

// Admit authenticates cr, checks p on the named resource, and returns c with its principal and
// origin.
func (g *Guard) Admit(ctx context.Context, c core.Caller, cr core.Credentials, p Permission, name string) (_ core.Caller, err error) {
	if p.Feeds && isFeedToken(cr) {
		return g.admitFeed(c, cr, name)
	}
	if c.Principal, err = g.Authenticator.Authenticate(ctx, cr); err != nil {
		g.auditFailure(cr, err)
		return c, err
	}
	c.Origin = originOf(cr, c.Origin)
	if strings.HasPrefix(c.Principal, core.OIDCPrefix) {
		c.Origin.Groups = g.Authenticator.Groups(cr)
	}
	if err := g.Authorizer.AdmitConn(c); err != nil {
		return c, err
	}
	switch {
	case p.Alternative != "" && g.Authorizer.Permits(c, p.Alternative, p.Resource, name):
	case p.PathValue != "" || p.Resource == core.ResourceCluster:
		err = g.Authorizer.Authorize(c, p.Operation, p.Resource, name)
	case c.Principal == "" && !g.anonymousHasGrant(c.Origin.Addr):
		err = g.Authorizer.Authorize(c, core.OpDescribe, core.ResourceCluster, "") // denies and audits
	}
	return c, err
}

func (g *Guard) auditFailure(cr core.Credentials, err error) {
	if errors.Is(err, topology.ErrUnauthenticated) {
		g.Authorizer.LoginFailed(cr, err)
	}
}

// originOf reuses the subject of the connection's previous request, because formatting one is slow.
func originOf(cr core.Credentials, previous core.Origin) (o core.Origin) {
	remote, _ := netip.ParseAddrPort(cr.RemoteAddr)
	o.Addr = remote.Addr().Unmap().WithZone("")
	if cr.Certificate != nil && cr.User == "" && cr.Token == "" && cr.Signature == nil {
		if o.Subject = previous.Subject; o.Subject == "" {
			o.Subject = certs.Subject(cr.Certificate)
		}
	}
	return o
}

// PermitsSomeTopic reports whether the caller may perform op on a topic of some name, which need not
// exist.
func (g *Guard) PermitsSomeTopic(c core.Caller, op core.Operation) (bool, error) {
	const other = "\x00" // no literal ACL has such a name
	if g.Authorizer.Permits(c, op, core.ResourceTopic, other) {
		return true, nil
	}
	policy, err := g.Policy()
	return err == nil && slices.ContainsFunc(policy.ACLs, func(a core.ACL) bool {
		if a.Prefix {
			a.Name += other
		}
		return a.Resource == core.ResourceTopic && !a.Deny && g.Authorizer.Permits(c, op, core.ResourceTopic, a.Name)
	}), err
}

// Disconnects reports whether an error from Admit should also close the client's connection.
func Disconnects(err error) bool {
	return errors.Is(err, topology.ErrUnauthenticated) || errors.Is(err, topology.ErrBusy)
}

// anonymousHasGrant reports whether any ACL allows something without credentials. Such a grant
// would be useless without discovery, so anonymous clients then count as authenticated.
func (g *Guard) anonymousHasGrant(from netip.Addr) bool {
	policy, err := g.Policy()
	return err == nil && slices.ContainsFunc(policy.ACLs, func(a core.ACL) bool {
		return a.Principal == core.Anonymous && !a.Deny && (a.Host == "" || a.Network().Contains(from))
	})
}

// Watch repeats Admit until ctx ends or stop is called, and passes the first error to revoke.
func (g *Guard) Watch(ctx context.Context, c core.Caller, cr core.Credentials, p Permission, name string, revoke func(error)) (stop func()) {
	return wait.Repeat(ctx, recheckInterval, func() bool {
		_, err := g.Admit(ctx, c, cr, p, name)
		if err != nil {
			revoke(err)
		}
		return err == nil
	})
}
