package httpd

import (
	"net/http"
	"slices"
)

// Policy is what a listener for clients applies to requests before their handlers run.
type Policy struct {
	// Parameters lists the query parameters of each route, "METHOD /path". A request with another one gets
	// 400. Routes that are not listed are left alone.
	Parameters map[string][]string
	// Headers lists the request headers of each route. A request that misspells one gets 400.
	Headers map[string][]string
	// IsForeign, unless nil, reports whether another system defines a route. Its clients may send anything,
	// so they get a warning instead of the 400.
	IsForeign func(route string) bool
	// Rejected, unless nil, is called for each such 400, inside Protect.
	Rejected func(route string, r *http.Request, err error)
	// Origins may use every route from a browser.
	Origins Origins
	// StreamOrigins may use only the event stream.
	StreamOrigins Origins
	// Protect wraps the handler of each route with authentication. It is nil if that is off.
	Protect func(route string, h http.Handler) http.Handler
	// Admit, unless nil, wraps the handler of each route inside Protect.
	Admit func(route string, h http.Handler) http.Handler
	// Gate, unless nil, wraps the handler of each route outside Protect.
	Gate func(route string, h http.Handler) http.Handler
}

const streamPath = "/v1/topic/{topic}/stream"

// Public returns a router for clients that serves the routes registered so far under p. Requests
// forwarded by peers must use r itself: they were checked on arrival and carry internal parameters.
func (r *Router) Public(p Policy) *Router {
	public := NewRouter()
	for path, t := range r.routes {
		origins := p.Origins
		if path == streamPath {
			origins = slices.Concat(origins, p.StreamOrigins)
		}
		// An EventSource authenticates with a cookie, which only origins listed by name may use.
		cookies := p.Protect != nil && path == streamPath && !slices.Contains(origins, "*")
		allowCookies := func(h http.Header) {
			if cookies && h.Get("Access-Control-Allow-Origin") != "" {
				h.Set("Access-Control-Allow-Credentials", "true")
			}
		}
		for method, h := range t.methods {
			pattern := method + " " + path
			names, checked := p.Parameters[pattern]
			h = p.checkInput(pattern, h)
			for _, wrap := range []func(string, http.Handler) http.Handler{p.Admit, p.Protect, p.Gate} { // from the inside out
				if wrap != nil {
					h = wrap(pattern, h)
				}
			}
			public.HandleFunc(pattern, func(w http.ResponseWriter, req *http.Request) {
				if checked {
					req = resolveAliases(req, names)
				}
				if !origins.share(w, req) && writes(path, req) && p.Origins.rejectWrite(w, req) {
					return
				}
				allowCookies(w.Header())
				h.ServeHTTP(w, req)
			})
		}
		if t.methods[http.MethodOptions] == nil {
			public.HandleFunc("OPTIONS "+path, func(w http.ResponseWriter, req *http.Request) {
				origins.preflight(w, req)
				allowCookies(w.Header())
				t.ServeHTTP(w, req)
			})
		}
	}
	return public
}

// writes reports whether a request changes state. A group stream is a GET, but it joins a group and
// commits offsets.
func writes(path string, req *http.Request) bool {
	if path == streamPath {
		q := req.URL.Query()
		return q.Has("group") || q.Has("consumerId")
	}
	return req.Method != http.MethodGet && req.Method != http.MethodHead && req.Method != http.MethodOptions
}
