// Package sqs serves Amazon SQS's JSON and query protocols on the work queues (docs/migrate/sqs.md).
//
// It keeps no state. The SQS queue NAME is the queue NAME on the topic NAME, a message is a record, and
// its visibility timeout is a lease. docs/internals/sqs.md has the mapping.
package sqs

import (
	"net/http"
	"strings"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	targetHeader    = "X-Amz-Target"
	requestIDHeader = "X-Amzn-Requestid"
	targetPrefix    = "AmazonSQS."
	contentType     = "application/x-amz-json-1.0"

	// maxHostBytes fits any DNS name with a port. A list of queues repeats the host in each URL.
	maxHostBytes = 300
)

// RecordWriter writes a response whose memory is reserved, and gives up on a client that stalls.
type RecordWriter interface {
	WriteRecords(w http.ResponseWriter, r *http.Request, p core.Payload) (int, error)
}

// Config holds the dependencies of a Server.
type Config struct {
	Broker       core.Broker
	Records      RecordWriter
	FeatureLevel func() topology.FeatureLevel

	Guard   *guard.Guard // nil if authentication is off
	Gate    *httpd.Gate
	Origins httpd.Origins
	// BaseURL begins the URLs of queues. If it is empty, they have the scheme and host of the request.
	BaseURL string
	// EncryptedVolumes lets a queue have SqsManagedSseEnabled.
	EncryptedVolumes bool
	Registerer       prometheus.Registerer // optional
}

// Server serves the requests of SQS clients.
type Server struct {
	cfg         Config
	lateDeletes prometheus.Counter
}

// NewServer returns a Server, which starts nothing.
func NewServer(cfg Config) *Server {
	cfg.BaseURL = strings.TrimSuffix(cfg.BaseURL, "/")
	lateDeletes := metric.With(cfg.Registerer).Counter("skein_sqs_late_deletes_total",
		"SQS deletions that came too late to delete their message, for example because it had moved to the dead-letter queue.")
	return &Server{cfg, lateDeletes}
}

// Mount returns a handler that serves the requests of SQS clients, and passes all others to next.
func (s *Server) Mount(next http.Handler) http.Handler {
	protected := s.cfg.Origins.Protect(http.HandlerFunc(s.serveGated))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !isSQSPath(r.URL.Path):
			next.ServeHTTP(w, r)
		case isJSONRequest(r), isQueryRequest(r), isPreflight(r):
			protected.ServeHTTP(w, r)
		default:
			next.ServeHTTP(w, r)
		}
	})
}

// RejectMisdirected wraps the handler of another port, so that an SDK shows why that port does not work.
func RejectMisdirected(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Only a signature shows that a form is from an SDK, because curl sends any body as one.
		isSignedForm := r.Header.Get("X-Amz-Date") != "" && isQueryRequest(r)
		isFromSDK := isJSONRequest(r) || isSignedForm
		if !isFromSDK || !isSQSPath(r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		writeError(w, r, errUnsupported.withMessage("This port does not serve SQS. Use the broker's client port, which is 9250 by default."))
	})
}

// isSQSPath accepts the root, and the path of a queue's URL. It keeps a proxy's rule for a native route
// from admitting SQS requests.
func isSQSPath(path string) bool {
	account, queue, _ := strings.Cut(strings.Trim(path, "/"), "/")
	isAccount := strings.Trim(account, "0123456789") == ""
	return isAccount && !strings.Contains(queue, "/")
}

func isJSONRequest(r *http.Request) bool {
	return r.Method == http.MethodPost && r.Header.Get(targetHeader) != ""
}

func isPreflight(r *http.Request) bool {
	if r.Method != http.MethodOptions {
		return false
	}
	names := strings.ToLower(r.Header.Get("Access-Control-Request-Headers"))
	return strings.Contains(names, "x-amz-target") || strings.Contains(names, "x-amz-date")
}

func (s *Server) serveGated(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(requestIDHeader, uuid.NewString())
	if r.Method == http.MethodOptions { // Origins.Protect has set the headers
		return
	}
	if err := s.cfg.Gate.Serve(w, r, http.HandlerFunc(s.serve)); err != nil {
		// A load balancer picks another broker only for a new connection.
		w.Header().Set("Connection", "close")
		writeFailure(w, r, errUnavailable.withMessage("%v", err))
	}
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if err := s.runOperation(w, r); err != nil {
		writeFailure(w, r, err)
	}
}

func (s *Server) runOperation(w http.ResponseWriter, r *http.Request) error {
	if service := otherService(r); service != "" {
		return unsupportedService(service)
	}
	if isBrowserGet(r) {
		return errAccessDenied.withMessage("A browser must use POST, because any web page can cause a GET.")
	}
	session, err := s.signIn(w, r)
	if err != nil {
		return err
	}
	defer session.close()

	op, isKnown := operations[session.operation]
	if !isKnown {
		return errUnknownOperation.withMessage("The action %.100q is not valid for this endpoint.", session.operation)
	}
	// A broker that has not joined its cluster asks for a retry.
	if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.BaseLevel, "SQS"); err != nil {
		return err
	}
	if len(r.Host) > maxHostBytes {
		return invalidValue("The Host header has %d bytes; the limit is %d.", len(r.Host), maxHostBytes)
	}
	return op.serve(&call{Config: &s.cfg, session: session, lateDeletes: s.lateDeletes, ctx: session.request.Context(), w: w})
}

// operationName returns "" for the query protocol, whose operation may be in the body.
func operationName(r *http.Request) string {
	return strings.TrimPrefix(r.Header.Get(targetHeader), targetPrefix)
}
