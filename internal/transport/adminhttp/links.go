package adminhttp

import (
	"net/http"

	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) registerLinks(r *httpd.Router) {
	r.HandleFunc("GET /v1/links", handleCall(a.Links.Links))
	r.HandleFunc("POST /v1/links/{link}/sync", handleNamed("link", a.Links.Sync))
	r.HandleFunc("POST /v1/links/{link}/promote", handleJSON(func(w http.ResponseWriter, r *http.Request, req report.Promote) error {
		outcomes, err := a.Links.Promote(r.Context(), httpd.CallerOf(r), r.PathValue("link"), req)
		return httpd.Respond(w, outcomes, err)
	}))
	r.HandleFunc("POST /v1/links/{link}/failover", handleJSON(func(w http.ResponseWriter, r *http.Request, req report.Failover) error {
		outcomes, err := a.Links.Failover(r.Context(), httpd.CallerOf(r), r.PathValue("link"), req)
		return httpd.Respond(w, outcomes, err)
	}))
}
