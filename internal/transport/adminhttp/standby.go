package adminhttp

import (
	"context"
	"errors"
	"net/http"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Standbys serves the links that copy this cluster's jobs. standby.Exporter documents its methods.
type Standbys interface {
	Export(ctx context.Context, c core.Caller, r manifest.ExportRequest) (*manifest.Export, error)
	LeaderOf(c core.Caller, r manifest.LedgersRequest) (topology.Ordinal, error)
	Ledgers(ctx context.Context, c core.Caller, r manifest.LedgersRequest) (*manifest.Ledgers, error)
}

func (a *API) export(w http.ResponseWriter, r *http.Request, req manifest.ExportRequest) error {
	page, err := a.Standbys.Export(r.Context(), httpd.CallerOf(r), req)
	return httpd.Respond(w, page, err)
}

func (a *API) exportLedgers(w http.ResponseWriter, r *http.Request) error {
	span, err := spanOf(r)
	if err != nil {
		return err
	}
	req := manifest.LedgersRequest{Topic: span.Topic, TopicID: span.TopicID, Partition: span.Partition, Unless: r.URL.Query().Get("unless")}
	if text := r.URL.Query().Get("standby"); text != "" {
		req.Standby, err = uuid.Parse(text)
		if err != nil {
			return core.Invalid("standby %.40q: must be a UUID", text)
		}
	}
	caller := httpd.CallerOf(r)
	leader, err := a.Standbys.LeaderOf(caller, req)
	if err != nil {
		return err
	}
	if leader != a.Members.Self() && caller.Via == nil {
		return a.proxy(w, r, leader)
	}
	ledgers, err := a.Standbys.Ledgers(r.Context(), caller, req)
	if errors.Is(err, manifest.ErrNeverExisted) {
		w.Header().Set(httpd.ReasonHeader, httpd.ReasonUnknownTopic)
	}
	return httpd.Respond(w, ledgers, err)
}
