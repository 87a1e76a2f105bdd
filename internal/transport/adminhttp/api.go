// Package adminhttp serves topics, consumer groups, cluster state, health and metrics over HTTP.
package adminhttp

import (
	"context"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// API serves the administration routes. Its fields must not change after Register.
type API struct {
	Metadata core.Metadata
	Topics   core.TopicAdmin
	Groups   core.GroupAdmin
	Blocked  core.BlockedRecords
	Cluster  core.ClusterAdmin
	Security core.SecurityAdmin
	Links    report.Admin
	Standbys Standbys
	Backups  Backups
	Restore  *receiver.Service

	Transactions core.Transactions

	// CheckBrokerList returns why Members may be out of date, or nil.
	CheckBrokerList func(context.Context) error

	Members  discovery.Discoverer
	Forward  Forwarder
	OpenAPI  []byte              // the YAML document; not served if nil
	Gatherer prometheus.Gatherer // /metrics is empty if nil
	Pprof    bool                // serve profiles on the metrics port
	Logger   zerolog.Logger
}

// Register adds the routes of the client port.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("GET /v1/topics", handle(a.listTopics))
	r.HandleFunc("POST /v1/topics", handleJSON(a.createTopic))
	r.HandleFunc("GET /v1/topics/{topic}", handle(a.describeTopic))
	r.HandleFunc("PUT /v1/topics/{topic}", handle(a.ensureTopic))
	r.HandleFunc("PATCH /v1/topics/{topic}", handle(a.patchTopic))
	r.HandleFunc("DELETE /v1/topics/{topic}", handle(a.deleteTopic))

	r.HandleFunc("GET /v1/groups", handle(a.listGroups))
	r.HandleFunc("GET /v1/groups/{group}", handle(a.describeGroup))
	r.HandleFunc("POST /v1/groups/{group}/seek", handleJSON(a.seekGroup))
	r.HandleFunc("DELETE /v1/groups/{group}", handle(a.deleteGroup))
	r.HandleFunc("DELETE /v1/groups/{group}/topics/{topic}", handle(a.deleteGroupTopic))
	r.HandleFunc("GET /v1/groups/{group}/config", handle(a.groupSettings))
	r.HandleFunc("PATCH /v1/groups/{group}/config", handle(a.patchGroup))
	r.HandleFunc("POST /v1/groups/{group}/redeliver", handle(a.redeliver))
	r.HandleFunc("GET /v1/groups/{group}/blocked", handle(a.listBlocked))
	r.HandleFunc("POST /v1/groups/{group}/skip", handle(a.skipRecord))

	r.HandleFunc("GET /v1/transactions", handle(a.listTransactions))
	r.HandleFunc("GET /v1/transactions/{id}", handle(a.describeTransaction))
	r.HandleFunc("POST /v1/transactions/{id}/abort", handle(a.abortTransaction))

	r.HandleFunc("GET /v1/cluster", handle(a.cluster))
	r.HandleFunc("GET /v1/generations", handle(a.generations))
	r.HandleFunc("GET /v1/brokers/{ordinal}", a.at(a.survey))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs", a.at(a.holdings))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum", a.at(a.sum))
	r.HandleFunc("POST /v1/cluster/recover", handle(a.recover))
	r.HandleFunc("POST /v1/cluster/upgrade", handle(a.upgrade))
	r.HandleFunc("PUT /v1/cluster/repair-rate", handle(a.setRepairRate))
	if a.OpenAPI != nil {
		r.HandleFunc("GET /v1/openapi.yaml", a.openAPI)
	}
	a.registerSecurity(r)
	a.registerLinks(r)
	a.registerStandby(r)
	a.registerBackups(r)
	a.registerRestore(r)
	a.registerHealth(r)
}

// RegisterMetrics adds the routes of the metrics port.
func (a *API) RegisterMetrics(r *httpd.Router) {
	r.Handle("GET /metrics", a.metricsHandler())
	a.registerHealth(r)
	if a.Pprof {
		registerPprof(r)
	}
}

func (a *API) registerHealth(r *httpd.Router) {
	r.HandleFunc("GET /healthz/live", a.live)
	r.HandleFunc("GET /healthz/ready", a.ready)
}

func (a *API) openAPI(w http.ResponseWriter, _ *http.Request) {
	httpd.WriteText(w, http.StatusOK, "application/yaml", string(a.OpenAPI))
}

// handle writes the error of h as a problem document (RFC 9457).
func handle(h func(http.ResponseWriter, *http.Request) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			httpd.RefuseError(w, err)
		}
	}
}

// handleJSON is like handle, for a handler that takes the decoded request body.
func handleJSON[T any](h func(http.ResponseWriter, *http.Request, T) error) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		var body T
		if err := readJSON(w, r, &body); err != nil {
			return err
		}
		return h(w, r, body)
	})
}

// maxBody is enough for any request of this API.
const maxBody = 64 << 10

// readJSON reads the body of r, one JSON object, into v. Errors are those of httpd.DecodeJSON and httpd.ReadBody.
func readJSON(w http.ResponseWriter, r *http.Request, v any) error {
	body, release, err := httpd.ReadBody(w, r, maxBody)
	if err != nil {
		return err
	}
	defer release()
	return httpd.DecodeJSON(body, v)
}
