// Package adminhttp serves topics, consumer groups, cluster state, health and metrics over HTTP.
package adminhttp

import (
	"context"
	"net/http"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// API serves the administration routes. Its fields must be set before Register, and not change.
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

	// TopicUsage sums up what the leaders report of all topics. It checks no permissions.
	TopicUsage func(context.Context) map[uuid.UUID]topology.TopicUsage

	// CheckBrokerList returns why Members may be out of date, or nil.
	CheckBrokerList func(context.Context) error

	Members  discovery.Discoverer
	Forward  Forwarder
	OpenAPI  []byte // the YAML document; not served if nil
	Gatherer prometheus.Gatherer
	Pprof    bool // serve profiles on the metrics port
	Logger   zerolog.Logger
}

// Register adds the routes of the client port.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("GET /v1/topics", handle(a.listTopics))
	r.HandleFunc("POST /v1/topics", handleJSON(a.createTopic))
	r.HandleFunc("GET /v1/topics/{topic}", handleNamed("topic", a.Metadata.DescribeTopic))
	r.HandleFunc("PUT /v1/topics/{topic}", handle(a.ensureTopic))
	r.HandleFunc("PATCH /v1/topics/{topic}", handle(a.patchTopic))
	r.HandleFunc("DELETE /v1/topics/{topic}", handleDelete("topic", a.Topics.DeleteTopic))

	r.HandleFunc("GET /v1/groups", handle(a.listGroups))
	r.HandleFunc("GET /v1/groups/{group}", handle(a.describeGroup))
	r.HandleFunc("POST /v1/groups/{group}/seek", handleJSON(a.seekGroup))
	r.HandleFunc("DELETE /v1/groups/{group}", handleDelete("group", a.Groups.DeleteGroup))
	r.HandleFunc("DELETE /v1/groups/{group}/topics/{topic}", handle(a.deleteGroupTopic))
	r.HandleFunc("GET /v1/groups/{group}/config", handleNamed("group", a.Groups.GroupSettings))
	r.HandleFunc("PATCH /v1/groups/{group}/config", handle(a.patchGroup))
	r.HandleFunc("POST /v1/groups/{group}/redeliver", handle(a.redeliver))
	r.HandleFunc("GET /v1/groups/{group}/blocked", handle(a.listBlocked))
	r.HandleFunc("POST /v1/groups/{group}/skip", handle(a.skipRecord))

	r.HandleFunc("GET /v1/transactions", handle(a.listTransactions))
	r.HandleFunc("GET /v1/transactions/{id}", handle(a.describeTransaction))
	r.HandleFunc("POST /v1/transactions/{id}/abort", handle(a.abortTransaction))

	r.HandleFunc("GET /v1/cluster", handle(a.cluster))
	r.HandleFunc("GET /v1/generations", handle(a.generations))
	r.HandleFunc("GET /v1/brokers/{ordinal}", a.at(handleCall(a.Cluster.DescribeBroker)))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs", a.at(handle(a.holdings)))
	r.HandleFunc("GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum", a.at(handle(a.sum)))
	r.HandleFunc("POST /v1/cluster/recover", handle(a.recover))
	r.HandleFunc("POST /v1/cluster/upgrade", handleCall(a.Cluster.Upgrade))
	r.HandleFunc("PUT /v1/cluster/repair-rate", handle(a.setRepairRate))

	r.HandleFunc("GET /v1/whoami", handle(whoami))
	r.HandleFunc("GET /v1/users", handleList("users", a.Security.ListUsers))
	r.HandleFunc("PUT /v1/users/{user}", handle(a.putUser))
	r.HandleFunc("DELETE /v1/users/{user}", handleDelete("user", a.Security.DeleteUser))
	r.HandleFunc("GET /v1/tokens", handleList("tokens", a.Security.ListTokens))
	r.HandleFunc("POST /v1/tokens", handle(a.createToken))
	r.HandleFunc("POST /v1/tokens/import", handle(a.importToken))
	r.HandleFunc("DELETE /v1/tokens/{id}", handleDelete("id", a.Security.RevokeToken))
	r.HandleFunc("GET /v1/acls", handleList("acls", a.Security.ListACLs))
	r.HandleFunc("POST /v1/acls", handleJSON(a.addACLs))
	r.HandleFunc("POST /v1/acls/remove", handleJSON(a.removeACLs))
	r.HandleFunc("GET /v1/quotas", handleList("quotas", a.Security.ListQuotas))
	r.HandleFunc("PUT /v1/quotas", handleJSON(a.putQuota))
	r.HandleFunc("POST /v1/accounts/approve", handle(a.approveAccounts))

	r.HandleFunc("POST /v1/standby/export", handleJSON(a.export))
	r.HandleFunc("GET /v1/standby/topics/{topic}/partitions/{partition}", handle(a.exportLedgers))

	r.HandleFunc("GET /v1/restore/accounts", handleCall(a.Restore.DescribeAccounts))
	r.HandleFunc("POST /v1/restore/metadata", handle(a.restoreMetadata))
	r.HandleFunc("POST /v1/restore/topics/{topic}/partitions/{partition}", handle(a.restoreRecords))
	r.HandleFunc("POST /v1/restore/topics/{topic}/finish", handle(a.finishRestore))

	if a.OpenAPI != nil {
		r.HandleFunc("GET /v1/openapi.yaml", a.openAPI)
	}
	a.registerLinks(r)
	a.registerBackups(r)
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
		if err := httpd.ReadJSON(w, r, maxBody, &body); err != nil {
			return err
		}
		return h(w, r, body)
	})
}

// handleCall responds with the result of an operation that takes no input.
func handleCall[T any](op func(context.Context, core.Caller) (T, error)) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		result, err := op(r.Context(), httpd.CallerOf(r))
		return httpd.Respond(w, result, err)
	})
}

// handleList responds with an object that has the result of list in the named member.
func handleList[T any](member string, list func(context.Context, core.Caller) ([]T, error)) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		all, err := list(r.Context(), httpd.CallerOf(r))
		return httpd.Respond(w, map[string]any{member: httpd.OrEmpty(all)}, err)
	})
}

// handleNamed responds with the result of an operation on the resource that a path wildcard names.
func handleNamed[T any](wildcard string, op func(context.Context, core.Caller, string) (T, error)) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		result, err := op(r.Context(), httpd.CallerOf(r), r.PathValue(wildcard))
		return httpd.Respond(w, result, err)
	})
}

// handleDelete is handleNamed for an operation without a result.
func handleDelete(wildcard string, op func(context.Context, core.Caller, string) error) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		return httpd.NoContent(w, op(r.Context(), httpd.CallerOf(r), r.PathValue(wildcard)))
	})
}

// maxBody is enough for any request of this API.
const maxBody = 64 << 10
