package httpd

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// ReasonWithdrawn is the reason for a request that a closed Gate rejects. The client should use
// another broker.
const ReasonWithdrawn = "withdrawn"

// gateGrace is how long admitted work may continue after its Gate has closed.
const gateGrace = 500 * time.Millisecond

// Gate sends the clients of all protocols to other brokers while this one cannot serve them (O22).
// When it closes:
//
//  1. New requests and connections are rejected before they have any effect.
//  2. Admitted ones are drained as at shutdown, which ends long polls and streams.
//  3. After gateGrace, the connections of those that still run are closed. Their handlers may be
//     blocked in a disk call, and a missing response tells every client that the outcome is unknown.
//
// The ports stay bound, because they also serve probes, and binding them again could fail.
// The zero Gate is open, and a nil Gate admits everything.
type Gate struct {
	cause atomic.Pointer[error] // nil while open

	mu       sync.Mutex
	admitted map[*admission]struct{}
}

type admission struct {
	drain, abort func()
	aborting     *time.Timer // set when the gate closes; under Gate.mu
}

// Err returns why the gate is closed, or nil.
func (g *Gate) Err() error {
	if g == nil {
		return nil
	}
	if cause := g.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// Open admits clients again.
func (g *Gate) Open() { g.cause.Store(nil) }

// Close rejects new clients with cause, and ends the admitted ones.
func (g *Gate) Close(cause error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cause.Store(&cause)
	g.evict()
}

// Evict ends the admitted clients as Close does, but lets new ones in.
func (g *Gate) Evict() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.evict()
}

func (g *Gate) evict() {
	for a := range g.admitted {
		a.drain()
		a.aborting = time.AfterFunc(gateGrace, a.abort)
	}
	clear(g.admitted)
}

// Enter admits a connection or request until leave is called, or returns why the gate is closed.
// drain and abort perform steps 2 and 3. drain must not block.
func (g *Gate) Enter(drain, abort func()) (leave func(), _ error) {
	if g == nil {
		return func() {}, nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.Err(); err != nil {
		return nil, err
	}
	if g.admitted == nil {
		g.admitted = map[*admission]struct{}{}
	}
	a := &admission{drain: drain, abort: abort}
	g.admitted[a] = struct{}{}
	return func() { g.leave(a) }, nil
}

func (g *Gate) leave(a *admission) {
	g.mu.Lock()
	defer g.mu.Unlock()
	delete(g.admitted, a)
	if a.aborting != nil {
		a.aborting.Stop()
	}
}

// Serve passes a request of a Server to next. If the gate is closed, it writes nothing and returns
// the cause.
func (g *Gate) Serve(w http.ResponseWriter, r *http.Request, next http.Handler) error {
	ctx := r.Context()
	draining, drain := context.WithCancel(drainContext(ctx))
	defer drain()
	// Canceling ctx instead would let a handler report an interrupted write as not written.
	abort := func() { _ = ConnOf(ctx).nc.Close() }
	leave, err := g.Enter(drain, abort)
	if err != nil {
		return err
	}
	defer leave()
	next.ServeHTTP(w, r.WithContext(context.WithValue(ctx, drainKey{}, draining)))
	return nil
}
