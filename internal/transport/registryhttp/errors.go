package registryhttp

import (
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Mount returns next with Confluent's fields error_code and message added to every error under
// /registry, including those of routing and authentication. Some clients see the status of an error
// only if it has them. If the broker uses an external registry, all those requests fail. Otherwise it
// also resolves their schema context.
func Mount(next http.Handler, external bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case lacksPrefix(r.URL.Path):
			next.ServeHTTP(&errorWriter{ResponseWriter: w, notFound: "404 page not found: the schema registry is at " + prefix + "; add that path to the client's registry URL"}, r)
		case r.URL.Path != prefix && !strings.HasPrefix(r.URL.Path, prefix+"/"):
			next.ServeHTTP(w, r)
		case external:
			httpd.Refuse(&errorWriter{ResponseWriter: w}, http.StatusNotImplemented, "the built-in schema registry is off, because schema-registry-url selects another")
		default:
			if r, err := resolveContext(r); err != nil {
				respond(&errorWriter{ResponseWriter: w}, nil, err)
			} else {
				next.ServeHTTP(&errorWriter{ResponseWriter: w}, r)
			}
		}
	})
}

// lacksPrefix reports whether a path belongs to Confluent's API, but is not under /registry.
func lacksPrefix(path string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path, "/"), "/")
	return slices.Contains([]string{"subjects", "schemas", "compatibility", "config", "mode", "contexts", "exporters"}, first)
}

// errorWriter relies on httpd writing each problem with one call.
type errorWriter struct {
	http.ResponseWriter
	status   int    // of a problem whose header is not sent yet, or 0
	notFound string // if set, replaces the detail of a 404
}

func (w *errorWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *errorWriter) WriteHeader(status int) {
	if w.Header().Get("Content-Type") == "application/problem+json" {
		w.status = status
		return
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *errorWriter) Write(body []byte) (int, error) {
	if w.status == 0 {
		return w.ResponseWriter.Write(body)
	}
	problem := map[string]any{"error_code": codeOf(w.status)}
	_ = json.Unmarshal(body, &problem) // httpd encoded it
	if w.status == http.StatusNotFound && w.notFound != "" {
		problem["detail"] = w.notFound
	}
	problem["message"] = problem["detail"]
	extended, _ := json.Marshal(problem) // decoded JSON always encodes
	w.Header().Set("Content-Length", strconv.Itoa(len(extended)+1))
	w.ResponseWriter.WriteHeader(w.status)
	_, err := w.ResponseWriter.Write(append(extended, '\n'))
	return len(body), err
}

func codeOf(status int) int {
	switch status {
	case http.StatusUnauthorized, http.StatusForbidden:
		return status*100 + 1
	case http.StatusGatewayTimeout:
		return 50002 // the operation timed out
	}
	return status
}
