package transactions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// peerCalls are the operations that a broker runs at a coordinator.
type peerCalls struct {
	*call.Set
	join            coordinatorCall[joinRequest, core.TxnNumber]
	unfinished      coordinatorCall[producerRequest, core.TxnNumber]
	list            coordinatorCall[pageRequest, []core.Transaction]
	describe, abort coordinatorCall[string, core.Transaction]
	abortProducer   coordinatorCall[producerRequest, core.Transaction]
}

func newPeerCalls(co *Coordinator) peerCalls {
	set := call.NewSet(co.cfg.Self, co.cfg.Cluster)
	join := func(ctx context.Context, r joinRequest) (core.TxnNumber, error) { return co.join(ctx, time.Time{}, r) }
	return peerCalls{
		Set:           set,
		join:          newCall(set, "transactions/join", join),
		unfinished:    newCall(set, "transactions/unfinished", co.unfinished),
		list:          newCall(set, "transactions/list", co.page),
		describe:      newCall(set, "transactions/describe", co.describe),
		abort:         newCall(set, "transactions/abort", co.abort),
		abortProducer: newCall(set, "transactions/abort-producer", co.abortProducer),
	}
}

// Calls returns the handlers of the calls between brokers.
func (co *Coordinator) Calls() call.Handlers { return co.calls.Calls() }

// rejections names the errors that a response carries. A failed call would lose their identity, and
// be repeated if they are transient.
var rejections = map[string]error{
	"fenced": core.ErrStaleEpoch, "producer-id": core.ErrTxnProducerID, "state": core.ErrTxnState,
	"concurrent": core.ErrTxnConcurrent, "unknown": core.ErrUnknownTransaction, "not-open": core.ErrNoOpenTransaction,
}

type response[T any] struct {
	Result   T      `json:"result,omitzero"`
	Rejected string `json:"rejected,omitempty"`
}

// coordinatorCall is a call.Call that keeps the errors in rejections.
type coordinatorCall[Req, Resp any] struct {
	call.Call[Req, response[Resp]]
}

func newCall[Req, Resp any](set *call.Set, name string, run func(context.Context, Req) (Resp, error)) coordinatorCall[Req, Resp] {
	return coordinatorCall[Req, Resp]{call.New(set, name, func(ctx context.Context, req Req) (response[Resp], error) {
		result, err := run(ctx, req)
		for code, rejection := range rejections {
			if errors.Is(err, rejection) {
				return response[Resp]{Rejected: code}, nil
			}
		}
		return response[Resp]{Result: result}, err
	})}
}

// at runs the call at the leader of s.
func (c coordinatorCall[Req, Resp]) at(ctx context.Context, kind call.Kind, s *shard, req Req) (zero Resp, _ error) {
	resp, err := c.AtLeader(ctx, kind, s, req)
	switch rejection := rejections[resp.Rejected]; {
	case errors.Is(err, topology.ErrTooLarge):
		return zero, err
	case errors.Is(err, topology.ErrOutcomeUnknown):
		return zero, fmt.Errorf("%w: %w: %v", topology.ErrOutcomeUnknown, core.ErrTxnCoordinator, err)
	case err != nil:
		return zero, fmt.Errorf("%w: %v", core.ErrTxnCoordinator, err)
	case rejection != nil:
		return zero, rejection
	case resp.Rejected != "":
		return zero, fmt.Errorf("%w: unknown response %q", core.ErrTxnCoordinator, resp.Rejected)
	}
	return resp.Result, nil
}
