package core

import (
	"cmp"
	"context"
	"net/netip"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Caller identifies the origin of an operation. The zero value is an anonymous caller in this
// process.
type Caller struct {
	// Principal is the authenticated user. It is empty for an anonymous caller.
	Principal string
	// Host is the client's address if authentication is off, and otherwise empty. See Holder.
	Host string
	// Origin selects the ACLs that name a host, a certificate's subject or a user group.
	Origin Origin
	// Login holds the credentials that Principal came from, so that a change to the accounts can
	// verify them again. It is nil for in-process callers, proxied requests and produce fast paths.
	Login *Credentials
	// Feed is set if the client has presented a feed token. Only the route of a stream admits one.
	Feed *FeedScope
	// Conn is the client's connection, or nil.
	Conn Conn
	// Via is the broker that proxied the request, or nil if the client contacted this broker.
	Via *topology.Ordinal
	// ImplicitAcks is set on PolarStreams' consumer port, where a request without an ack may
	// acknowledge the previous response.
	ImplicitAcks bool
	// Draining is closed when the listener starts to shut down, which ends long polls. It may be nil.
	Draining <-chan struct{}
	// Received is when a Kafka request was read from its socket. It may have waited behind others
	// since. It is zero for other callers.
	Received time.Time
}

// Holder returns whose share c uses of a pool that holds only connections and running requests. Without
// authentication, that tells the clients apart.
func (c *Caller) Holder() string { return cmp.Or(c.Principal, c.Host) }

// BrokerCaller is the caller of a read that a broker makes for many clients, whom it authorizes itself.
var BrokerCaller = Caller{Principal: Superuser}

// IsBroker reports whether c is BrokerCaller, here or at a peer. A client has an address.
func (c *Caller) IsBroker() bool { return c.Principal == Superuser && !c.Origin.Addr.IsValid() }

// Origin is what ACLs know of a client besides its principal.
type Origin struct {
	Addr netip.Addr // invalid if unknown
	// Subject is the distinguished name of the certificate that the principal came from, or empty.
	Subject string
	// Groups come from the JWT that the principal came from. They end with it, so they are never stored.
	Groups UserGroups
}

// Conn is a client connection. Requests that share a connection have equal Conn values.
type Conn interface {
	// Received reports whether the TCP peer has acknowledged everything written so far.
	Received() bool
	// OnClose calls fn once when the connection closes, or at once if it is closed. fn must not block.
	OnClose(fn func()) (cancel func())
}

type callerKey struct{}

// WithCaller lets a service carry the caller of an operation through its own call tree.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerFrom returns the caller stored by WithCaller, or the zero Caller for background work.
func CallerFrom(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
