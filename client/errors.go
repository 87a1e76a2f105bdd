package client

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// These errors classify the failures of this package. They are always wrapped, so test for them
// with [errors.Is]. An error can match several: a broker's 503 matches both ErrUnavailable and
// ErrNotWritten.
var (
	// ErrNotWritten means that the operation had no effect, so a retry cannot create duplicates.
	// For a commit, it means that the records will be redelivered.
	ErrNotWritten = errors.New("not written")
	// ErrOutcomeUnknown means that the operation may or may not have taken effect: the response was
	// lost or timed out, or had a 5xx status other than a broker's 501, 503 and 507. Sending the
	// records again may duplicate them.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrTooLarge means that a record, batch or response exceeds the limit named in the error.
	ErrTooLarge = errors.New("too large")
	// ErrUnknownTopic means that the topic does not exist and was not created automatically.
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrClosed means that the client, producer or consumer is closed.
	ErrClosed = errors.New("closed")
	// ErrUnavailable means that the failure is transient: a broker is unreachable, overloaded or
	// out of disk space, a partition has no leader, or a quota is exceeded. A later attempt may
	// succeed.
	ErrUnavailable = errors.New("unavailable")
	// ErrInvalid means that the request or configuration is invalid, so retrying cannot help. The
	// error names the allowed values.
	ErrInvalid = errors.New("invalid")
	// ErrClusterMismatch means that every configured server belongs to a cluster other than the one
	// the client is pinned to. Create a new Client to use that cluster.
	ErrClusterMismatch = errors.New("cluster mismatch")
	// ErrTopicChanged means that the topic's name now belongs to a new topic. Such an error also
	// matches ErrUnknownTopic. See Config.PinTopics.
	ErrTopicChanged = errors.New("the topic was deleted and re-created")
	// ErrUnauthenticated means that credentials are missing, wrong, expired or revoked (status 401).
	// The client does not retry.
	ErrUnauthenticated = errors.New("unauthenticated")
	// ErrForbidden means that the ACLs do not permit the operation (status 403). The client does
	// not retry.
	ErrForbidden = errors.New("forbidden")
	// ErrLeaseLost means that a [Job]'s record has been delivered again, dead-lettered or canceled.
	ErrLeaseLost = errors.New("the lease was lost")
	// ErrUnknownJob means that an id names no job of the queue.
	ErrUnknownJob = errors.New("unknown job")
	// ErrJobRunning means that a job cannot be canceled or retried, because a worker has it.
	ErrJobRunning = errors.New("the job is running")
	// ErrJobFinished means that it is too late to cancel a job.
	ErrJobFinished = errors.New("the job is finished")
	// ErrUnknownSchedule means that no schedule has the name.
	ErrUnknownSchedule = errors.New("unknown schedule")
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("client: %w "+format, append([]any{ErrInvalid}, args...)...)
}

// An Error is an error response from a broker, or from a proxy in front of it. Use [errors.As] to
// obtain it from a returned error.
type Error struct {
	Status     int           // HTTP status code
	Title      string        // HTTP status text
	Detail     string        // human-readable cause and allowed values
	Reason     string        // machine-readable cause (Skein-Reason); often empty
	RetryAfter time.Duration // suggested retry delay; 0 if the broker gave none

	header    http.Header // of the response
	end       *int64      // the partition's end offset, if the response reports it
	refused   []string    // partitions that are too many for Skein-Refused headers
	fromProxy bool        // the response has neither a broker's problem document nor its reason
}

// Error returns the status, reason and detail as text.
func (e *Error) Error() string {
	text := fmt.Sprintf("client: broker returned status %d", e.Status)
	if e.Reason != "" {
		text += " (" + e.Reason + ")"
	}
	if e.Detail != "" {
		return text + ": " + e.Detail
	}
	return text + " " + e.Title
}

// Is reports whether the response's status matches one of this package's sentinel errors:
//
//	400, 405, 415, 422, 431    ErrInvalid
//	401                        ErrUnauthenticated
//	403                        ErrForbidden
//	404                        ErrUnknownTopic, unless Reason names a queue, job or schedule
//	413                        ErrTooLarge and ErrInvalid
//	408, 421, 429, 5xx         ErrUnavailable
//
// In addition, the statuses below 500 and a broker's 501, 503 and 507 match [ErrNotWritten]. Every
// other response matches [ErrOutcomeUnknown]: any 5xx of a proxy can follow a request that it passed on.
func (e *Error) Is(target error) bool {
	switch target {
	case ErrNotWritten:
		switch e.Status {
		case http.StatusNotImplemented, http.StatusServiceUnavailable, http.StatusInsufficientStorage:
			return !e.fromProxy
		}
		return e.Status < http.StatusInternalServerError
	case ErrOutcomeUnknown:
		return !e.Is(ErrNotWritten)
	case ErrUnauthenticated:
		return e.Status == http.StatusUnauthorized
	case ErrForbidden:
		return e.Status == http.StatusForbidden
	case ErrTooLarge:
		return e.Status == http.StatusRequestEntityTooLarge
	case ErrUnknownTopic:
		lacksOther := e.Reason == reasonUnknownQueue || e.Is(ErrUnknownJob) || e.Is(ErrUnknownSchedule)
		return e.Status == http.StatusNotFound && !lacksOther
	case ErrUnknownJob:
		return e.Reason == "unknown-job"
	case ErrJobRunning:
		return e.Reason == "job-running"
	case ErrJobFinished:
		return e.Reason == "job-finished"
	case ErrUnknownSchedule:
		return e.Reason == "unknown-schedule"
	case ErrLeaseLost:
		return e.Reason == "lease-lost" || e.Reason == "unknown-queue"
	case ErrUnavailable:
		switch e.Status {
		case http.StatusMisdirectedRequest, http.StatusTooManyRequests, http.StatusRequestTimeout, http.StatusInsufficientStorage:
			return true
		}
		return e.Status >= 500
	case ErrInvalid:
		switch e.Status {
		case http.StatusBadRequest, http.StatusMethodNotAllowed, http.StatusUnsupportedMediaType, http.StatusUnprocessableEntity,
			http.StatusRequestEntityTooLarge, http.StatusRequestHeaderFieldsTooLarge:
			return true
		}
	}
	return false
}

// rejectionIn returns the error response that err wraps, or a zero Error.
func rejectionIn(err error) Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return *e
	}
	return Error{}
}

func isStatus(err error, status int) bool { return rejectionIn(err).Status == status }

func reasonOf(err error) string { return rejectionIn(err).Reason }

// isTransient reports whether a later attempt of the same client may succeed.
func isTransient(err error) bool { return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrClosed) }

// isWithdrawn reports whether err comes from a broker that serves no clients until its disk
// responds. The request had no effect, so it is treated like a failure to connect.
func isWithdrawn(err error) bool {
	return isStatus(err, http.StatusServiceUnavailable) && reasonOf(err) == "withdrawn"
}

// transportError is a request that ended without a usable response.
type transportError struct {
	op   string // method and path
	addr string
	sent bool // part of the request may have reached the broker
	err  error
}

func (e *transportError) Error() string {
	if e.addr == "" {
		return fmt.Sprintf("client: %s: %v", e.op, e.err)
	}
	return fmt.Sprintf("client: %s at %s: %v", e.op, e.addr, e.err)
}

func (e *transportError) Unwrap() error { return e.err }

func (e *transportError) Is(target error) bool {
	switch target {
	case ErrUnavailable:
		return true
	case ErrOutcomeUnknown:
		return e.sent
	case ErrNotWritten:
		return !e.sent
	}
	return false
}
