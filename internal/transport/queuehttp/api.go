// Package queuehttp serves work queues over HTTP: receiving and settling records, and the queues'
// settings and counts. It also serves the dead letters of groups, which work like those of queues.
package queuehttp

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"strconv"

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

// API serves the routes under /v1/queues, and those of groups' dead letters. All fields are required.
type API struct {
	Queues       core.Queues
	Jobs         core.Jobs
	DeadLetters  core.DeadLetters
	Reads        Reads
	FeatureLevel func() topology.FeatureLevel
}

// Register adds the routes to r.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("POST /v1/queues/{queue}/receive", a.handle(a.receive))
	r.HandleFunc("POST /v1/queues/{queue}/ack", a.handle(a.ack))
	r.HandleFunc("POST /v1/queues/{queue}/nack", a.handle(a.nack))
	r.HandleFunc("POST /v1/queues/{queue}/extend", a.handle(a.extend))

	r.HandleFunc("GET /v1/queues", a.handle(a.list))
	r.HandleFunc("GET /v1/queues/{queue}", a.handle(a.describe))
	r.HandleFunc("PUT /v1/queues/{queue}", a.handle(a.change))
	r.HandleFunc("PATCH /v1/queues/{queue}", a.handle(a.change))
	r.HandleFunc("DELETE /v1/queues/{queue}", a.handle(a.delete))
	r.HandleFunc("GET /v1/queues/{queue}/records", a.handle(a.entries))

	r.HandleFunc("GET /v1/queues/{queue}/jobs", a.handle(a.listJobs))
	r.HandleFunc("GET /v1/queues/{queue}/jobs/{id}", a.handle(a.getJob))
	r.HandleFunc("POST /v1/queues/{queue}/jobs/{id}/cancel", a.handle(a.cancelJob))
	r.HandleFunc("POST /v1/queues/{queue}/jobs/{id}/retry", a.handle(a.retryJob))
	r.HandleFunc("POST /v1/queues/{queue}/purge", a.handle(a.purge))
	r.HandleFunc("GET /v1/queues/{queue}/workers", a.handle(a.workers))
	r.HandleFunc("GET /v1/topics/{topic}/retention", a.handle(a.topicRetention))
	r.HandleFunc("GET /v1/queues/{queue}/activity", a.handle(a.activity))

	r.HandleFunc("GET /v1/queues/{queue}/dead-letters", a.handle(a.listDeadLetters))
	r.HandleFunc("GET /v1/queues/{queue}/dead-letters/errors", a.handle(a.countDeadLetters))
	r.HandleFunc("POST /v1/queues/{queue}/dead-letters/retry", a.handle(a.retryDeadLetters))
	r.HandleFunc("POST /v1/queues/{queue}/dead-letters/discard", a.handle(a.discardDeadLetters))

	r.HandleFunc("GET /v1/groups/{group}/dead-letters", a.handle(a.listDeadLetters))
	r.HandleFunc("GET /v1/groups/{group}/dead-letters/errors", a.handle(a.countDeadLetters))
	r.HandleFunc("POST /v1/groups/{group}/dead-letters/retry", a.handle(a.retryDeadLetters))
	r.HandleFunc("POST /v1/groups/{group}/dead-letters/discard", a.handle(a.discardDeadLetters))
}

// handle writes the error of h as a problem. The feature level tells a worker which options every
// broker of the cluster accepts.
func (a *API) handle(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Skein-Feature-Level", strconv.Itoa(int(a.FeatureLevel())))
		switch err := h(w, r); {
		case err == nil:
		case errors.Is(err, topology.ErrUnknownGroup) && !errors.Is(err, topology.ErrOutcomeUnknown):
			reason := "unknown-queue"
			if namesGroup(r) {
				reason = "unknown-group"
			}
			w.Header().Set(httpd.ReasonHeader, reason)
			httpd.Refuse(w, http.StatusNotFound, err.Error())
		default:
			httpd.RefuseError(w, cmp.Or(httpd.Revoked(r.Context()), err))
		}
	}
}
