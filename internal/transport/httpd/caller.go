package httpd

import (
	"context"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type peerKey struct{}

// WithPeer marks the context of a request that another broker proxied.
func WithPeer(ctx context.Context, from topology.Ordinal) context.Context {
	return context.WithValue(ctx, peerKey{}, &from)
}

// Revoked returns the denial that ended the context of a running request, or nil.
func Revoked(ctx context.Context) error {
	if ctx.Err() != nil && context.Cause(ctx) != ctx.Err() {
		return context.Cause(ctx)
	}
	return nil
}

// CallerOf returns the origin of r.
func CallerOf(r *http.Request) core.Caller {
	ctx := r.Context()
	admitted := core.CallerFrom(ctx)
	c := core.Caller{Principal: admitted.Principal, Origin: admitted.Origin, Login: admitted.Login, Feed: admitted.Feed, Draining: Draining(ctx)}
	c.Via, _ = ctx.Value(peerKey{}).(*topology.Ordinal)
	if conn := ConnOf(ctx); conn != nil {
		c.Conn = conn
		c.Host = conn.host
	}
	return c
}
