package apiclient

import (
	"context"
	"crypto/tls"
	"net/http/httptrace"
	"sync"
	"time"
)

// dialTimeout limits connecting, after the name lookup. It also limits the TLS handshake while there is
// another broker to try: a frozen broker and a slow handshake look the same.
const dialTimeout = 5 * time.Second

// step is what an attempt waits for, as an error names it.
type step string

const (
	stepLookup    step = "name lookup"
	stepConnect   step = "connection"
	stepHandshake step = "TLS handshake"
	stepResponse  step = "response"
)

// stepWatch follows one attempt. A transport other than net/http's reports no steps.
type stepWatch struct {
	mu      sync.Mutex
	current step      // empty until the transport reports one
	since   time.Time // the start of current
}

// trace returns the hooks by which net/http and the resolver report the steps. If abandon is not nil, it
// is called for a handshake that exceeds dialTimeout.
func (w *stepWatch) trace(abandon context.CancelFunc) *httptrace.ClientTrace {
	finish := func(err error) {
		if err == nil {
			w.enter(stepConnect)
		}
	}
	return &httptrace.ClientTrace{
		GetConn:  func(string) { w.enter(stepConnect) },
		DNSStart: func(httptrace.DNSStartInfo) { w.enter(stepLookup) },
		DNSDone:  func(info httptrace.DNSDoneInfo) { finish(info.Err) },
		TLSHandshakeStart: func() {
			w.enter(stepHandshake)
			if abandon != nil {
				time.AfterFunc(dialTimeout, func() { w.abandonHandshake(abandon) })
			}
		},
		TLSHandshakeDone: func(_ tls.ConnectionState, err error) { finish(err) },
		GotConn:          func(httptrace.GotConnInfo) { w.enter(stepResponse) },
	}
}

func (w *stepWatch) enter(next step) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current != stepResponse { // a dial goes on although the attempt has got another connection
		w.current = next
		w.since = time.Now()
	}
}

func (w *stepWatch) abandonHandshake(abandon context.CancelFunc) {
	if current, _ := w.unconnected(); current == stepHandshake {
		abandon()
	}
}

// unconnected returns the current step and its duration, or "" if the request may have been sent.
func (w *stepWatch) unconnected() (step, time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.current == stepResponse {
		return "", 0
	}
	return w.current, time.Since(w.since)
}
