package adminhttp

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) listTransactions(w http.ResponseWriter, r *http.Request) error {
	var filter core.TxnFilter
	switch state := r.URL.Query().Get("state"); state {
	case "", "open":
		filter.Unfinished = true
	case "all":
	default:
		return fmt.Errorf(`%w state %.40q: must be "open" or "all"`, topology.ErrInvalid, state)
	}
	list, err := a.Transactions.List(r.Context(), httpd.CallerOf(r), filter)
	return httpd.Respond(w, map[string]any{"transactions": httpd.OrEmpty(list)}, err)
}

func (a *API) describeTransaction(w http.ResponseWriter, r *http.Request) error {
	t, err := a.Transactions.Describe(r.Context(), httpd.CallerOf(r), r.PathValue("id"))
	return httpd.Respond(w, t, withStatus(err))
}

func (a *API) abortTransaction(w http.ResponseWriter, r *http.Request) error {
	t, err := a.Transactions.Abort(r.Context(), httpd.CallerOf(r), r.PathValue("id"))
	return httpd.Respond(w, t, withStatus(err))
}

// withStatus makes an error of Kafka's transaction protocol match the sentinel of its HTTP status.
func withStatus(err error) error {
	switch {
	case errors.Is(err, core.ErrUnknownTransaction):
		return fmt.Errorf("%w%.0w", err, topology.ErrNotFound)
	case errors.Is(err, core.ErrNoOpenTransaction):
		return fmt.Errorf("%w%.0w", err, topology.ErrConflict)
	}
	return err
}
