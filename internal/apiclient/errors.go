package apiclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Error is a response whose status is not 2xx.
type Error struct {
	Method, Path  string
	Status        int
	Detail        string           // one line
	Reason        string           // the Skein-Reason header
	RetryAfter    time.Duration    // 0 if absent
	Start         *topology.Offset // with status 416: the first readable offset
	HighWatermark *topology.Offset // with status 416: the end of the readable offsets
	Record        int              // the record that violates its schema, counted from 1; otherwise 0

	mayBePassedOn bool // a proxy's 5xx, which can follow a request that it has forwarded
}

func (e *Error) Error() string {
	return fmt.Sprintf("%s (status %d)", cmp.Or(e.Detail, http.StatusText(e.Status)), e.Status)
}

// ConnError means that a broker did not respond. If Sent is true, it may have applied the request.
type ConnError struct {
	Broker string
	Sent   bool
	Err    error
}

func (e *ConnError) Error() string {
	if e.Sent {
		return fmt.Sprintf("connection to %s failed before a response arrived: %v", e.Broker, e.Err)
	}
	return fmt.Sprintf("cannot connect to a broker at %s: %v", e.Broker, e.Err)
}

func (e *ConnError) Unwrap() error { return e.Err }

// Outcome is the result of a write.
type Outcome int

const (
	Stored     Outcome = iota // acknowledged
	NotWritten                // safe to retry
	Unknown                   // possibly written; retry only with the same idempotency key
	Rejected                  // a retry would fail in the same way
)

// inDoubtError is the failure of a write after an attempt with an unknown outcome.
type inDoubtError struct{ error }

func (e inDoubtError) Unwrap() error { return e.error }

// AfterUnknown marks err as the last error of a write that an earlier attempt may have applied. Its
// outcome is Unknown, whatever that last attempt says.
func AfterUnknown(err error) error {
	if err == nil {
		return nil
	}
	return inDoubtError{err}
}

// OutcomeOf classifies the error of a write.
func OutcomeOf(err error) Outcome {
	var rejected *Error
	var conn *ConnError
	switch {
	case err == nil:
		return Stored
	case errors.As(err, new(inDoubtError)):
		return Unknown
	case errors.As(err, &rejected):
		if rejected.mayBePassedOn {
			return Unknown
		}
		switch rejected.Status {
		case http.StatusMisdirectedRequest, http.StatusTooManyRequests, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
			return NotWritten
		case http.StatusInternalServerError, http.StatusBadGateway, http.StatusGatewayTimeout:
			return Unknown
		}
		return Rejected
	case errors.As(err, &conn):
		if conn.Sent {
			return Unknown
		}
		return NotWritten
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return Unknown
	}
	return Rejected
}

// StatusOf returns the status of the *Error in err's chain, or 0.
func StatusOf(err error) int {
	if rejected, ok := errors.AsType[*Error](err); ok {
		return rejected.Status
	}
	return 0
}

// ReasonOf returns the Skein-Reason of the *Error in err's chain, or "".
func ReasonOf(err error) string {
	if rejected, ok := errors.AsType[*Error](err); ok {
		return rejected.Reason
	}
	return ""
}

// IsTopicGone reports whether a request for a topic id failed because the topic is missing or has
// been re-created.
func IsTopicGone(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && (e.Status == http.StatusNotFound || e.Reason == "topic-changed")
}

// IsTLSFailure reports whether a broker does not speak TLS or has an untrusted certificate.
func IsTLSFailure(err error) bool {
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	header, ok := errors.AsType[tls.RecordHeaderError](err)
	return untrusted || ok && header.Conn != nil || errors.Is(err, http.ErrSchemeMismatch)
}

// connError distinguishes a failed dial from a broken connection and from cancellation.
func connError(parent context.Context, base *url.URL, err error, timeout time.Duration) error {
	if parent.Err() != nil {
		return parent.Err()
	}
	var op *net.OpError
	sent := !(errors.As(err, &op) && op.Op == "dial") && !IsTLSFailure(err)
	if ue, ok := errors.AsType[*url.Error](err); ok {
		err = ue.Err
	}
	if op != nil && op.Op == "dial" {
		err = op.Err
	} else if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no response within %s", timeout)
	}
	return &ConnError{Broker: base.Host, Sent: sent, Err: err}
}

// newError decodes an error response, which is problem+json or text.
func newError(r request, resp *http.Response, body []byte) error {
	e := &Error{Method: r.method, Path: r.path, Status: resp.StatusCode, Reason: resp.Header.Get("Skein-Reason")}
	isProblem := strings.HasPrefix(resp.Header.Get("Content-Type"), "application/problem+json")
	fromProxy := !isProblem && e.Reason == "" // a broker at its connection limit sends only a reason
	e.mayBePassedOn = fromProxy && e.Status > http.StatusNotImplemented
	var problem struct {
		Title         string           `json:"title"`
		Detail        string           `json:"detail"`
		Start         *topology.Offset `json:"start"`
		HighWatermark *topology.Offset `json:"highWatermark"`
		Record        int              `json:"record"`
	}
	if json.Unmarshal(body, &problem) == nil {
		e.Detail, e.Record = cmp.Or(problem.Detail, problem.Title), problem.Record
		e.Start, e.HighWatermark = problem.Start, problem.HighWatermark
	} else {
		e.Detail = firstLine(string(body), 300)
	}
	if seconds, err := strconv.Atoi(resp.Header.Get("Retry-After")); err == nil && seconds >= 0 {
		e.RetryAfter = time.Duration(seconds) * time.Second
	}
	return e
}

// firstLine returns the first non-blank line of s, truncated to limit bytes.
func firstLine(s string, limit int) string {
	s = strings.TrimSpace(s)
	if i := strings.IndexAny(s, "\r\n"); i >= 0 {
		s = s[:i]
	}
	if len(s) > limit {
		s = s[:limit] + "..."
	}
	return s
}
