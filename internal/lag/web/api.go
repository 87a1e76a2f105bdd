package web

import (
	"context"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Cluster is what the API shows of one cluster. Calls may overlap.
type Cluster interface {
	Topics(ctx context.Context) []string
	TopicEnds(ctx context.Context, topic string) (ends []int64, ok bool) // by partition; lag.Unknown where there is none
	Groups(ctx context.Context) []string
	GroupsOf(ctx context.Context, topic string) []string
	Group(ctx context.Context, group string) (lag.GroupStatus, bool) // with status NotFound when it is false
	Forget(ctx context.Context, group, topic string)                 // all topics when topic is empty
	Intervals() int
}

// Config tunes an API.
type Config struct {
	Clusters    map[string]Cluster
	AllowOrigin string // value of Access-Control-Allow-Origin; empty: none
	Token       string // that writes have to bring as "Authorization: Bearer"; empty: anybody may write

	Modules  map[string]map[string]any // what /v3/config shows: kind → name → settings, without secrets
	Main     map[string]any            // members of /v3/config itself
	Level    func() string             // the log level; nil: /v3/admin/loglevel is not served
	SetLevel func(string) bool
	Ready    func() bool
	Metrics  http.Handler
}

// API answers requests for verdicts.
type API struct {
	cfg  Config
	host string
}

// New makes an API.
func New(cfg Config) *API {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return &API{cfg: cfg, host: host}
}

// route is a path with its methods.
type route struct {
	path    string
	methods map[string]http.HandlerFunc
}

func (a *API) groupRoutes() []route {
	get := func(path string, h http.HandlerFunc) route { return route{path, map[string]http.HandlerFunc{"GET": h}} }
	const one = "/v3/kafka/{cluster}/consumer/{consumer}"
	return []route{
		get("/v3/kafka", a.listClusters),
		get("/v3/kafka/{cluster}", a.describeCluster),
		get("/v3/kafka/{cluster}/topic", a.listTopics),
		get("/v3/kafka/{cluster}/topic/{topic}", a.describeTopic),
		get("/v3/kafka/{cluster}/topic/{topic}/consumers", a.listReaders),
		get("/v3/kafka/{cluster}/consumer", a.listGroups),
		{one, map[string]http.HandlerFunc{"GET": a.describeGroup, "DELETE": a.guarded(a.forget)}},
		get(one+"/status", func(w http.ResponseWriter, r *http.Request) { a.judge(w, r, false) }),
		get(one+"/lag", func(w http.ResponseWriter, r *http.Request) { a.judge(w, r, true) }),
		{one + "/topic/{topic}", map[string]http.HandlerFunc{"DELETE": a.guarded(a.forget)}},
	}
}

// Register adds the paths below /v3/kafka to a router of a broker.
func (a *API) Register(r *httpd.Router) {
	for _, of := range a.groupRoutes() {
		for method, h := range of.methods {
			r.HandleFunc(method+" "+of.path, h)
		}
	}
}

// RegisterGroup adds the path of a group's lag in the form of the broker's own API, for the groups of c.
func RegisterGroup(r *httpd.Router, c Cluster) {
	r.HandleFunc("GET /v1/groups/{group}/lag", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("group")
		if err := topology.CheckKafkaGroupID(name); err != nil {
			httpd.RefuseError(w, err)
			return
		}
		g, ok := c.Group(r.Context(), name)
		if !ok {
			httpd.RefuseError(w, fmt.Errorf("%w: %q has no committed offsets", topology.ErrUnknownGroup, name))
			return
		}
		httpd.WriteJSON(w, http.StatusOK, g)
	})
}

