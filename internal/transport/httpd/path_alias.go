package httpd

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// serveAlias handles a path that matches no route. If it is another spelling of a route, such as
// /v1/topics/t/records for /v1/topic/t/messages, it is served as that route. Handlers and peers
// only ever see the registered spelling.
func (r *Router) serveAlias(w http.ResponseWriter, req *http.Request) {
	escaped := req.URL.EscapedPath()
	for _, path := range slices.Sorted(maps.Keys(r.routes)) {
		if r.routes[path].handler(req.Method) == nil {
			continue
		}
		if canonical, ok := respell(escaped, path); ok && canonical != escaped {
			r.serveAs(w, req, canonical)
			return
		} else if ok {
			r.routes[path].serveUnmatched(w, req)
			return
		}
	}
	Refuse(w, http.StatusNotFound, fmt.Sprintf("404 page not found: this port does not serve %.200q; GET /v1/openapi.yaml on the client port (9250) lists the endpoints, and /ui/ there is the console, if it is enabled", req.URL.Path))
}

// serveUnmatched serves a request that fits t although http.ServeMux did not match it. That happens
// to the name "/": ServeMux takes the segment %2F for a trailing slash.
func (t *route) serveUnmatched(w http.ResponseWriter, req *http.Request) {
	segments := strings.Split(req.URL.EscapedPath(), "/")
	for i, want := range strings.Split(t.path, "/") {
		if strings.HasPrefix(want, "{") {
			value, _ := url.PathUnescape(segments[i]) // EscapedPath is always valid
			req.SetPathValue(strings.Trim(want, "{.}"), value)
		}
	}
	req.Pattern = t.path
	t.ServeHTTP(w, req)
}

// respell returns path with the fixed segments of pattern, if they differ only in spelling.
func respell(path, pattern string) (string, bool) {
	if strings.Count(path, "/") != strings.Count(pattern, "/") {
		return "", false
	}
	segments := strings.Split(path, "/")
	for i, want := range strings.Split(pattern, "/") {
		if strings.HasPrefix(want, "{") {
			continue
		}
		if foldSegment(segments[i]) != foldSegment(want) {
			return "", false
		}
		segments[i] = want
	}
	return strings.Join(segments, "/"), true
}

// foldSegment equates singular with plural, and "message" with "record".
func foldSegment(s string) string {
	if s = strings.TrimSuffix(s, "s"); s == "message" {
		return "record"
	}
	return s
}
