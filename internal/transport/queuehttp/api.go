// Package queuehttp serves work queues over HTTP: receiving and settling records, and the queues'
// settings and counts.
package queuehttp

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Reads is what a receive shares with the other routes that return records.
type Reads interface {
	// ParseRead parses the limits of a read, and applies the options for its records to e.
	ParseRead(q url.Values, e *core.Encoding) (core.FetchLimits, error)
	// WriteRecords writes a response with status 200, and gives up on a client that stalls.
	WriteRecords(w http.ResponseWriter, r *http.Request, p core.Payload) (int, error)
}

// API serves the routes under /v1/queues. Both fields are required.
type API struct {
	Queues core.Queues
	Reads  Reads
}

// Register adds the routes to r.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("POST /v1/queues/{queue}/receive", handle(a.receive))
	r.HandleFunc("POST /v1/queues/{queue}/ack", handle(a.ack))
	r.HandleFunc("POST /v1/queues/{queue}/nack", handle(a.nack))
	r.HandleFunc("POST /v1/queues/{queue}/extend", handle(a.extend))

	r.HandleFunc("GET /v1/queues", handle(a.list))
	r.HandleFunc("GET /v1/queues/{queue}", handle(a.describe))
	r.HandleFunc("PUT /v1/queues/{queue}", handle(a.change))
	r.HandleFunc("PATCH /v1/queues/{queue}", handle(a.change))
	r.HandleFunc("DELETE /v1/queues/{queue}", handle(a.delete))
	r.HandleFunc("GET /v1/queues/{queue}/records", handle(a.entries))
}

// handle writes the error of h as a problem.
func handle(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		switch err := h(w, r); {
		case err == nil:
		case errors.Is(err, topology.ErrUnknownGroup) && !errors.Is(err, topology.ErrOutcomeUnknown):
			w.Header().Set(httpd.ReasonHeader, "unknown-queue")
			httpd.Refuse(w, http.StatusNotFound, err.Error())
		default:
			w.Header().Del(httpd.WarningHeader) // it would call a rejected parameter ignored
			httpd.RefuseError(w, cmp.Or(httpd.Revoked(r.Context()), err))
		}
	}
}
