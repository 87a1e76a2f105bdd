package ingest

import (
	"errors"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Outcome is the result of a request, as a metric label.
type Outcome int

const (
	Written Outcome = iota
	Duplicate
	Invalid      // client error: malformed, too large, unknown topic or conflict
	NotLeader    // not written
	Busy         // not written
	Unavailable  // not written
	ShuttingDown // not written
	DiskFull     // not written
	Unknown
	Failed
	Throttled // not written: the client exceeded its quota
	NumOutcomes
)

var outcomeNames = [NumOutcomes]string{"written", "duplicate", "invalid", "not_leader", "busy", "unavailable",
	"shutting_down", "disk_full", "unknown", "error", "throttled"}

// OutcomeOf classifies the result of a request.
func OutcomeOf(err error) Outcome {
	switch {
	case err == nil:
		return Written
	case errors.Is(err, topology.ErrOutcomeUnknown):
		return Unknown
	case errors.Is(err, topology.ErrNotLeader):
		return NotLeader
	case errors.As(err, new(*core.Throttled)):
		return Throttled
	case errors.Is(err, topology.ErrBusy):
		return Busy
	case errors.Is(err, topology.ErrShuttingDown):
		return ShuttingDown
	case errors.Is(err, topology.ErrDiskFull):
		return DiskFull
	case errors.Is(err, topology.ErrUnavailable):
		return Unavailable
	case isClientFault(err):
		return Invalid
	default:
		return Failed
	}
}

// isClientFault reports whether an identical retry would fail the same way.
func isClientFault(err error) bool {
	for _, fault := range []error{topology.ErrInvalid, topology.ErrUnknownTopic, topology.ErrTooLarge, topology.ErrConflict,
		core.ErrKeyReused, httpd.ErrEncoding, httpd.ErrBodyTimeout, topology.ErrUnauthenticated, topology.ErrForbidden} {
		if errors.Is(err, fault) {
			return true
		}
	}
	return false
}

// Counters counts the requests of one protocol by outcome.
type Counters [NumOutcomes]prometheus.Counter

// NewCounters registers the request metric, unless another protocol has. r may be nil.
func NewCounters(r prometheus.Registerer, protocol string) *Counters {
	vec := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "skein_produce_requests_total",
		Help: "Produce requests (HTTP requests, frames of the binary protocol) by protocol (door) and outcome.",
	}, []string{"door", "outcome"})
	if r != nil {
		if err := r.Register(vec); err != nil {
			var twice prometheus.AlreadyRegisteredError
			if !errors.As(err, &twice) {
				panic("ingest: " + err.Error())
			}
			vec = twice.ExistingCollector.(*prometheus.CounterVec)
		}
	}
	c := new(Counters)
	for o, label := range outcomeNames {
		c[o] = vec.WithLabelValues(protocol, label)
	}
	return c
}