// Handler serves all of the API as a program of its own does, with the answers of Burrow to unknown paths and methods.
func (a *API) Handler() http.Handler {
	get := func(path string, h http.HandlerFunc) route { return route{path, map[string]http.HandlerFunc{"GET": h}} }
	routes := append(a.groupRoutes(),
		get("/burrow/admin", func(w http.ResponseWriter, _ *http.Request) { a.text(w, http.StatusOK, "GOOD") }),
		get("/burrow/admin/ready", func(w http.ResponseWriter, _ *http.Request) {
			if a.cfg.Ready != nil && !a.cfg.Ready() {
				a.text(w, http.StatusServiceUnavailable, "STARTING")
				return
			}
			a.text(w, http.StatusOK, "READY")
		}),
		get("/v3/config", a.mainConfig),
		get("/v3/config/{kind}", a.listModules),
		get("/v3/config/{kind}/{name}", a.describeModule),
	)
	if a.cfg.Metrics != nil {
		routes = append(routes, get("/metrics", a.cfg.Metrics.ServeHTTP))
	}
	if a.cfg.Level != nil {
		routes = append(routes, route{"/v3/admin/loglevel", map[string]http.HandlerFunc{"GET": a.level, "POST": a.guarded(a.setLevel)}})
	}
	mux := http.NewServeMux()
	for _, r := range routes {
		mux.Handle(r.path, r)
	}
	mux.HandleFunc("/", unknownPath)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if p := r.URL.EscapedPath(); len(p) > 1 && strings.HasSuffix(p, "/") && !strings.HasPrefix(p, "//") {
			http.Redirect(w, r, strings.TrimRight(p, "/"), http.StatusMovedPermanently)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func unknownPath(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, `{"error":true,"message":"invalid request type","result":{}}`, http.StatusNotFound)
}

func (t route) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := t.methods[r.Method]
	if h == nil && r.Method == http.MethodHead {
		h = t.methods[http.MethodGet]
	}
	if h != nil {
		h(w, r)
		return
	}
	allowed := []string{http.MethodOptions}
	allowed = slices.AppendSeq(allowed, maps.Keys(t.methods))
	slices.Sort(allowed)
	w.Header().Set("Allow", strings.Join(allowed, ", "))
	if r.Method != http.MethodOptions {
		http.Error(w, http.StatusText(http.StatusMethodNotAllowed), http.StatusMethodNotAllowed)
	}
}

func (a *API) text(w http.ResponseWriter, status int, text string) {
	a.origin(w)
	httpd.WriteText(w, status, "", text)
}

func (a *API) origin(w http.ResponseWriter) {
	if a.cfg.AllowOrigin != "" {
		w.Header().Set("Access-Control-Allow-Origin", a.cfg.AllowOrigin)
	}
}

// envelope is what all answers have besides their own members.
type envelope map[string]any

func (a *API) answer(w http.ResponseWriter, r *http.Request, status int, failed bool, message string, members envelope) {
	if members == nil {
		members = envelope{}
	}
	members["error"], members["message"] = failed, message
	members["request"] = map[string]string{"url": r.URL.Path, "host": a.host}
	body, err := json.Marshal(members)
	if err != nil {
		httpd.RefuseError(w, err)
		return
	}
	a.origin(w)
	httpd.WriteText(w, status, "application/json", string(body))
}

func (a *API) ok(w http.ResponseWriter, r *http.Request, message string, members envelope) {
	a.answer(w, r, http.StatusOK, false, message, members)
}

func (a *API) refuse(w http.ResponseWriter, r *http.Request, status int, message string) {
	a.answer(w, r, status, true, message, nil)
}

// guarded lets only those through who bring the token.
func (a *API) guarded(h http.HandlerFunc) http.HandlerFunc {
	if a.cfg.Token == "" {
		return h
	}
	want := []byte("Bearer " + a.cfg.Token)
	return func(w http.ResponseWriter, r *http.Request) {
		if subtle.ConstantTimeCompare([]byte(r.Header.Get("Authorization")), want) != 1 {
			w.Header().Set("WWW-Authenticate", "Bearer")
			a.refuse(w, r, http.StatusUnauthorized, "missing or invalid token; send Authorization: Bearer TOKEN")
			return
		}
		h(w, r)
	}
}

