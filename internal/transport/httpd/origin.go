package httpd

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// ReasonCrossOrigin is the Skein-Reason of a write from a web page whose origin is not allowed.
const ReasonCrossOrigin = "cross-origin"

// Origins lists the web origins, such as "https://shop.example", that may use an API from a
// browser. "*" allows all.
type Origins []string

// Protect wraps a handler that is not a Router: the origins in o get CORS, and writes from other
// origins are rejected.
// Like Router.Public, it rejects writes that ask for a dry run.
func (o Origins) Protect(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodOptions {
			o.preflight(w, r)
		} else if !o.share(w, r) && writes("", r) && o.rejectWrite(w, r) {
			return
		}
		if err := cmp.Or(checkSafeguards(r, nil), checkDeleteBody(w, r)); err != nil {
			RefuseError(w, err)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// share reports whether the origin of r is allowed, and if so lets the page read the response.
func (o Origins) share(w http.ResponseWriter, r *http.Request) bool {
	if len(o) == 0 {
		return false
	}
	h, origin := w.Header(), "*"
	if !slices.Contains(o, origin) {
		h.Add("Vary", "Origin")
		origin = originOf(r)
		if !slices.ContainsFunc(o, func(allowed string) bool { return strings.EqualFold(allowed, origin) }) {
			return false
		}
	}
	h.Set("Access-Control-Allow-Origin", origin)
	h.Set("Access-Control-Expose-Headers", "*")
	return true
}

// maxPreflightBytes limits what a response to a preflight request repeats, so that it fits in the
// 4 KiB buffer that proxies use by default.
const maxPreflightBytes = 3 << 10

// preflight adds the headers that approve a CORS preflight request from an allowed origin.
func (o Origins) preflight(w http.ResponseWriter, r *http.Request) {
	method := r.Header.Get("Access-Control-Request-Method")
	names := r.Header.Get("Access-Control-Request-Headers")
	if !o.share(w, r) || method == "" || len(method)+len(names) > maxPreflightBytes {
		return
	}
	h := w.Header()
	h.Set("Access-Control-Allow-Methods", method)
	h.Set("Access-Control-Max-Age", "600")
	if names != "" {
		h.Set("Access-Control-Allow-Headers", names)
	}
}

// originOf returns the origin of the page that sent r, or "". A GET from an element such as <img>
// has no Origin header, so the Referer stands in for it.
func originOf(r *http.Request) string {
	origin := r.Header.Get("Origin")
	if origin == "" && (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Referer() != "" {
		if u, err := url.Parse(r.Referer()); err == nil {
			return u.Scheme + "://" + u.Host
		}
	}
	return origin
}

var crossOrigin http.CrossOriginProtection

// rejectWrite responds with 403 and returns true if r, a write from an origin that is not in o,
// comes from a foreign web page.
//
// A page that rebinds its DNS name to this server looks exactly like an application that shares a
// reverse proxy with it. Both pass while o is empty. Once origins are listed, only those may write.
func (o Origins) rejectWrite(w http.ResponseWriter, r *http.Request) bool {
	origin, site := originOf(r), r.Header.Get("Sec-Fetch-Site")
	if origin == "" && site == "" {
		return false // not a browser
	}
	// CrossOriginProtection passes every GET, so present the request as the write that it is.
	write := &http.Request{Method: http.MethodPost, Host: r.Host, URL: r.URL, Header: http.Header{"Origin": {origin}, "Sec-Fetch-Site": {site}}}
	if crossOrigin.Check(write) == nil && (len(o) == 0 || origin == "") {
		return false
	}
	w.Header().Set(ReasonHeader, ReasonCrossOrigin)
	Refuse(w, http.StatusForbidden, fmt.Sprintf("browser request from origin %.200q rejected: add the origin to SKEIN_ALLOWED_ORIGINS (in the monitor, allow-origin)", origin))
	return true
}
