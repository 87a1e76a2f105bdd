package interbroker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ErrPeerDown means that there is no connection to the peer, or that it was lost before the answer came. In the chain there
// is also topology.ErrUnavailable when the call was not sent, topology.ErrOutcomeUnknown when it may have been.
var ErrPeerDown = errors.New("peer is down")

// notSent is the error of a call that did not leave.
func notSent(to topology.Ordinal, what string, cause error) error {
	return fmt.Errorf("%s: broker %d: %w: %w (%w)", what, to, topology.ErrUnavailable, ErrPeerDown, cause)
}

// RemoteError is the answer of a peer that refused or failed. Its chain holds the sentinel of topology that the peer had.
type RemoteError struct {
	Peer   topology.Ordinal
	Status int
	Code   string // of the sentinel; "" for a fault of the peer
	Text   string
}

// Error is the text of the peer as it is where every broker would say the same, so that a client reads what was wrong with its
// request and not which way it took.
func (e *RemoteError) Error() string {
	if e.ofRequest() {
		return e.Text
	}
	return fmt.Sprintf("broker %d: %s", e.Peer, e.Text)
}

// ofRequest tells a refusal that lies in what was asked for, not in the peer.
func (e *RemoteError) ofRequest() bool {
	switch e.Unwrap() {
	case topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrUnknownGroup, topology.ErrConflict, topology.ErrTooLarge, topology.ErrGone,
		topology.ErrUnauthenticated, topology.ErrForbidden:
		return true
	}
	return false
}

// Unwrap is the sentinel.
func (e *RemoteError) Unwrap() error {
	for _, s := range sentinels {
		if s.code == e.Code {
			return s.err
		}
	}
	return nil
}

// sentinels are the errors that keep their identity on the way, in the order in which they are looked for: an error of
// unknown outcome often wraps what made it unknown.
var sentinels = []struct {
	code   string
	status int
	err    error
}{
	{"outcome-unknown", http.StatusGatewayTimeout, topology.ErrOutcomeUnknown},
	{"generation-closed", http.StatusServiceUnavailable, topology.ErrGenerationClosed},
	{"unknown-topic", http.StatusNotFound, topology.ErrUnknownTopic},
	{"unknown-group", http.StatusNotFound, topology.ErrUnknownGroup},
	{"gone", http.StatusGone, topology.ErrGone},
	{"conflict", http.StatusConflict, topology.ErrConflict},
	{"too-large", http.StatusRequestEntityTooLarge, topology.ErrTooLarge},
	{"not-leader", http.StatusMisdirectedRequest, topology.ErrNotLeader},
	{"busy", http.StatusTooManyRequests, topology.ErrBusy},
	{"shutting-down", http.StatusServiceUnavailable, topology.ErrShuttingDown},
	{"backlog-full", http.StatusInsufficientStorage, topology.ErrBacklogFull},
	{"disk-full", http.StatusInsufficientStorage, topology.ErrDiskFull},
	{"unavailable", http.StatusServiceUnavailable, topology.ErrUnavailable},
	{"invalid", http.StatusBadRequest, topology.ErrInvalid},
	{"unauthenticated", http.StatusUnauthorized, topology.ErrUnauthenticated},
	{"forbidden", http.StatusForbidden, topology.ErrForbidden},
}

// codeOf names the sentinel in the chain of err, and its status.
func codeOf(err error) (code string, status int) {
	for _, s := range sentinels {
		if errors.Is(err, s.err) {
			return s.code, s.status
		}
	}
	if errors.Is(err, errMessage) {
		return "invalid", http.StatusBadRequest
	}
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) { // given up half way
		return "outcome-unknown", http.StatusGatewayTimeout
	}
	return "", http.StatusInternalServerError
}

// maxErrorText bounds the text of an error on the wire.
const maxErrorText = 4 << 10

func clip(text string) string { return text[:min(len(text), maxErrorText)] }

// problem is the body of each answer that is no success (RFC 9457).
type problem struct {
	Type   string `json:"type"`
	Title  string `json:"title"`
	Status int    `json:"status"`
	Detail string `json:"detail"`
	Code   string `json:"code,omitempty"`   // of an error of topology
	Reason string `json:"reason,omitempty"` // of a refused hello
}

func writeProblem(w http.ResponseWriter, p problem) {
	p.Type, p.Title, p.Detail = "about:blank", http.StatusText(p.Status), clip(p.Detail)
	body, err := json.Marshal(p)
	if err != nil {
		panic("interbroker: cannot encode an error response: " + err.Error())
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_, _ = w.Write(body) // a peer that is gone asks again
}

// writeError answers with err, which the peer gets back with its identity.
func writeError(w http.ResponseWriter, err error) {
	code, status := codeOf(err)
	writeProblem(w, problem{Status: status, Detail: err.Error(), Code: code})
}

// readError is the inverse of writeError, for a call of that name.
func readError(name string, peer topology.Ordinal, status int, body []byte) error {
	var p problem
	if err := json.Unmarshal(body, &p); err != nil || p.Detail == "" {
		p.Detail = fmt.Sprintf("status %d: %q", status, body[:min(len(body), 200)])
	}
	if status == http.StatusNotImplemented { // a conflict, like a feature level that is too low
		p.Code = "conflict"
		p.Detail = fmt.Sprintf("broker %d runs an older release that does not support %s; update all brokers", peer, name)
	}
	remote := &RemoteError{Peer: peer, Status: status, Code: p.Code, Text: clip(p.Detail)}
	if remote.ofRequest() {
		return remote
	}
	return fmt.Errorf("%s: %w", name, remote)
}