func (a *API) listClusters(w http.ResponseWriter, r *http.Request) {
	a.ok(w, r, "cluster list returned", envelope{"clusters": sortedKeys(a.cfg.Clusters)})
}

func (a *API) describeCluster(w http.ResponseWriter, r *http.Request) {
	module, ok := a.cfg.Modules["cluster"][r.PathValue("cluster")]
	if !ok {
		a.refuse(w, r, http.StatusNotFound, "cluster module not found")
		return
	}
	a.ok(w, r, "cluster module detail returned", envelope{"module": module})
}

// cluster finds the cluster of the path, or answers that there is none.
func (a *API) cluster(w http.ResponseWriter, r *http.Request, missing string) (Cluster, bool) {
	c, ok := a.cfg.Clusters[r.PathValue("cluster")]
	if !ok {
		a.refuse(w, r, http.StatusNotFound, missing)
	}
	return c, ok
}

func (a *API) listTopics(w http.ResponseWriter, r *http.Request) {
	if c, ok := a.cluster(w, r, "cluster not found"); ok {
		a.ok(w, r, "topic list returned", envelope{"topics": httpd.OrEmpty(c.Topics(r.Context()))})
	}
}

func (a *API) describeTopic(w http.ResponseWriter, r *http.Request) {
	const missing = "cluster or topic not found"
	c, ok := a.cluster(w, r, missing)
	if !ok {
		return
	}
	ends, ok := c.TopicEnds(r.Context(), r.PathValue("topic"))
	if !ok {
		a.refuse(w, r, http.StatusNotFound, missing)
		return
	}
	ends = slices.DeleteFunc(ends, func(end int64) bool { return end == lag.Unknown })
	a.ok(w, r, "topic offsets returned", envelope{"offsets": httpd.OrEmpty(ends)})
}

func (a *API) listReaders(w http.ResponseWriter, r *http.Request) {
	if c, ok := a.cluster(w, r, "cluster not found"); ok {
		a.ok(w, r, "consumers of topic returned", envelope{"consumers": httpd.OrEmpty(c.GroupsOf(r.Context(), r.PathValue("topic")))})
	}
}

func (a *API) listGroups(w http.ResponseWriter, r *http.Request) {
	if c, ok := a.cluster(w, r, "cluster not found"); ok {
		a.ok(w, r, "consumer list returned", envelope{"consumers": httpd.OrEmpty(c.Groups(r.Context()))})
	}
}

func (a *API) describeGroup(w http.ResponseWriter, r *http.Request) {
	const missing = "cluster or consumer not found"
	c, ok := a.cluster(w, r, missing)
	if !ok {
		return
	}
	g, ok := c.Group(r.Context(), r.PathValue("consumer"))
	if !ok {
		a.refuse(w, r, http.StatusNotFound, missing)
		return
	}
	a.ok(w, r, "consumer detail returned", envelope{"topics": g.V3Detail(c.Intervals())})
}

func (a *API) judge(w http.ResponseWriter, r *http.Request, all bool) {
	name, group := r.PathValue("cluster"), r.PathValue("consumer")
	g, ok := lag.GroupStatus{Complete: 1}, false
	if c := a.cfg.Clusters[name]; c != nil {
		g, ok = c.Group(r.Context(), group)
	}
	status := http.StatusOK
	if !ok {
		status = http.StatusNotFound
	}
	g.Cluster, g.Group = name, group
	a.answer(w, r, status, false, "consumer status returned", envelope{"status": g.V3(all)})
}

func (a *API) forget(w http.ResponseWriter, r *http.Request) {
	if c := a.cfg.Clusters[r.PathValue("cluster")]; c != nil {
		c.Forget(r.Context(), r.PathValue("consumer"), r.PathValue("topic"))
	}
	a.ok(w, r, "consumer group removed", nil)
}
