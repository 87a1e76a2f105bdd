package adminhttp

import (
	"net/http"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) listBlocked(w http.ResponseWriter, r *http.Request) error {
	list, err := a.Blocked.ListBlocked(r.Context(), httpd.CallerOf(r), r.PathValue("group"))
	list.Records = httpd.OrEmpty(list.Records)
	return httpd.Respond(w, list, err)
}

func (a *API) skipRecord(w http.ResponseWriter, r *http.Request) error {
	body := topology.SkipRequest{Partition: -1, Offset: -1} // both are required
	if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
		return err
	}
	return httpd.NoContent(w, a.Blocked.SkipRecord(r.Context(), httpd.CallerOf(r), r.PathValue("group"), body))
}
