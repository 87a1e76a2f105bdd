package httpd

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// ReasonForeignHost is the Skein-Reason of a request that RequireLocalHost rejects.
const ReasonForeignHost = "foreign-host"

// RequireLocalHost rejects requests whose Host fails IsLocalHost. A web page that points its own DNS
// name at 127.0.0.1 could otherwise use a server on loopback as its own origin. Such a GET need not
// look like a browser's, so the rule applies to all clients. The response ends with explanation, which
// says why the rule is in force and how to lift it.
func RequireLocalHost(next http.Handler, explanation string) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if IsLocalHost(r.Host) {
			next.ServeHTTP(w, r)
			return
		}
		w.Header().Set(ReasonHeader, ReasonForeignHost)
		Refuse(w, http.StatusForbidden, fmt.Sprintf("request for host %.200q rejected: %s", r.Host, explanation))
	})
}

// IsLocalHost reports whether no DNS server controls the value of a Host header: it is an IP address,
// localhost or a name below it (RFC 6761), or missing as in HTTP/1.0.
func IsLocalHost(header string) bool {
	host := strings.ToLower((&url.URL{Host: header}).Hostname())
	if host == "" || host == "localhost" || strings.HasSuffix(host, ".localhost") {
		return true
	}
	_, err := netip.ParseAddr(host)
	return err == nil
}
