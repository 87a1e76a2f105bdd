package guard

import (
	"net/http"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/sse"
)

// statusRoutes are served from memory, and explain why a broker has withdrawn.
var statusRoutes = []string{"GET /v1/cluster", "GET /v1/generations", "GET /v1/brokers/{ordinal}"}

// Gated rejects the requests of a route while gate is closed. Probes and status routes are exempt.
func Gated(gate *httpd.Gate, route string, next http.Handler) http.Handler {
	if Routes[route].Public || slices.Contains(statusRoutes, route) {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		err := gate.Serve(w, r, next)
		if err == nil {
			return
		}
		// A load balancer picks another broker only for a new connection. HTTP/2 sends GOAWAY.
		w.Header().Set("Connection", "close")
		if sse.IsEventSource(r) {
			sse.WriteUnavailable(w, r, err)
			return
		}
		httpd.RefuseRetry(w, http.StatusServiceUnavailable, err.Error(), time.Second, httpd.ReasonWithdrawn)
	})
}
