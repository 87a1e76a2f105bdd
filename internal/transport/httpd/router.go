package httpd

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
)

// Router dispatches requests by path and method. Handlers are registered before it serves; after that it is safe for
// concurrent use. See the package comment for what it does with unclean paths.
//
// An unknown path is answered with 404, a known one with another method with 405 and Allow, OPTIONS with 200, Allow and
// no body. HEAD goes to the handler of GET. An empty segment is dropped like any doubled slash, so a listener that wants to
// say more than 404 of "/v1/topic//messages" registers "/v1/topic/messages" too.
type Router struct {
	mux    *http.ServeMux
	routes map[string]*route
}

// NewRouter makes an empty router.
func NewRouter() *Router {
	r := &Router{mux: http.NewServeMux(), routes: map[string]*route{}}
	r.mux.HandleFunc("/", r.serveAlias)
	return r
}

// Handle registers h for a pattern "METHOD /path", in which {name} stands for one segment (Request.PathValue holds it
// unescaped) and a last {name...} for the rest. It panics on a pattern that is malformed, ends with a slash or is taken:
// routes are fixed in the source.
func (r *Router) Handle(pattern string, h http.Handler) {
	method, path, ok := strings.Cut(pattern, " ")
	if !ok || method == "" || !strings.HasPrefix(path, "/") || path != "/" && strings.HasSuffix(path, "/") {
		panic(fmt.Sprintf("httpd: pattern %q is not of the form \"METHOD /path\"", pattern))
	}
	t := r.routes[path]
	if t == nil {
		t = &route{path: path, methods: map[string]http.Handler{}}
		r.routes[path] = t
		if path == "/" {
			r.mux.Handle("/{$}", t)
		} else {
			r.mux.Handle(path, t)
		}
	}
	if t.methods[method] != nil {
		panic(fmt.Sprintf("httpd: %q is registered twice", pattern))
	}
	t.methods[method] = h
}

// HandleFunc is Handle for a function.
func (r *Router) HandleFunc(pattern string, h func(http.ResponseWriter, *http.Request)) {
	r.Handle(pattern, http.HandlerFunc(h))
}

// Routes lists the patterns "METHOD /path" that were registered, sorted.
func (r *Router) Routes() []string {
	var list []string
	for path, t := range r.routes {
		for m := range t.methods {
			list = append(list, m+" "+path)
		}
	}
	slices.Sort(list)
	return list
}

// ServeHTTP implements http.Handler.
func (r *Router) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if req.Method == http.MethodConnect {
		Refuse(w, http.StatusMethodNotAllowed, "CONNECT is not allowed: this server is not a proxy")
		return
	}
	escaped := req.URL.EscapedPath()
	if cleaned := cleanPath(escaped); cleaned != escaped {
		r.serveAs(w, req, cleaned)
		return
	}
	r.mux.ServeHTTP(w, req)
}

// serveAs dispatches req as if it had the given escaped path.
func (r *Router) serveAs(w http.ResponseWriter, req *http.Request, escaped string) {
	unescaped, err := url.PathUnescape(escaped)
	if err != nil {
		Refuse(w, http.StatusBadRequest, fmt.Sprintf("invalid escape in path %.200q", escaped))
		return
	}
	u := *req.URL
	u.Path, u.RawPath = unescaped, escaped
	r.mux.ServeHTTP(w, withURL(req, &u))
}

// withURL returns a shallow copy of r with another URL.
func withURL(r *http.Request, u *url.URL) *http.Request {
	c := *r
	c.URL = u
	return &c
}

// cleanPath drops empty segments, among them a last one, from an escaped path, and escapes the dots of the segments "."
// and ".." so that nothing takes them for steps. A clean path is returned as it is.
func cleanPath(p string) string {
	if path.IsAbs(p) && path.Clean(p) == p {
		return p
	}
	segments := strings.FieldsFunc(p, func(c rune) bool { return c == '/' })
	for i, segment := range segments {
		if segment == "." || segment == ".." {
			segments[i] = strings.Repeat("%2e", len(segment))
		}
	}
	return "/" + strings.Join(segments, "/")
}

// route is one path with its methods.
type route struct {
	path    string
	methods map[string]http.Handler
}

func (t *route) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if rw, ok := w.(*response); ok {
		rw.route = t.path
	}
	switch h := t.handler(req.Method); {
	case h != nil:
		h.ServeHTTP(w, req)
	case req.Method == http.MethodOptions:
		w.Header().Set("Allow", t.allowed())
		w.Header().Set("Content-Length", "0")
		w.WriteHeader(http.StatusOK)
	default:
		w.Header().Set("Allow", t.allowed())
		Refuse(w, http.StatusMethodNotAllowed, fmt.Sprintf("method %s is not allowed on %s; allowed methods: %s", req.Method, t.path, t.allowed()))
	}
}

// allowed returns the value of the header Allow.
func (t *route) allowed() string {
	all := slices.AppendSeq([]string{http.MethodOptions}, maps.Keys(t.methods))
	if t.methods[http.MethodGet] != nil {
		all = append(all, http.MethodHead)
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), ", ")
}

// handler returns the handler for a method, or nil.
func (t *route) handler(method string) http.Handler {
	if h := t.methods[method]; h != nil || method != http.MethodHead {
		return h
	}
	return t.methods[http.MethodGet]
}
