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
//
// The caller's groups follow its principal, as further values of that header. A broker that knows no groups
// ignores those, and removes them from a client's request. It would pass on a header of their own, forged.
const (
	principalHeader = "Skein-Principal"
	addrHeader      = "Skein-Client-Address"
	subjectHeader   = "Skein-Client-Subject"
)

// forPeer returns a copy of r with the caller's principal in place of the client's credentials.
func forPeer(ctx context.Context, r *http.Request, c core.Caller) *http.Request {
	r = r.Clone(ctx)
	for _, name := range []string{"Authorization", "Proxy-Authorization", "Cookie", principalHeader, addrHeader, subjectHeader} {
		r.Header.Del(name)
	}
	if c.Principal != "" {
		r.Header.Set(principalHeader, url.PathEscape(c.Principal))
		for _, group := range c.Origin.Groups.Names() {
			r.Header.Add(principalHeader, url.PathEscape(group))
		}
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
			c.Origin.Groups = groupsIn(r.Header)
			r = r.WithContext(httpd.WithPeer(core.WithCaller(r.Context(), c), from))
		}
		router.ServeHTTP(w, r)
	})
}

func groupsIn(h http.Header) core.UserGroups {
	var names []string
	for i, value := range h.Values(principalHeader) {
		name, err := url.PathUnescape(value)
		if i > 0 && err == nil {
			names = append(names, name)
		}
	}
	return core.NewUserGroups(names...)
}
