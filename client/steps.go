package client

import (
	"context"
	"crypto/tls"
	"errors"
	"net/http/httptrace"
	"sync"
	"time"
)

// A limit that detects a dead broker must not add up the steps of a request, or no request would
// succeed while one of them is slow.
//
//  1. Such a limit starts again with each step. A name lookup says nothing about the broker, and gets
//     nameLookupTimeout on top.
//  2. A frozen broker and a slow handshake look the same, so a request leaves either after DialTimeout.
//     The handshake goes on for up to backgroundHandshakeTimeout, and a retry finds its connection.
//
// RequestTimeout and the caller's context limit all steps together.
const backgroundHandshakeTimeout = 15 * time.Second

// step is what a request waits for, as an error names it.
type step string

const (
	stepLookup    step = "name lookup"
	stepConnect   step = "connecting"
	stepHandshake step = "TLS handshake"
	stepResponse  step = "response"
)

var (
	errSilent       = errors.New("no data arrived within the time limit")
	errStepTimedOut = errors.New("a step of the request timed out")
)

// stepWatch follows one request. Its limits are added before the request is sent.
type stepWatch struct {
	limits []stepLimit

	mu          sync.Mutex
	current     step
	connectedAt time.Time // zero if nothing can have been sent
}

type stepLimit struct {
	timer    *time.Timer
	duration time.Duration
	only     step // empty for all steps
}

// limit returns a context that ends with cause once a step has lasted for d. A watchedBody can apply the
// same limit to the response.
func (w *stepWatch) limit(parent context.Context, d time.Duration, cause error) (context.Context, *stepLimit, context.CancelFunc) {
	ctx, timer, cancel := withTimer(parent, d, cause)
	limit := stepLimit{timer: timer, duration: d}
	w.limits = append(w.limits, limit)
	return ctx, &limit, cancel
}

// limitHandshake returns a context that ends once a TLS handshake has lasted for d.
func (w *stepWatch) limitHandshake(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	ctx, timer, cancel := withTimer(parent, d, errStepTimedOut)
	timer.Stop()
	w.limits = append(w.limits, stepLimit{timer: timer, duration: d, only: stepHandshake})
	return ctx, cancel
}

func withTimer(parent context.Context, d time.Duration, cause error) (context.Context, *time.Timer, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := time.AfterFunc(d, func() { cancel(cause) })
	return ctx, timer, func() {
		timer.Stop()
		cancel(nil)
	}
}

// trace returns the hooks by which net/http and the resolver report the steps.
func (w *stepWatch) trace() *httptrace.ClientTrace {
	return &httptrace.ClientTrace{
		GetConn:           func(string) { w.begin() },
		DNSStart:          func(httptrace.DNSStartInfo) { w.enter(stepLookup) },
		DNSDone:           func(info httptrace.DNSDoneInfo) { w.finish(info.Err) },
		TLSHandshakeStart: func() { w.enter(stepHandshake) },
		TLSHandshakeDone:  func(_ tls.ConnectionState, err error) { w.finish(err) },
		GotConn:           func(httptrace.GotConnInfo) { w.enter(stepResponse) },
	}
}

// begin is called again if the transport replaces a stale connection.
func (w *stepWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.current = stepConnect
}

// finish ends a lookup or a handshake. One that has failed remains the current step.
func (w *stepWatch) finish(err error) {
	if err == nil {
		w.enter(stepConnect)
	}
}

func (w *stepWatch) enter(next step) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == stepResponse { // its dial goes on although it has got another connection
		return
	}
	w.current = next
	if next == stepResponse {
		w.connectedAt = time.Now()
	}
	for _, l := range w.limits {
		switch {
		case l.only != "" && l.only != next:
			l.timer.Stop()
		case next == stepLookup:
			l.timer.Reset(nameLookupTimeout + l.duration)
		default:
			l.timer.Reset(l.duration)
		}
	}
}

func (w *stepWatch) state() (current step, connectedAt time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.current, w.connectedAt
}
