package call

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// State such as committed offsets belongs to ranges, not to brokers. Merging the responses of the
// brokers that happen to be up would take a missing range for an empty one. Gather works by range:
//
//  1. It groups the wanted ranges by leader, and asks only those brokers.
//  2. A leader reads the ranges that it can serve, and names them in its response. It checks its
//     generation and its lease both before and after the read.
//  3. A response counts while its broker still leads the ranges that it names. The other ranges are
//     requested again, until the caller's patience ends.
//  4. The caller gets the responses and the missing ranges.
//
// Invariant: every wanted range is either missing, or in exactly one part.
//
// A broker is always asked for all its wanted ranges, and its response replaces its earlier one.
// Asking only for the remainder would count a range twice after a split or a merge.

// gatherSuffix turns the name of a call into that of its variant with ranges.
const gatherSuffix = "/ranges"

var (
	errNoLeader  = errors.New("no leader is reachable")
	errNotServed = errors.New("the leader is not ready, or has no quorum")
)

// Query is a Call that reads state which only the leaders of ranges have. Its plain form, as used by
// At, covers the ranges that the receiver can serve, without naming them.
type Query[Req, Resp any] struct {
	Call[Req, Resp]
	ring     Ring
	needs    Needs
	confirm  bool
	hint     json.RawMessage
	read     func(context.Context, Req, Ranges) (Resp, error)
	byRanges Call[rangesRequest[Req], rangesResponse[Resp]]
}

type rangesRequest[Req any] struct {
	Ranges  Ranges `json:"ranges"`
	Confirm bool   `json:"confirm,omitempty"`
	Request Req    `json:"request"`

	Hint json.RawMessage `json:"hint,omitempty"`
}

type rangesResponse[Resp any] struct {
	Served   Ranges `json:"served"`
	Response Resp   `json:"response"`
}

// NewQuery adds a query to set. The name must be a constant. read must cover the given ranges and no
// others, and must not omit anything silently. It may be repeated.
func NewQuery[Req, Resp any](set *Set, name string, ring Ring, needs Needs, read func(context.Context, Req, Ranges) (Resp, error)) Query[Req, Resp] {
	q := Query[Req, Resp]{ring: ring, needs: needs, read: read}
	q.Call = New(set, name, func(ctx context.Context, req Req) (Resp, error) {
		return read(ctx, req, Served(ctx, ring, set.self, needs))
	})
	q.byRanges = New(set, name+gatherSuffix, q.serve)
	return q
}

// WithTimeout returns q with another limit on each attempt.
func (q Query[Req, Resp]) WithTimeout(d time.Duration) Query[Req, Resp] {
	q.Call = q.Call.WithTimeout(d)
	q.byRanges = q.byRanges.WithTimeout(d)
	return q
}

// Confirmed returns q for a read that must prove an absence, as before a deletion. A lease does not
// suffice for that (P12), so each leader first asks its quorum.
func (q Query[Req, Resp]) Confirmed() Query[Req, Resp] {
	q.confirm = true
	return q
}

// WithHint returns q with an addition to its request. It extends a request that is no JSON object,
// and so cannot gain a field.
func (q Query[Req, Resp]) WithHint(hint json.RawMessage) Query[Req, Resp] {
	q.hint = hint
	return q
}

type hintKey struct{}

// Hint returns the hint of the query that a read function is serving, or nil.
func Hint(ctx context.Context) json.RawMessage {
	hint, _ := ctx.Value(hintKey{}).(json.RawMessage)
	return hint
}

// Served returns the ranges for which this broker, self, can serve a query now.
func Served(ctx context.Context, ring Ring, self topology.Ordinal, needs Needs) Ranges {
	served, _ := servable(ctx, ring, LedBy(ring, self), needs)
	return served
}

// servable returns those of the ranges that this broker can serve, and their generations.
func servable(ctx context.Context, ring Ring, ranges Ranges, needs Needs) (served Ranges, generations []topology.Version) {
	for _, r := range ranges {
		generation, err := ring.Serving(ctx, r, needs)
		if err == nil {
			served = append(served, r)
			generations = append(generations, generation)
		}
	}
	return served, generations
}

