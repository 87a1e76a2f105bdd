// Package console serves the web console at /ui/.
//
// Pages are rendered on the server from the access-checked core interfaces, so they have exactly the
// caller's permissions. Only Throughput runs in the background: an open page refreshes itself.
// Names travel in the query, because browsers rewrite path segments such as "..".
package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/metadata/schema/serde"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	requestTimeout = 20 * time.Second
	// renderTime is the part of requestTimeout that a bulk action leaves for the page with its outcome.
	renderTime = 4 * time.Second
	// maxFormBytes holds a record of 1 MiB, which URL encoding can triple.
	maxFormBytes   = 4 << 20
	maxSignInBytes = 64 << 10

	contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)

// Config configures the console.
type Config struct {
	// Broker and the fields up to Lag are nil in the lag monitor, which serves only the lag pages.
	Broker     *core.Broker
	Peers      Peers
	Links      report.Admin
	Throughput *Throughput
	Decoder    *serde.Decoder
	Searches   *SearchPool
	Schemas    LatestSchemas
	Registry   core.Schemas // checks permissions itself
	Registrar  Registrar    // nil with an external registry
	// Connections queries every broker, and TopicUsage the leaders. They check no permissions. Nor does
	// DeadLetterTopic, which returns a native group's setting.
	Connections     func(context.Context) []call.Result[httpd.Connections]
	TopicUsage      func(context.Context) map[uuid.UUID]topology.TopicUsage
	DeadLetterTopic func(group string) (_ string, known bool)
	// ReachesQuorum reports whether most replicas of any range are up, as far as this broker can tell.
	ReachesQuorum func() bool
	// ProduceWarning returns a topic's recent warning, or nil. It checks no permissions.
	ProduceWarning func(topic uuid.UUID) *core.ProduceWarning
	// Subscription returns what a native consumer reads. Its polls name only its id.
	Subscription func(principal, id string) (group string, topics []string)
	// CanonicalPrincipal and CanonicalACL return their arguments as SecurityAdmin would store them.
	CanonicalPrincipal func(string) (string, error)
	CanonicalACL       func(core.ACL) (core.ACL, error)
	// TopicDefaults returns the partition count and the effective settings of a new topic.
	TopicDefaults func() core.TopicInfo
	Backups       Backups // nil without an object store
	// Lag holds the monitored clusters by name. A broker has at most its own.
	Lag map[string]LagSource
	// Health reports the lag monitor's connection to a cluster in Lag. It is nil in a broker.
	Health func(cluster string) lag.Health
	// Guard is nil if authentication is off. Otherwise Sessions is required.
	Guard    *guard.Guard
	Sessions Sessions
	// Origins, unless empty, must include the console's own origin for it to make changes.
	Origins httpd.Origins
}

// page is one URL of the console.
type page struct {
	path, template, title string
	// show returns the template's data. With an error, data that is not nil is still rendered.
	show func(*request) (any, error)
	// submit handles a POST and returns the next URL, by default the page's own.
	submit func(*request) (string, error)
}

func (c *Config) pages() []page {
	lagPages := []page{
		{"/ui/groups", "groups", "Consumer groups", showGroups, nil},
		{"/ui/group", "group", "Lag", showGroup, nil},
	}
	if c.Broker == nil {
		return lagPages
	}
	pages := append(lagPages, []page{
		{"/ui/cluster", "cluster", "Cluster", showCluster, nil},
		{"/ui/cluster/generations", "generations", "Generations", showGenerations, nil},
		{"/ui/cluster/plan", "plan", "Plan a change", showPlan, nil},
		{"/ui/cluster/links", "links", "Links", showLinks, nil},
		{"/ui/cluster/backups", "backups", "Backups", showBackups, nil},
		{"/ui/topics", "topics", "Topics", showTopics, nil},
		{"/ui/topics/new", "new-topic", "New topic", showNewTopic, createTopic},
		{"/ui/topic", "records", "Records", showRecords, nil},
		{"/ui/topic/value", "", "Download", downloadValue, nil},
		{"/ui/topic/partitions", "partitions", "Partitions", showPartitions, nil},
		{"/ui/topic/readers", "groups", "Readers", showGroups, nil},
		{"/ui/topic/produce", "produce", "Produce", showProduce, produce},
		{"/ui/topic/settings", "settings", "Settings", showSettings, updateTopic},
		{"/ui/topic/delete", "settings", "Settings", showSettings, deleteTopic},
		{"/ui/group/members", "members", "Members", showMembers, nil},
		{"/ui/group/delete", "members", "Members", showMembers, deleteGroup},
		{"/ui/group/seek", "seek", "Seek", showSeek, seek},
		{"/ui/group/skip", "group", "Lag", showGroup, skipRecord},
		{"/ui/group/dead-letters", "dead-letters", "Dead letters", showLetters, resolveLetters},
		{"/ui/queues", "queues", "Queues", showQueues, nil},
		{"/ui/queues/find", "find-job", "Find a job", showFoundJob, nil},
		{"/ui/queues/schedules", "schedules", "Schedules", showSchedules, changeSchedule},
		{"/ui/queue", "queue", "Summary", inQueue(showGroup), changeQueue},
		{"/ui/queue/jobs", "jobs", "Jobs", inQueue(showJobs), changeJobs},
		{"/ui/queue/job", "job", "Job", inQueue(showJob), changeJobs},
		{"/ui/queue/failures", "queue-failures", "Failures", inQueue(showFailures), nil},
		{"/ui/queue/dead-letters", "dead-letters", "Dead letters", inQueue(showLetters), resolveLetters},
		{"/ui/queue/workers", "workers", "Workers", inQueue(showWorkers), nil},
		{"/ui/queue/schedules", "schedules", "Schedules", inQueue(showSchedules), changeSchedule},
		{"/ui/queue/settings", "queue-settings", "Settings", inQueue(showQueueSettings), updateQueue},
		{"/ui/queue/delete", "queue-settings", "Settings", inQueue(showQueueSettings), deleteQueue},
		{"/ui/queue/seek", "seek", "Seek", inQueue(showSeek), seek},
		{"/ui/clients", "clients", "Connected clients", showClients, nil},
		{"/ui/schemas", "schemas", "Schemas", showSchemas, nil},
		{"/ui/schemas/new", "new-schema", "Register a schema", showNewSchema, registerSchema},
		{"/ui/schema", "schema", "Schema", showSchema, nil},
		{"/ui/transactions", "transactions", "Open transactions", showTransactions, abortTransaction},
		{"/ui/access/users", "users", "Users", showUsers, asAdmin(changeUser)},
		{"/ui/access/acls", "acls", "ACLs", showACLs, asAdmin(changeACLs)},
		{"/ui/access/tokens", "tokens", "API tokens", showTokens, asAdmin(changeTokens)},
		{"/ui/access/quotas", "quotas", "Quotas", showQuotas, asAdmin(changeQuota)},
	}...)
	if c.Guard != nil {
		pages = append(pages,
			page{signInPath, signInTemplate, "Sign in", showSignIn, signIn},
			page{"/ui/sign-out", signInTemplate, "Sign out", showSignIn, signOut})
	}
	return pages
}

