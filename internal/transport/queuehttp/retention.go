package queuehttp

import (
	"net/http"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) topicRetention(w http.ResponseWriter, r *http.Request) error {
	report, err := a.Jobs.Retention(r.Context(), httpd.CallerOf(r), r.PathValue("topic"))
	return httpd.Respond(w, report, err)
}
