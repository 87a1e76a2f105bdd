package adminhttp

import (
	"context"
	"net/http"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Backups administers the cluster's object store.
type Backups interface {
	Create(ctx context.Context) (cut.Info, error)
	Adopt(ctx context.Context) error
}

func (a *API) registerBackups(r *httpd.Router) {
	r.HandleFunc("POST /v1/backups", handle(func(w http.ResponseWriter, r *http.Request) error {
		info, err := a.Backups.Create(r.Context())
		return httpd.Respond(w, info, err)
	}))
	r.HandleFunc("POST /v1/backups/adopt", handle(func(w http.ResponseWriter, r *http.Request) error {
		return httpd.NoContent(w, a.Backups.Adopt(r.Context()))
	}))
}
