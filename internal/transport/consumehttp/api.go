package consumehttp

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Response headers of polls and commits.
const (
	pollIDHeader   = "Skein-Poll-Id" // identifies the response in a later ack
	ackHeader      = "Skein-Ack"     // result of the request's ack
	damagedHeader  = "Skein-Damaged" // lost ranges: topic/partition:from-to, to exclusive
	skippedHeader  = "Skein-Skipped" // ranges that retention has deleted, likewise but on one line
	rejectedHeader = "Skein-Refused" // rejected commits: topic/partition
	verifyHeader   = "Skein-Verify"  // "client" sets core.Encoding.ClientVerifies
	// assignmentHeader changes when the consumer's assignment does.
	assignmentHeader = "Skein-Assignment"
)

// Optional request headers. Released brokers reject unknown body fields, and warn about unknown
// parameters and about unknown headers that start with "Skein-".
const (
	minTurnHeader  = "Poll-Min-Turn" // core.PollRequest.MinTurn
	attemptsHeader = "Nack-Attempts" // core.NackRequest.Attempts
	locationHeader = "Nack-Location" // where the record has failed, percent-encoded
)

// maxBodyBytes limits the body of a registration, commit or nack.
const maxBodyBytes = 1 << 20

// Config configures an API. The five services are required.
type Config struct {
	Groups  core.Groups
	Offsets core.Offsets
	Fetcher core.Fetcher
	Streams core.Streams
	Blocked core.BlockedRecords

	NewDecoder func() core.RecordDecoder // serves decode=true; nil rejects it

	Compress       bool          // compress binary poll responses with zstd
	WriteTimeout   time.Duration // for a client to read one response; default 2m
	MaxIdleTimeout time.Duration // the limit that Groups puts on idleTimeout; 0 disables the warning
}

// API serves the consumer routes.
type API struct {
	cfg   Config
	polar bool // see ForPolarStreams
}

// New returns the handlers for the services in cfg.
func New(cfg Config) *API {
	cfg.WriteTimeout = cmp.Or(cfg.WriteTimeout, 2*time.Minute)
	return &API{cfg: cfg}
}

// ForPolarStreams returns the handlers of PolarStreams' consumer port. They have its defaults: implicit
// acknowledgements, binary polls, and new groups that start at the end.
func (a *API) ForPolarStreams() *API { return &API{cfg: a.cfg, polar: true} }

// Register adds the consumer routes to r.
func (a *API) Register(r *httpd.Router) {
	r.HandleFunc("PUT /v1/consumer/register", handle(a.handleJoin))
	r.HandleFunc("POST /v1/consumer/register", handle(a.handleJoin))
	r.HandleFunc("POST /v1/consumer/poll", handle(a.handlePoll))
	r.HandleFunc("POST /v1/consumer/commit", handle(a.handleCommit))
	r.HandleFunc("POST /v1/consumer/nack", handle(a.handleNack))
	r.HandleFunc("POST /v1/consumer/heartbeat", handle(a.handleHeartbeat))
	r.HandleFunc("POST /v1/consumer/goodbye", handle(a.handleLeave))
	r.HandleFunc("GET /v1/topic/{topic}/partitions/{partition}/records", handle(a.handleFetch))
	r.HandleFunc("GET /v1/topic/{topic}/stream", a.handleStream)
}

// handle parses the query for fn and reports its error to the client.
func handle(fn func(http.ResponseWriter, *http.Request, url.Values) error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		q, err := parseQuery(r)
		if err == nil {
			err = fn(w, r, q)
		}
		if err != nil {
			reject(w, err)
		}
	}
}

// callerOf returns the origin of a request that may acknowledge records.
func (a *API) callerOf(r *http.Request) core.Caller {
	c := httpd.CallerOf(r)
	c.ImplicitAcks = a.polar
	return c
}

func consumerOf(r *http.Request, q url.Values) core.Consumer {
	return core.Consumer{ID: consumerID(q), Client: forwardedClient(r)}
}

// parseQuery rejects malformed parameters, which net/http would silently drop.
func parseQuery(r *http.Request) (url.Values, error) {
	q, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, fmt.Errorf("%w query: %w", topology.ErrInvalid, err)
	}
	return q, nil
}

// consumerID returns the consumerId parameter or its alias.
func consumerID(q url.Values) string {
	return cmp.Or(q.Get("consumerId"), q.Get("consumer_id"))
}

func parseLimits(q url.Values) (l core.FetchLimits, err error) {
	if v := q.Get("wait"); v != "" {
		if l.Wait, err = httpd.ParseWait(v); err != nil {
			return l, fmt.Errorf("wait: %w", err)
		}
	}
	if l.MaxBytes, err = parseCount(q, "maxBytes"); err != nil {
		return l, err
	}
	l.MaxRecords, err = parseCount(q, "maxRecords")
	return l, err
}

// parseCount parses a positive integer parameter. It returns 0 if the parameter is absent.
func parseCount(q url.Values, name string) (int, error) {
	return parsePositive(name, q.Get(name))
}

func parsePositive(name, v string) (int, error) {
	if v == "" {
		return 0, nil
	}
	n, err := strconv.ParseUint(v, 10, 63)
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%w %s %q: must be a positive integer", topology.ErrInvalid, name, v)
	}
	return int(min(n, math.MaxInt)), nil
}

// firstType is the first media type of an Accept header, without parameters.
func firstType(accept string) string {
	first, _, _ := strings.Cut(accept, ",")
	first, _, _ = strings.Cut(first, ";")
	return strings.ToLower(strings.TrimSpace(first))
}

// forwardedClient returns the client that a reverse proxy reports for r, or "" if there is none.
// It tells apart clients that share a pooled connection; it does not authenticate them.
func forwardedClient(r *http.Request) string {
	return cmp.Or(r.Header.Get("X-Forwarded-For"), r.Header.Get("Forwarded"), r.Header.Get("X-Real-Ip"))
}

// unlessCanceled replaces the error of a request whose client has disconnected or lost access.
func unlessCanceled(r *http.Request, err error) error {
	if denial := httpd.Revoked(r.Context()); err != nil && denial != nil {
		return denial
	}
	if err != nil && r.Context().Err() != nil {
		return &statusError{http.StatusServiceUnavailable, "the client disconnected"}
	}
	return err
}
