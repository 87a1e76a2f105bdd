package consuming

import (
	"cmp"
	"net/http"

	"github.com/skeinmq/skein/internal/httpd"
)

// forwardedClient returns the client that a reverse proxy reports for r, or "" if there is none.
// It tells apart clients that share a pooled connection; it does not authenticate them.
func forwardedClient(r *http.Request) string {
	return cmp.Or(r.Header.Get("X-Forwarded-For"), r.Header.Get("Forwarded"), r.Header.Get("X-Real-Ip"))
}

// warnIfProxied warns about a request that relies on its connection if it appears to have come
// through a proxy. HTTP/1.0 is the only sign of a plain nginx proxy_pass. The implicit commit still
// happens: without it, existing consumers behind a proxy would receive the same records forever.
func warnIfProxied(w http.ResponseWriter, r *http.Request) {
	if forwardedClient(r) != "" || r.Header.Get("Via") != "" || !r.ProtoAtLeast(1, 1) {
		httpd.Warn(w, "implicit acknowledgements can skip records behind a proxy; register with ackMode=explicit")
	}
}

// warnAboutPoll adds a warning for each default that the client probably did not intend.
func warnAboutPoll(w http.ResponseWriter, r *http.Request, ses *session, a ack) {
	if a.kind == ackLast && !ses.explicit.Load() {
		warnIfProxied(w, r)
	}
	if accept := firstType(r.Header.Get("Accept")); ses.conn == nil && (accept == "" || accept == "*/*") {
		httpd.Warn(w, "polls return a binary encoding by default; for JSON, send Accept: "+recordsType)
	}
}
