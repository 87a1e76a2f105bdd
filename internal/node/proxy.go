package node

import (
	"context"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/topology"
)

// principalHeader carries the percent-encoded principal of a proxied request. Only the peer port
// reads it.
const principalHeader = "Skein-Principal"

// proxy sends a request to a peer on behalf of the caller in ctx.
func (n *node) proxy(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	return n.gossip.Forward(ctx, to, forPeer(ctx, r))
}

// forPeer returns a copy of r with the caller's principal in place of the client's credentials.
func forPeer(ctx context.Context, r *http.Request) *http.Request {
	r = r.Clone(ctx)
	for _, name := range []string{"Authorization", "Proxy-Authorization", "Cookie", principalHeader} {
		r.Header.Del(name)
	}
	if principal := core.CallerFrom(ctx).Principal; principal != "" {
		r.Header.Set(principalHeader, url.PathEscape(principal))
	}
	return r
}

// fromPeers serves requests that peers proxy to this broker with the client router.
func fromPeers(router http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, ok := interbroker.ForwardedBy(r); ok {
			r.Header.Del(interbroker.ForwardedHeader)
			principal, _ := url.PathUnescape(r.Header.Get(principalHeader)) // anonymous if malformed
			ctx := core.WithCaller(r.Context(), core.Caller{Principal: principal})
			r = r.WithContext(httpd.WithPeer(ctx, from))
		}
		router.ServeHTTP(w, r)
	})
}
