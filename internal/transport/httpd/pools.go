package httpd

import (
	"net/http"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
)

// Pools bound the memory of requests by principal. Servers may share them. A nil pool has no bound.
type Pools struct {
	Pending   *PendingConns
	Requests  *fair.Pool // in progress, such as long polls; a large head counts as several
	Bodies    *fair.Pool // bytes that ReadBody has received so far
	Responses *fair.Pool // bytes of the responses that WriteJSON and WriteText send
}

const (
	headBytesPerRequest = 16 << 10
	freeResponseBytes   = 16 << 10 // smaller responses are not counted

	responseWait = 10 * time.Second // for memory
	// A client must read responsePiece bytes of a counted response in every responseTimeout.
	responsePiece   = 256 << 10
	responseTimeout = 30 * time.Second
)

// Admit charges a request to its authenticated principal until the handler returns. It first waits
// for the memory to build a response of about responseBytes, which may be fair.Unknown. Its error
// is topology.ErrBusy.
func Admit(w http.ResponseWriter, r *http.Request, principal string, responseBytes int64) error {
	rw := responseOf(w)
	if rw == nil {
		return nil
	}
	rw.pending.Authenticated()
	RecordActivity(r, activityOf(r, principal))
	head := len(r.RequestURI)
	for name, values := range r.Header {
		for _, value := range values {
			head += headerLineBytes + len(name) + len(value)
		}
	}
	rw.request, rw.memory = rw.pools.Requests.Lease(principal), rw.pools.Responses.Lease(principal)
	if err := rw.request.Grow(int64(1 + head/headBytesPerRequest)); err != nil {
		return err
	}
	if responseBytes != fair.Unknown && responseBytes <= freeResponseBytes {
		return nil
	}
	return rw.memory.Admit(r.Context(), responseBytes, responseWait)
}

// writeCounted sends a response body of the given size through write, which gets the bounds of each
// piece. The size replaces the estimate that Admit reserved.
func writeCounted(w http.ResponseWriter, size int, write func(from, to int) (int, error)) {
	rw := responseOf(w)
	if rw == nil || size <= freeResponseBytes {
		if rw != nil {
			rw.memory.Release()
		}
		_, _ = write(0, size)
		return
	}
	rw.memory.Resize(int64(size))
	rc := http.NewResponseController(w)
	defer func() { _ = rc.SetWriteDeadline(time.Time{}) }()
	for from := 0; from < size; from += responsePiece {
		_ = rc.SetWriteDeadline(time.Now().Add(responseTimeout))
		if _, err := write(from, min(from+responsePiece, size)); err != nil {
			return
		}
	}
}

// bufferFactor is the memory that each byte of a counted body takes, because its buffer doubles.
const bufferFactor = 2

// countedBody charges a request body to Pools.Bodies as it arrives.
type countedBody struct {
	Upload

	// What Admit had reserved for the response is given back until the body has arrived.
	response      *response // nil if that was nothing
	responseBytes int64
}

// countBody returns the body of r, of which the caller reads at most limit bytes and one more. The
// caller must call end, and then release Lease.
func countBody(w http.ResponseWriter, r *http.Request, limit int64) *countedBody {
	b := new(countedBody)
	// The body of a DELETE is small, and a full pool must not hide a safeguard in it.
	rw := responseOf(w)
	if rw != nil && r.Method != http.MethodDelete {
		b.Lease = rw.pools.Bodies.Lease(CallerOf(r).Principal)
	}
	if rw != nil && r.ContentLength != 0 && rw.memory.Held() > 0 {
		b.response = rw
		b.responseBytes = rw.memory.Held()
		rw.memory.Release()
	}
	most := r.ContentLength
	if most < 0 {
		most = limit + 1
	}
	need := fair.Need{Declared: bufferFactor * r.ContentLength, Most: bufferFactor * most}
	b.Start(r.Body, SenderOf(w), r.ContentLength, need)
	return b
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.Upload.Read(p)
	if b.received > fair.TinyRequest {
		if err := b.Reserve(bufferFactor * b.received); err != nil {
			return n, err
		}
	}
	return n, err
}

// end ends the upload, whose result was err, and returns the result for the request. What has arrived
// stays charged to Lease.
func (b *countedBody) end(err error) error {
	b.Finish(bufferFactor * b.received)
	if err != nil || b.response == nil {
		return err
	}
	return b.response.memory.Admit(b.response.in.Context(), b.responseBytes, responseWait)
}
