package node

import (
	"context"
	"net/http"
	"net/netip"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// These headers carry the percent-encoded caller of a proxied request. Only the peer port reads them.
const (
	principalHeader = "Skein-Principal"
	addrHeader      = "Skein-Client-Address"
	subjectHeader   = "Skein-Client-Subject"
)

// forPeer returns a copy of r with the caller's principal in place of the client's credentials.
func forPeer(ctx context.Context, r *http.Request) *http.Request {
	r = r.Clone(ctx)
	for _, name := range []string{"Authorization", "Proxy-Authorization", "Cookie", principalHeader, addrHeader, subjectHeader} {
		r.Header.Del(name)
	}
	c := core.CallerFrom(ctx)
	if c.Principal != "" {
		r.Header.Set(principalHeader, url.PathEscape(c.Principal))
	}
	if c.Origin.Addr.IsValid() {
		r.Header.Set(addrHeader, c.Origin.Addr.String())
	}
	if c.Origin.Subject != "" {
		r.Header.Set(subjectHeader, url.PathEscape(c.Origin.Subject))
	}
	return r
}

// fromPeers serves requests that peers proxy to this broker with the client router.
func fromPeers(router http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if from, ok := interbroker.ForwardedBy(r); ok {
			r.Header.Del(interbroker.ForwardedHeader)
			var c core.Caller
			c.Principal, _ = url.PathUnescape(r.Header.Get(principalHeader)) // anonymous if malformed
			c.Origin.Addr, _ = netip.ParseAddr(r.Header.Get(addrHeader))
			c.Origin.Subject, _ = url.PathUnescape(r.Header.Get(subjectHeader))
			r = r.WithContext(httpd.WithPeer(core.WithCaller(r.Context(), c), from))
		}
		router.ServeHTTP(w, r)
	})
}
