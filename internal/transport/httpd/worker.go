package httpd

import (
	"net"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/core/topology"
)

// WorkerHeader names the client's process for operators.
const WorkerHeader = "Skein-Worker"

// WorkerName returns the name in WorkerHeader, or else the client's address.
func WorkerName(r *http.Request) string {
	name := DecodedHeader(r, WorkerHeader)
	if name == "" {
		host, _, _ := net.SplitHostPort(r.RemoteAddr) // empty if it has none
		return host
	}
	return topology.WorkerName(name)
}

// DecodedHeader returns a percent-encoded header. It only informs, so a malformed one is returned as it is.
func DecodedHeader(r *http.Request, name string) string {
	value := r.Header.Get(name)
	if decoded, err := url.PathUnescape(value); err == nil {
		return decoded
	}
	return value
}
