package client

import (
	"errors"
	"fmt"
	"net/http"
	"time"
)

// What to do next, for errors.Is. An error may be several of them: a refusal with 503 is ErrUnavailable and ErrNotWritten.
var (
	// ErrNotWritten: what was asked for is certainly not done, so nothing is lost or doubled by asking again.
	ErrNotWritten = errors.New("not written")
	// ErrOutcomeUnknown: it may or may not be done, because the answer was lost or came too late.
	ErrOutcomeUnknown = errors.New("outcome unknown")
	// ErrTooLarge: a record, batch or answer is larger than a limit, which the error names.
	ErrTooLarge = errors.New("too large")
	// ErrUnknownTopic: there is no such topic, and producing does not create it.
	ErrUnknownTopic = errors.New("unknown topic")
	// ErrClosed: the client, producer or consumer is closed.
	ErrClosed = errors.New("closed")
	// ErrUnavailable: not now; it passes by itself.
	ErrUnavailable = errors.New("unavailable")
	// ErrInvalid: what was asked for cannot be, however often; the error names what is allowed.
	ErrInvalid = errors.New("invalid")
	// ErrClusterMismatch means that every configured server belongs to a cluster other than the one
	// the client is pinned to. Create a new Client to use that cluster.
	ErrClusterMismatch = errors.New("cluster mismatch")
	// ErrTopicChanged means that the topic's name now belongs to a new topic. Such an error also
	// matches ErrUnknownTopic. See Config.PinTopics.
	ErrTopicChanged = errors.New("the topic was deleted and re-created")
)

func invalid(format string, args ...any) error {
	return fmt.Errorf("client: %w "+format, append([]any{ErrInvalid}, args...)...)
}

// Error is a refusal of a broker.
type Error struct {
	Status     int           // of HTTP
	Title      string        // of the status
	Detail     string        // what was wrong and what is allowed, for people
	Reason     string        // why, in a word, for programs (Skein-Reason); often empty
	RetryAfter time.Duration // when to ask again; 0 where the broker does not say

	header http.Header // of the answer
	end    *int64      // of a read outside of a partition: where that ends
}

func (e *Error) Error() string {
	text := fmt.Sprintf("client: the broker answers %d", e.Status)
	if e.Reason != "" {
		text += " (" + e.Reason + ")"
	}
	if e.Detail != "" {
		return text + ": " + e.Detail
	}
	return text + " " + e.Title
}

// Is tells what a status means: docs/http-api.md, "Statuses".
func (e *Error) Is(target error) bool {
	switch target {
	case ErrNotWritten:
		return e.Status != http.StatusInternalServerError && e.Status != http.StatusGatewayTimeout && e.Status != http.StatusBadGateway
	case ErrOutcomeUnknown:
		return !e.Is(ErrNotWritten)
	case ErrTooLarge:
		return e.Status == http.StatusRequestEntityTooLarge
	case ErrUnknownTopic:
		return e.Status == http.StatusNotFound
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

// lostError is an exchange that ended without an answer.
type lostError struct {
	what string // method and path
	addr string
	sent bool // something of the request may have arrived
	err  error
}

func (e *lostError) Error() string {
	if e.addr == "" {
		return fmt.Sprintf("client: %s: %v", e.what, e.err)
	}
	return fmt.Sprintf("client: %s at %s: %v", e.what, e.addr, e.err)
}

func (e *lostError) Unwrap() error { return e.err }

func (e *lostError) Is(target error) bool {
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
