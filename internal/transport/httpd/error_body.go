package httpd

import (
	"net/http"
	"time"
)

// The body of an error response is held back until its handler has returned, and so has released
// every pool. A client that does not read it then holds nothing that others need, and is cut off
// after Config.ErrorTimeout.

// MarkError makes the server treat a response as an error, although its status is below 400.
func MarkError(w http.ResponseWriter) {
	if rw := responseOf(w); rw != nil {
		rw.isError = true
	}
}

// sendError writes what is held back of an error response.
func (w *response) sendError() {
	if !w.isError {
		return
	}
	deadline := time.Now().Add(w.server.cfg.ErrorTimeout)
	_ = http.NewResponseController(w.ResponseWriter).SetWriteDeadline(deadline) // net/http clears it for the next request
	_, _ = w.errorBody.WriteTo(w.ResponseWriter)                                // a client that is gone is no error of ours
}

// maxDetailBytes bounds the detail of a problem, which may quote the request and is in no pool.
const maxDetailBytes = 4 << 10

// shortenDetail cuts the middle out of a long detail. Its end often says what is allowed.
func shortenDetail(detail string) string {
	if len(detail) <= maxDetailBytes {
		return detail
	}
	return detail[:maxDetailBytes/2] + "..." + detail[len(detail)-maxDetailBytes/2:]
}
