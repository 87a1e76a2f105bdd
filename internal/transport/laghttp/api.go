package laghttp

import (
	"cmp"
	"context"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Cluster is what the API shows of one cluster. Calls may overlap.
type Cluster interface {
	// TopicEnds returns the ends by partition, with lag.Unknown for those that were never sampled.
	// Errors: topology.ErrUnknownTopic, topology.ErrUnavailable.
	TopicEnds(ctx context.Context, topic string) ([]int64, error)
	// These three return what they have found even with an error.
	Topics(ctx context.Context) ([]string, error)
	Groups(ctx context.Context) ([]string, error)
	GroupsOf(ctx context.Context, topic string) ([]string, error)
	// Group returns false and the status NotFound for an unknown group. See also its CheckKnown.
	Group(ctx context.Context, group string) (lag.GroupStatus, bool)
	Forget(ctx context.Context, group, topic string) // all topics when topic is empty
	Intervals() int
}

// Config tunes an API.
type Config struct {
	Clusters    map[string]Cluster
	AllowOrigin string // value of Access-Control-Allow-Origin; empty: none
	Token       string // that writes have to bring as "Authorization: Bearer"; empty: anybody may write

	Modules map[string]map[string]any // what /v3/config shows: kind → name → settings, without secrets
	Main    map[string]any            // members of /v3/config itself
	Ready   func() bool               // required by Handler, like Metrics
	Metrics http.Handler
}

// API answers requests for verdicts.
type API struct {
	cfg  Config
	host string
}

// New makes an API.
func New(cfg Config) *API {
	host, _ := os.Hostname()
	return &API{cfg: cfg, host: cmp.Or(host, "localhost")}
}

// methods has the handlers of one path, by HTTP method.
type methods map[string]http.HandlerFunc

// groupRoutes returns the routes below /v3/kafka, by path.
func (a *API) groupRoutes() map[string]methods {
	const cluster = "/v3/kafka/{cluster}"
	const group = cluster + "/consumer/{consumer}"
	return map[string]methods{
		"/v3/kafka":                          {"GET": a.listClusters},
		cluster:                              {"GET": func(w http.ResponseWriter, r *http.Request) { a.module(w, r, "cluster", r.PathValue("cluster")) }},
		cluster + "/topic":                   {"GET": a.query("cluster not found", "topic list returned", listTopics)},
		cluster + "/topic/{topic}":           {"GET": a.query("cluster or topic not found", "topic offsets returned", describeTopic)},
		cluster + "/topic/{topic}/consumers": {"GET": a.query("cluster not found", "consumers of topic returned", listReaders)},
		cluster + "/consumer":                {"GET": a.query("cluster not found", "consumer list returned", listGroups)},
		group:                                {"GET": a.query("cluster or consumer not found", "consumer detail returned", describeGroup), "DELETE": a.guarded(a.forget)},
		group + "/status":                    {"GET": func(w http.ResponseWriter, r *http.Request) { a.judge(w, r, false) }},
		group + "/lag":                       {"GET": func(w http.ResponseWriter, r *http.Request) { a.judge(w, r, true) }},
		group + "/topic/{topic}":             {"DELETE": a.guarded(a.forget)},
	}
}

// Register adds the paths below /v3/kafka to a router of a broker.
func (a *API) Register(r *httpd.Router) {
	for path, handlers := range a.groupRoutes() {
		for method, h := range handlers {
			r.HandleFunc(method+" "+path, h)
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
		if err := g.CheckKnown(); err != nil {
			httpd.RefuseError(w, err)
			return
		}
		if !ok {
			httpd.RefuseError(w, fmt.Errorf("%w: %q has no committed offsets", topology.ErrUnknownGroup, name))
			return
		}
		if g.Incomplete {
			httpd.Warn(w, incompleteWarning)
		}
		httpd.WriteJSON(w, http.StatusOK, g.WithUnknownLag())
	})
}

// maxRedirectBytes limits the URL that a redirect repeats. Proxies accept 4 KiB of response headers.
const maxRedirectBytes = 2 << 10

// Handler serves all of the API as a program of its own does, with the answers of Burrow to unknown paths and methods.
func (a *API) Handler() http.Handler {
	mux := http.NewServeMux()
	for pattern, handlers := range a.groupRoutes() {
		mux.Handle(pattern, handlers)
	}
	mux.Handle("/burrow/admin", methods{"GET": func(w http.ResponseWriter, _ *http.Request) { a.text(w, http.StatusOK, "GOOD") }})
	mux.Handle("/burrow/admin/ready", methods{"GET": a.ready})
	mux.Handle("/metrics", methods{"GET": a.cfg.Metrics.ServeHTTP})
	mux.Handle("/v3/admin/loglevel", methods{"GET": a.level, "POST": a.guarded(a.setLevel)})
	mux.Handle("/v3/config", methods{"GET": a.mainConfig})
	mux.Handle("/v3/config/{kind}", methods{"GET": a.listModules})
	mux.Handle("/v3/config/{kind}/{name}", methods{"GET": a.describeModule})
	mux.HandleFunc("/", unknownPath)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := r.URL.EscapedPath()
		isOverlong := len(url.QueryEscape(r.RequestURI)) > maxRedirectBytes // a redirect escapes it too
		if isOverlong && p != path.Clean(p) {
			unknownPath(w, r)
			return
		}
		if len(p) > 1 && strings.HasSuffix(p, "/") && !strings.HasPrefix(p, "//") {
			http.Redirect(w, r, strings.TrimRight(p, "/"), http.StatusMovedPermanently)
			return
		}
		mux.ServeHTTP(w, r)
	})
}