func (q Query[Req, Resp]) serve(ctx context.Context, r rangesRequest[Req]) (none rangesResponse[Resp], _ error) {
	served, before := servable(ctx, q.ring, r.Ranges, q.needs)
	if len(served) == 0 {
		return none, nil
	}
	if r.Confirm {
		for _, led := range served {
			err := q.ring.Confirm(ctx, led)
			if err != nil {
				return none, err
			}
		}
	}
	resp, err := q.read(context.WithValue(ctx, hintKey{}, r.Hint), r.Request, served)
	if err != nil {
		return none, err
	}
	_, after := servable(ctx, q.ring, served, q.needs)
	if !slices.Equal(before, after) {
		return none, nil
	}
	return rangesResponse[Resp]{served, resp}, nil
}

// Part is one leader's response to a Gather.
type Part[T any] struct {
	Broker topology.Ordinal
	Ranges Ranges // that Value covers
	Value  T
}

// Gathered is the result of a Gather.
type Gathered[T any] struct {
	Parts   []Part[T] // ordered by broker
	Missing Ranges    // wanted, but in no part
	cause   error     // why the first of them is missing
}

// Err returns nil if no range is missing, and otherwise an error that matches topology.ErrUnavailable.
func (g Gathered[T]) Err() error {
	if len(g.Missing) == 0 {
		return nil
	}
	return fmt.Errorf("%w: cannot read %d of the cluster's ranges: %v", topology.ErrUnavailable, len(g.Missing), g.cause)
}

// Gather runs q at the leaders of the wanted ranges. It asks again for the missing ones until patience
// has passed or ctx ends. Patience does not interrupt an attempt, so 0 means one attempt.
func (q Query[Req, Resp]) Gather(ctx context.Context, want Want, req Req, patience time.Duration) Gathered[Resp] {
	deadline := time.Now().Add(patience)
	latest := map[topology.Ordinal]Result[rangesResponse[Resp]]{}
	for {
		work := q.assign(want)
		delete(work, NoLeader)
		maps.DeleteFunc(work, func(broker topology.Ordinal, ranges Ranges) bool {
			return slices.Equal(latest[broker].Value.Served, ranges)
		})
		results := EachOf(work, func(broker topology.Ordinal, ranges Ranges) (rangesResponse[Resp], error) {
			return q.byRanges.At(ctx, broker, rangesRequest[Req]{ranges, q.confirm, req, q.hint})
		})
		for _, r := range results {
			latest[r.Broker] = r
		}

		gathered := accept(q.assign(want), latest)
		isFinal := len(gathered.Missing) == 0 || !time.Now().Before(deadline)
		if isFinal || !wait.Sleep(ctx, retryInterval) {
			return gathered
		}
	}
}

// assign groups the wanted ranges by their current leaders.
func (q Query[Req, Resp]) assign(want Want) map[topology.Ordinal]Ranges {
	byLeader := map[topology.Ordinal]Ranges{}
	for _, l := range q.ring.Leaders() {
		if want(l.Range) {
			byLeader[l.Broker] = append(byLeader[l.Broker], l.Range)
		}
	}
	return byLeader
}

// accept selects the responses whose brokers still lead all that they have served.
func accept[T any](byLeader map[topology.Ordinal]Ranges, latest map[topology.Ordinal]Result[rangesResponse[T]]) (g Gathered[T]) {
	for _, broker := range slices.Sorted(maps.Keys(byLeader)) {
		led := byLeader[broker]
		served := latest[broker].Value.Served
		hasMoved := slices.ContainsFunc(served, func(r token.Range) bool { return !slices.Contains(led, r) })
		if hasMoved {
			served = nil
		}
		if len(served) > 0 {
			g.Parts = append(g.Parts, Part[T]{broker, served, latest[broker].Value.Response})
		}
		for _, r := range led {
			if !slices.Contains(served, r) {
				g.Missing = append(g.Missing, r)
				g.cause = cmp.Or(g.cause, whyMissing(broker, latest[broker].Err))
			}
		}
	}
	return g
}

func whyMissing(leader topology.Ordinal, failure error) error {
	if leader == NoLeader {
		return errNoLeader
	}
	return fmt.Errorf("broker %d: %w", leader, cmp.Or(failure, errNotServed))
}
