package push

import (
	"cmp"
	"net/http"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core"
)

// class says what a result proves about the record. It is also a metric label.
type class string

const (
	accepted    class = "accepted"
	rejected    class = "rejected"    // the receiver objects to this record
	failed      class = "failed"      // the receiver reports an error, which may be its own
	noResponse  class = "no_response" // the receiver is down, or this record makes it hang or crash
	unavailable class = "unavailable" // the receiver did not look at the record
	gone        class = "gone"        // the receiver wants no more records
)

func classOf(status int) class {
	switch status {
	case http.StatusBadRequest, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType,
		http.StatusUnprocessableEntity, http.StatusRequestHeaderFieldsTooLarge:
		return rejected
	case http.StatusRequestTimeout, http.StatusBadGateway, http.StatusGatewayTimeout,
		520, 521, 522, 523, 524, 525, 526, 530: // Cloudflare's forms of 502 and 504
		return noResponse
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return unavailable
	case http.StatusGone:
		return gone
	}
	if status/100 == 2 {
		return accepted
	}
	return failed
}

const (
	tripAfter   = 5    // different records that fail in a row
	maxFailures = 2048 // records whose failures are remembered
	maxBackoff  = time.Minute
)

// breaker tells a receiver's outage from a bad record, so that only the latter uses up deliveries.
//
//  1. When tripAfter different records fail in a row, the breaker trips. The queue then sends one
//     probe at a time, until one succeeds. One bad record never trips it.
//  2. A rejected record always counts a delivery.
//  3. A record is a suspect if the receiver has accepted another one since it last failed. Other
//     failures count only for a suspect, and never if the receiver was unavailable.
//
// Counting by status alone would either dead-letter the backlog of a receiver that reports 500, or
// retry forever a record that makes its receiver hang. A breaker is not safe for concurrent use.
type breaker struct {
	clock    int64 // advances with each event; timestamps could tie
	accepted int64 // the latest start of an accepted request
	reset    int64 // when one last ended
	streak   int   // records that have failed since reset
	failures map[uuid.UUID]failure
}

type failure struct {
	at      int64 // of the last one
	backoff time.Duration
}

// attempt is a request in progress.
type attempt struct {
	id      uuid.UUID
	started int64
	suspect bool
}

func (b *breaker) tripped() bool { return b.streak >= tripAfter }

// begin decides on suspicion before the request, because one that starts in an outage can end after it.
func (b *breaker) begin(id uuid.UUID) attempt {
	b.clock++
	last, failedBefore := b.failures[id]
	return attempt{id, b.clock, failedBefore && b.accepted > last.at}
}

// end returns the settlement for the result of a.
func (b *breaker) end(a attempt, r result) core.Settlement {
	b.clock++
	if r.class == accepted {
		b.accepted, b.reset, b.streak = max(b.accepted, a.started), b.clock, 0
		delete(b.failures, a.id)
		return core.Settlement{Verdict: core.VerdictAck}
	}
	last := b.failures[a.id]
	if last.at <= b.reset {
		b.streak++
	}
	for id := range b.failures { // evicts a random one
		if len(b.failures) < maxFailures {
			break
		}
		delete(b.failures, id)
	}
	backoff := min(max(2*last.backoff, time.Second), maxBackoff)
	b.failures[a.id] = failure{b.clock, backoff}

	counts := r.class == rejected || a.suspect && (r.class == failed || r.class == noResponse)
	switch {
	case !counts:
		return core.Settlement{Verdict: core.VerdictRelease, Reason: r.reason, Delay: new(cmp.Or(r.retryAfter, backoff))}
	case r.retryAfter > 0:
		return core.Settlement{Verdict: core.VerdictNack, Reason: r.reason, Delay: &r.retryAfter}
	}
	return core.Settlement{Verdict: core.VerdictNack, Reason: r.reason}
}
