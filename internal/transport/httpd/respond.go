package httpd

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"sync"

	"github.com/skeinmq/skein/internal/base/fair"
)

// maxPooledJSON is the largest buffer of answers that is kept for the next one.
const maxPooledJSON = 256 << 10

var jsonBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

// WriteJSON answers with v as JSON and a newline, Content-Type application/json and Content-Length. <, > and & stay as
// they are. A v that does not marshal becomes a logged 500: nothing is written before the whole answer is known.
func WriteJSON(w http.ResponseWriter, status int, v any) {
	b := jsonBuffers.Get().(*bytes.Buffer)
	b.Reset()
	defer func() {
		if b.Cap() <= maxPooledJSON {
			jsonBuffers.Put(b)
		}
	}()
	e := json.NewEncoder(b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		RefuseError(w, err)
		return
	}
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(b.Len()))
	w.WriteHeader(status)
	writeCounted(w, b.Len(), func(from, to int) (int, error) { return w.Write(b.Bytes()[from:to]) })
}

// Respond writes v with status 200, unless err is set.
func Respond(w http.ResponseWriter, v any, err error) error {
	if err == nil {
		WriteJSON(w, http.StatusOK, v)
	}
	return err
}

// NoContent writes status 204, unless err is set.
func NoContent(w http.ResponseWriter, err error) error {
	if err == nil {
		w.WriteHeader(http.StatusNoContent)
	}
	return err
}

// OrEmpty makes a nil slice encode as [] instead of null.
func OrEmpty[T any](list []T) []T {
	if list == nil {
		return []T{}
	}
	return list
}

// WriteText answers with text as it is, Content-Length included. An empty contentType means text/plain in UTF-8.
func WriteText(w http.ResponseWriter, status int, contentType, text string) {
	contentType = cmp.Or(contentType, "text/plain; charset=utf-8")
	h := w.Header()
	h.Set("Content-Type", contentType)
	h.Set("Content-Length", strconv.Itoa(len(text)))
	w.WriteHeader(status)
	writeCounted(w, len(text), func(from, to int) (int, error) { return io.WriteString(w, text[from:to]) })
}

// response is the ResponseWriter that handlers of a Server get: it remembers what was answered.
type response struct {
	http.ResponseWriter
	status int    // 0 until the header is written
	route  string // pattern of the route that answered; "" when there is none
	err    error  // what made a 500, for the log

	isStrict bool // see NotUnderstood

	isError   bool
	errorBody bytes.Buffer // see sendError

	server  *Server
	in      *http.Request
	pools   *Pools
	pending *PendingConn
	visit   *visit     // nil without a feed token
	request fair.Lease // of pools.Requests
	memory  fair.Lease // of pools.Responses
}

func (w *response) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *response) WriteHeader(status int) {
	if w.status == 0 && status >= 200 {
		w.status = status
		w.isError = w.isError || status >= http.StatusBadRequest
	}
	w.ResponseWriter.WriteHeader(status)
}

func (w *response) Write(b []byte) (int, error) {
	return w.body().Write(b)
}

func (w *response) WriteString(s string) (int, error) {
	return io.WriteString(w.body(), s)
}

// ReadFrom keeps the way of file contents to the socket without a copy.
func (w *response) ReadFrom(r io.Reader) (int64, error) {
	body := w.body()
	if rf, ok := body.(io.ReaderFrom); ok {
		return rf.ReadFrom(r)
	}
	return io.Copy(struct{ io.Writer }{body}, r)
}

// body returns where the response's body goes.
func (w *response) body() io.Writer {
	w.status = cmp.Or(w.status, http.StatusOK)
	if w.isError {
		return &w.errorBody
	}
	return w.ResponseWriter
}

func (w *response) Flush() {
	w.status = cmp.Or(w.status, http.StatusOK)
	w.sendError()
	if f, ok := w.ResponseWriter.(http.Flusher); ok {
		f.Flush()
	}
}

// responseOf finds the response below w, nil when w is of no Server (in tests of handlers).
func responseOf(w http.ResponseWriter) *response {
	for {
		switch t := w.(type) {
		case *response:
			return t
		case interface{ Unwrap() http.ResponseWriter }:
			w = t.Unwrap()
		default:
			return nil
		}
	}
}

// NameRoute sets the route that metrics and logs show for a request that no Router serves. The names
// must come from a small, fixed set.
func NameRoute(w http.ResponseWriter, route string) {
	if r := responseOf(w); r != nil {
		r.route = route
	}
}

// NoteError leaves err for the log line that the server writes when the request is done.
func NoteError(w http.ResponseWriter, err error) {
	if r := responseOf(w); r != nil {
		r.err = err
	}
}