// Mount serves the console in front of api, which receives all other requests.
func Mount(cfg Config, api http.Handler) http.Handler {
	router := httpd.NewRouter()
	router.HandleFunc("GET /ui/static/{file}", func(w http.ResponseWriter, r *http.Request) {
		r.URL.RawQuery = "" // ServeFileFS would repeat it when it redirects index.html
		http.ServeFileFS(w, r, files, "static/"+r.PathValue("file"))
	})
	router.Handle("GET /ui", cfg.handler(page{template: "home", title: "Overview", show: showHome}))
	router.Handle("GET /ui/{unknown...}", cfg.handler(page{title: "Not found", show: showNotFound}))
	for _, p := range cfg.pages() {
		router.Handle("GET "+p.path, cfg.handler(p))
		if p.submit != nil {
			router.Handle("POST "+p.path, cfg.handler(p))
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/ui" || strings.HasPrefix(path, "/ui/"):
			h := w.Header()
			h.Set("Content-Security-Policy", contentSecurityPolicy)
			h.Set("X-Content-Type-Options", "nosniff")
			h.Set("Referrer-Policy", "same-origin")
			h.Set("Cache-Control", "no-store")
			router.ServeHTTP(w, r)
		case path == "/" && r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept"), "text/html"):
			http.Redirect(w, r, "/ui/", http.StatusFound)
		default:
			api.ServeHTTP(w, r)
		}
	})
}

func (c *Config) handler(p page) http.HandlerFunc {
	return func(w http.ResponseWriter, in *http.Request) {
		ctx := in.Context()
		if in.Method == http.MethodPost {
			ctx = context.WithoutCancel(ctx)
		}
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		r := &request{Config: c, ctx: ctx, w: w, in: in, Caller: httpd.CallerOf(in)}
		data, err := p.run(r)
		if errors.Is(err, topology.ErrUnauthenticated) && c.Guard != nil && p.template != signInTemplate {
			data, err = redirect(link(signInPath, "next", in.URL.RequestURI())), nil
		}
		p.respond(r, data, err)
	}
}

func (p page) run(r *request) (_ any, err error) {
	r.Form, err = url.ParseQuery(r.in.URL.RawQuery)
	if err != nil {
		return nil, core.Invalid("query: %v", err)
	}
	if err := r.checkOrigin(); err != nil {
		return nil, err
	}
	isSignIn := p.template == signInTemplate
	if r.Guard != nil && !isSignIn {
		if err := authenticate(r); err != nil {
			return nil, err
		}
	}
	limit := int64(maxSignInBytes)
	if !isSignIn {
		limit = maxFormBytes
		if err := httpd.Admit(r.w, r.in, r.Caller.Principal, fair.Unknown); err != nil {
			return nil, err
		}
	}
	if !r.isPost() {
		return p.show(r)
	}
	release, err := r.readForm(limit, isSignIn)
	if err != nil {
		return nil, err
	}
	defer release()
	return p.post(r)
}

func showNotFound(*request) (any, error) { return nil, fmt.Errorf("page %w", topology.ErrNotFound) }
