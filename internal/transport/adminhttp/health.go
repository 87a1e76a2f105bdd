package adminhttp

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// readiness is the response of /healthz/ready.
type readiness struct {
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"`
}

func (a *API) live(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Cache-Control", "no-store")
	httpd.WriteText(w, http.StatusOK, "", "ok\n")
}

func (a *API) ready(w http.ResponseWriter, r *http.Request) {
	caughtUp, err := units.ParseBool(cmp.Or(r.URL.Query().Get("caughtUp"), "false"))
	if err != nil {
		httpd.RefuseError(w, fmt.Errorf("%w caughtUp: %w", topology.ErrInvalid, err))
		return
	}
	reasons := a.Cluster.Readiness(r.Context(), httpd.CallerOf(r), caughtUp)
	status := http.StatusOK
	if len(reasons) > 0 {
		status = http.StatusServiceUnavailable
		httpd.SetRetry(w.Header(), time.Second, httpd.ReasonUnavailable)
	}
	w.Header().Set("Cache-Control", "no-store")
	httpd.WriteJSON(w, status, readiness{len(reasons) == 0, reasons})
}

// Listener names in /status responses. Published clients match them.
const (
	StatusClient   = "Client discovery"
	StatusProducer = "Producer"
	StatusConsumer = "Consumer"
)

// Status serves GET /status (docs/internals/wire.md, 2.2, 3.2, 5.5). It responds with 503 while available,
// which may be nil, returns false.
func Status(listener string, port int, available func() bool) http.Handler {
	text := fmt.Sprintf("%s server listening on %d\n", listener, port)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if available != nil && !available() {
			httpd.SetRetry(w.Header(), time.Second, httpd.ReasonUnavailable)
			httpd.WriteText(w, http.StatusServiceUnavailable, "", "Broker is unavailable to handle producer/consumer requests")
			return
		}
		httpd.WriteText(w, http.StatusOK, "", text)
	})
}
