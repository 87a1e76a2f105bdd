package consumehttp

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/topology"
)

func (a *API) handleCommit(w http.ResponseWriter, r *http.Request, q url.Values) error {
	ack, err := parseAck(q)
	if err != nil {
		return err
	}
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	req := core.CommitRequest{Consumer: consumerOf(r, q), Ack: ack}
	if len(body) > 0 {
		if req.Part, err = parsePartial(body); err != nil {
			// An unknown consumer takes precedence, because that error makes clients register again.
			_, unknown := a.cfg.Groups.Heartbeat(r.Context(), httpd.CallerOf(r), req.Consumer)
			return cmp.Or(unknown, err)
		}
	}
	rejected, err := a.cfg.Offsets.Commit(r.Context(), httpd.CallerOf(r), req)
	if err != nil {
		return err
	}
	for _, name := range rejected {
		w.Header().Add(rejectedHeader, name)
	}
	w.Header().Set("Retry-After", "1")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func parsePartial(body []byte) (core.PartialCommit, error) {
	var p core.PartialCommit
	if err := httpd.DecodeJSON(body, &p); err != nil {
		return p, fmt.Errorf(`commit: %w; allowed is {"positions":[{"topic":"t","partition":0,"offset":1}]}`, err)
	}
	if p.IsWhole() {
		return p, fmt.Errorf("%w commit: it names no positions", topology.ErrInvalid)
	}
	return p, nil
}