func (a *API) ready(w http.ResponseWriter, _ *http.Request) {
	if a.cfg.Ready() {
		a.text(w, http.StatusOK, "READY")
	} else {
		a.text(w, http.StatusServiceUnavailable, "STARTING")
	}
}

func unknownPath(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, `{"error":true,"message":"invalid request type","result":{}}`, http.StatusNotFound)
}

func (m methods) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := m[r.Method]
	if h == nil && r.Method == http.MethodHead {
		h = m[http.MethodGet]
	}
	if h != nil {
		h(w, r)
		return
	}
	allowed := slices.AppendSeq([]string{http.MethodOptions}, maps.Keys(m))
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

const incompleteWarning = "some ranges cannot be read; the response may lack groups or topics"

// envelope is what all answers have besides their own members.
type envelope map[string]any

// incompleteIf adds the member "incomplete", which Burrow does not have.
func (e envelope) incompleteIf(isIncomplete bool) envelope {
	if isIncomplete {
		e["incomplete"] = true
	}
	return e
}

func (a *API) answer(w http.ResponseWriter, r *http.Request, status int, failed bool, message string, members envelope) {
	members["error"], members["message"] = failed, message
	members["request"] = map[string]string{"url": r.URL.Path, "host": a.host}
	body, err := json.Marshal(members)
	if err != nil {
		httpd.RefuseError(w, err)
		return
	}
	if members["incomplete"] != nil {
		httpd.Warn(w, incompleteWarning)
	}
	a.origin(w)
	httpd.WriteText(w, status, "application/json", string(body))
}

func (a *API) ok(w http.ResponseWriter, r *http.Request, message string, members envelope) {
	a.answer(w, r, http.StatusOK, false, message, members)
}

func (a *API) refuse(w http.ResponseWriter, r *http.Request, status int, message string) {
	a.answer(w, r, status, true, message, envelope{})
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

// query returns a handler that reads from the cluster in the path. It responds with 503 if the result
// is unknown, and with 404 and the message missing if the cluster is unknown or read finds nothing.
func (a *API) query(missing, message string, read func(Cluster, *http.Request) (envelope, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		c, ok := a.cfg.Clusters[r.PathValue("cluster")]
		if !ok {
			a.refuse(w, r, http.StatusNotFound, missing)
			return
		}
		members, err := read(c, r)
		switch {
		case err == nil:
			a.ok(w, r, message, members)
		case errors.Is(err, topology.ErrUnknownTopic), errors.Is(err, topology.ErrUnknownGroup):
			a.refuse(w, r, http.StatusNotFound, missing)
		default:
			a.refuse(w, r, http.StatusServiceUnavailable, err.Error())
		}
	}
}

func listTopics(c Cluster, r *http.Request) (envelope, error) {
	names, partial := c.Topics(r.Context())
	return envelope{"topics": httpd.OrEmpty(names)}.incompleteIf(partial != nil), nil
}

func describeTopic(c Cluster, r *http.Request) (envelope, error) {
	ends, err := c.TopicEnds(r.Context(), r.PathValue("topic"))
	ends = slices.DeleteFunc(ends, func(end int64) bool { return end == lag.Unknown })
	return envelope{"offsets": httpd.OrEmpty(ends)}, err
}

func listReaders(c Cluster, r *http.Request) (envelope, error) {
	names, partial := c.GroupsOf(r.Context(), r.PathValue("topic"))
	return envelope{"consumers": httpd.OrEmpty(names)}.incompleteIf(partial != nil), nil
}

func listGroups(c Cluster, r *http.Request) (envelope, error) {
	names, partial := c.Groups(r.Context())
	return envelope{"consumers": httpd.OrEmpty(names)}.incompleteIf(partial != nil), nil
}

func describeGroup(c Cluster, r *http.Request) (envelope, error) {
	g, found := c.Group(r.Context(), r.PathValue("consumer"))
	if err := g.CheckKnown(); err != nil {
		return nil, err
	}
	if !found {
		return nil, topology.ErrUnknownGroup
	}
	return envelope{"topics": g.V3Detail(c.Intervals())}.incompleteIf(g.Incomplete || g.OmitsTopics), nil
}

func (a *API) judge(w http.ResponseWriter, r *http.Request, all bool) {
	name, group := r.PathValue("cluster"), r.PathValue("consumer")
	g, ok := lag.GroupStatus{Complete: 1}, false
	if c := a.cfg.Clusters[name]; c != nil {
		g, ok = c.Group(r.Context(), group)
	}
	if err := g.CheckKnown(); err != nil {
		a.refuse(w, r, http.StatusServiceUnavailable, err.Error())
		return
	}
	status := http.StatusOK
	if !ok {
		status = http.StatusNotFound
	}
	g.Cluster, g.Group = name, group
	a.answer(w, r, status, false, "consumer status returned", envelope{"status": g.V3(all)}.incompleteIf(g.Incomplete || g.OmitsTopics))
}

func (a *API) forget(w http.ResponseWriter, r *http.Request) {
	if c := a.cfg.Clusters[r.PathValue("cluster")]; c != nil {
		c.Forget(r.Context(), r.PathValue("consumer"), r.PathValue("topic"))
	}
	a.ok(w, r, "consumer group removed", envelope{})
}
