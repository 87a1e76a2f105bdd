package queues

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/consuming/queues/dispatch"
)

// Priorities hold only while every leader responds within dispatch.Patience (Q14), and a busy machine can
// stall a broker for longer. The receive then passes over that leader, and its surplus leases hide jobs
// from the next receives.

// attempt is one run of a scenario that depends on that condition.
type attempt struct {
	testing.TB
	deadline time.Time
	stalled  atomic.Bool // a request has shown that the condition did not hold
}

// voided is the panic that ends an attempt.
type voided struct{}

// unlessStalled repeats a scenario on a new topic if it fails after a stall. Any other failure counts.
func unlessStalled(scenario func(*queue)) func(*queue) {
	return func(q *queue) {
		deadline := time.Now().Add(patience)
		for !(&attempt{TB: q.TB, deadline: deadline}).run(scenario, q) {
			q = q.c.newQueue(q.TB, 3)
		}
	}
}

func (a *attempt) run(scenario func(*queue), q *queue) (counts bool) {
	defer func() {
		if r := recover(); r != nil && r != (voided{}) {
			panic(r)
		}
	}()
	scenario(&queue{a, q.c, q.name})
	return true
}

func (a *attempt) Errorf(format string, args ...any) {
	a.Helper()
	a.Fatalf(format, args...)
}

func (a *attempt) Fatalf(format string, args ...any) {
	a.Helper()
	if a.stalled.Load() && time.Now().Before(a.deadline) {
		a.Logf("starting again, because a leader stalled: "+format, args...)
		panic(voided{})
	}
	a.TB.Fatalf(format, args...)
}

// observe notes a request of the scenario. Only a receive that had no reason to wait can be too slow.
func (a *attempt) observe(path string, r response, took time.Duration) {
	if r.status == 503 || r.status == 504 { // the request is repeated, and may have had its effect already
		a.stalled.Store(true)
	}
	if !strings.Contains(path, "/receive") {
		return
	}
	if !strings.Contains(path, "wait=") {
		a.observeDuration(took)
	}
	for _, warning := range r.header.Values("Skein-Warning") {
		_, _ = a.Write([]byte(warning))
	}
}

func (a *attempt) observeDuration(receive time.Duration) {
	if receive >= dispatch.Patience {
		a.stalled.Store(true)
	}
}

// Write takes the broker's warnings, also as a client logs them.
func (a *attempt) Write(warning []byte) (int, error) {
	if bytes.Contains(warning, []byte("passed over")) {
		a.stalled.Store(true)
	}
	return len(warning), nil
}
