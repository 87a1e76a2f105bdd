// Package call is the one way in which a broker runs an operation at another: a typed Call with a
// JSON body, a fan-out (Each), a read from the leaders of ranges (Gather) and a retry loop that keeps
// an unknown outcome (Retry).
//
// A service defines its calls in a Set, and the node hands the Set's handlers to the transport:
//
//	s.Set = call.NewSet(cfg.Self, cfg.Cluster)
//	s.describe = call.New(s.Set, "things/describe", s.describeLocal)
//	...
//	thing, err := s.describe.AtLeader(ctx, call.Read, shard, name)
//
// Timeouts nest by construction: the context of a handler ends shortly before its caller gives up.
// However long a handler is prepared to wait, the caller therefore gets its response or its error.
//
// A call's name and the JSON encoding of its two types are wire format. test/repo/peercalls pins them,
// and docs/internals/interbroker.md says how they travel.
package call

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// Timeout bounds an attempt at a peer, unless the call has its own.
	Timeout = 5 * time.Second
	// leaderTimeout bounds AtLeader with its retries, and an attempt on this broker.
	leaderTimeout = 8 * time.Second
)

// Transport carries an encoded call and the deadline of ctx to a peer. Its error is
// topology.ErrUnavailable if the call did not arrive, topology.ErrOutcomeUnknown if it may have, and
// otherwise the handler's.
type Transport interface {
	Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error)
}

// Handler serves an encoded call. It may keep body.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Handlers holds handlers by the names of their calls.
type Handlers = map[string]Handler

// Set holds the calls of one service. Define all of them before the broker serves.
type Set struct {
	self      topology.Ordinal
	transport Transport
	handlers  Handlers
}

// NoSelf stands for this broker in the Set of a service that only calls peers.
const NoSelf topology.Ordinal = -1

// NewSet returns an empty Set for the broker self.
func NewSet(self topology.Ordinal, transport Transport) *Set {
	return &Set{self, transport, Handlers{}}
}

// Calls returns the handlers of the calls between brokers.
func (s *Set) Calls() Handlers { return s.handlers }

type (
	// None is an empty request or response body. The receiver ignores whatever it gets instead.
	None struct{}
	// Raw is a body that is sent as it is.
	Raw []byte
)

// Call is an operation that one broker runs for another. It is safe for concurrent use.
type Call[Req, Resp any] struct {
	set  *Set
	name string
	run  func(context.Context, topology.Ordinal, Req) (Resp, error)

	timeout time.Duration
}

// New adds a call to set. The name must be a constant.
func New[Req, Resp any](set *Set, name string, run func(context.Context, Req) (Resp, error)) Call[Req, Resp] {
	return NewFrom(set, name, func(ctx context.Context, _ topology.Ordinal, req Req) (Resp, error) { return run(ctx, req) })
}

// NewFrom is like New for an operation that needs to know which broker called it.
func NewFrom[Req, Resp any](set *Set, name string, run func(ctx context.Context, from topology.Ordinal, req Req) (Resp, error)) Call[Req, Resp] {
	set.handlers[name] = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error) {
		req, err := decode[Req](body)
		if err != nil {
			return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
		}
		if deadline := ReplyBy(ctx); !deadline.IsZero() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithDeadline(ctx, deadline)
			defer cancel()
		}
		resp, err := run(ctx, from, req)
		if err != nil {
			return nil, err
		}
		return encode(resp)
	}
	return Call[Req, Resp]{set, name, run, Timeout}
}

// WithTimeout returns c with another limit on each attempt, for an operation that needs longer.
func (c Call[Req, Resp]) WithTimeout(d time.Duration) Call[Req, Resp] {
	c.timeout = d
	return c
}

// ReplyBy returns when work must end for its result to be delivered before the deadline of ctx, or
// the zero time if ctx has none.
func ReplyBy(ctx context.Context) time.Time {
	deadline, ok := ctx.Deadline()
	if !ok {
		return time.Time{}
	}
	return deadline.Add(-min(time.Until(deadline)/10, 500*time.Millisecond))
}

// At makes one attempt at a broker. If that is this broker, req and the response are not copied.
func (c Call[Req, Resp]) At(ctx context.Context, broker topology.Ordinal, req Req) (zero Resp, _ error) {
	if broker == c.set.self {
		ctx, cancel := context.WithTimeout(ctx, max(c.timeout, leaderTimeout))
		defer cancel()
		return c.run(ctx, broker, req)
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	body, err := encode(req)
	if err == nil {
		body, err = c.set.transport.Call(ctx, broker, c.name, body)
	}
	if err != nil {
		return zero, err
	}
	resp, err := decode[Resp](body)
	if err != nil {
		return zero, fmt.Errorf("%s: response from broker %d: %w: %w", c.name, broker, topology.ErrOutcomeUnknown, err)
	}
	return resp, nil
}

// AtEach makes one attempt at each of the brokers, as Each does.
func (c Call[Req, Resp]) AtEach(ctx context.Context, brokers []topology.Ordinal, req Req) []Result[Resp] {
	return Each(brokers, func(broker topology.Ordinal) (Resp, error) { return c.At(ctx, broker, req) })
}

// Led is something that has a leader, such as a statelog.Shard.
type Led interface {
	Leader() (topology.Ordinal, error)
}

// AtLeader runs the call at the current leader, and retries during an election as Retry does.
func (c Call[Req, Resp]) AtLeader(ctx context.Context, kind Kind, led Led, req Req) (resp Resp, _ error) {
	ctx, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	err := Retry(ctx, kind, leaderTimeout, func(bool) error {
		leader, err := led.Leader()
		if err == nil {
			resp, err = c.At(ctx, leader, req)
		}
		return err
	})
	return resp, err
}

// Result is one broker's part of a fan-out.
type Result[T any] struct {
	Broker topology.Ordinal
	Value  T
	Err    error
}

// Each runs attempt for all brokers concurrently, and returns the results in the same order.
func Each[T any](brokers []topology.Ordinal, attempt func(topology.Ordinal) (T, error)) []Result[T] {
	results := make([]Result[T], len(brokers))
	var wg sync.WaitGroup
	for i, broker := range brokers {
		wg.Go(func() {
			value, err := attempt(broker)
			results[i] = Result[T]{broker, value, err}
		})
	}
	wg.Wait()
	return results
}

// EachOf is Each for work that is grouped by broker. The results are ordered by broker.
func EachOf[W, T any](work map[topology.Ordinal]W, attempt func(topology.Ordinal, W) (T, error)) []Result[T] {
	return Each(slices.Sorted(maps.Keys(work)), func(broker topology.Ordinal) (T, error) { return attempt(broker, work[broker]) })
}

func encode(v any) ([]byte, error) {
	switch v := v.(type) {
	case None:
		return nil, nil
	case Raw:
		return v, nil
	}
	return json.Marshal(v)
}

func decode[T any](body []byte) (v T, err error) {
	switch p := any(&v).(type) {
	case *None:
	case *Raw:
		*p = body
	default:
		err = json.Unmarshal(body, p)
	}
	return v, err
}
