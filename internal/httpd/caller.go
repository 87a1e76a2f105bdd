package httpd

import (
	"context"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

type peerKey struct{}

// WithPeer marks the context of a request that another broker proxied.
func WithPeer(ctx context.Context, from topology.Ordinal) context.Context {
	return context.WithValue(ctx, peerKey{}, &from)
}

// CallerOf returns the origin of r.
func CallerOf(r *http.Request) core.Caller {
	ctx := r.Context()
	c := core.Caller{Draining: Draining(ctx)}
	c.Via, _ = ctx.Value(peerKey{}).(*topology.Ordinal)
	if conn := ConnOf(ctx); conn != nil {
		c.Conn = conn
	}
	return c
}
