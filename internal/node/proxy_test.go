package node

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestPeersReceiveThePrincipalWithoutCredentials(t *testing.T) {
	for _, principal := range []string{"", "User:alice", "Cert:Zoë 100%\n "} {
		var origin core.Origin
		if principal != "" {
			origin = core.Origin{Addr: netip.IPv6Loopback(), Subject: "CN=" + principal, Groups: core.NewUserGroups("/eng/data", "a, b 100%")}
		}
		r := httptest.NewRequest("GET", "/", nil)
		r.Header = http.Header{"Authorization": {"Bearer secret"}, "Cookie": {"a=secret"}, principalHeader: {core.Superuser, "forged"}, addrHeader: {"10.0.0.1"}, subjectHeader: {"CN=forged"}}
		r = forPeer(t.Context(), r, core.Caller{Principal: principal, Origin: origin})
		r.Header.Set(interbroker.ForwardedHeader, "1")
		var got core.Caller
		fromPeers(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = httpd.CallerOf(r) })).ServeHTTP(nil, r)
		if got.Principal != principal || got.Origin != origin || got.Via == nil || strings.Contains(fmt.Sprint(r.Header), "secret") {
			t.Errorf("%q arrived as %+v with %v", principal, got, r.Header)
		}
	}
}
