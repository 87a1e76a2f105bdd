package client

import (
	"context"
	"errors"
	"sync"
	"time"
)

// A dead broker, a connection that a NAT gateway has forgotten and a slow broker all look the same:
// nothing arrives. The client tells them apart by trying again.
//
//  1. A request that its caller retries is abandoned after stallAfter without data.
//  2. Like any timeout, that closes the idle connections, and moves on to the next address.
//  3. The retries get their full time limit, and so do all requests while responses are slow. A slow
//     cluster thus costs one repetition, and fails no call.
//
// A worker's receive is repeated in the same way, but is still read to its end (work_late.go).
//
// A liveness probe on a new connection would not notice a dead connection to a live broker.
const (
	// stallAfter exceeds the 4 seconds for which a broker holds a write that it then rejects.
	stallAfter = 4500 * time.Millisecond
	// maxPollWait lets an empty long poll end well within stallAfter.
	maxPollWait = 2 * time.Second
	// slowUploadRate is in bytes per second. Socket buffers hide the progress of an upload.
	slowUploadRate = 256 << 10

	patienceAfterStall        = 5 * time.Second // longer than any backoff
	patienceAfterSlowResponse = time.Minute
)

// stallPolicy decides when requests are abandoned.
type stallPolicy struct {
	mu           sync.Mutex
	patientUntil time.Time
}

// stallLimit returns the silence after which r counts as stalled.
func (r *call) stallLimit() time.Duration {
	upload := time.Duration(len(r.body)) * time.Second / slowUploadRate
	return stallAfter + upload + max(0, r.wait-maxPollWait)
}

// mayAbandon reports whether r is subject to step 1.
func (p *stallPolicy) mayAbandon(ctx context.Context, r *call) bool {
	deadline, bounded := ctx.Deadline()
	lacksTimeToRetry := bounded && time.Until(deadline) < 2*r.stallLimit()
	if !r.retried || lacksTimeToRetry {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Now().After(p.patientUntil)
}

// watchForStall takes steps 1 and 2 once nothing has arrived for r's stall limit.
func (c *Client) watchForStall(ctx context.Context, watch *stepWatch, addr string, r *call) (context.Context, *stepLimit, context.CancelFunc) {
	silent, limit, cancel := watch.limit(ctx, r.stallLimit(), errSilent)
	if r.onStall == nil {
		return silent, limit, cancel
	}
	context.AfterFunc(silent, func() {
		if !errors.Is(context.Cause(silent), errSilent) {
			return
		}
		c.closeIdleConnections()
		c.stalls.bePatient(patienceAfterStall)
		c.endpoints.timedOut(addr)
		c.endpoints.skipSeed(addr)
		r.onStall()
	})
	return ctx, limit, cancel
}

// bePatient exempts the requests that start within d from step 1.
func (p *stallPolicy) bePatient(d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	until := time.Now().Add(d)
	if until.After(p.patientUntil) {
		p.patientUntil = until
	}
}

func (c *Client) closeIdleConnections() {
	c.transport.CloseIdleConnections()
	c.produceTransport.CloseIdleConnections()
}
