package transactions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/replication/statelog"
)

// peerCalls are the operations that a broker runs at a coordinator.
type peerCalls struct {
	handlers        statelog.Handlers
	join            coordinatorCall[joinRequest, core.TxnNumber]
	unfinished      coordinatorCall[producerRequest, core.TxnNumber]
	list            coordinatorCall[pageRequest, []core.Transaction]
	describe, abort coordinatorCall[string, core.Transaction]
	abortProducer   coordinatorCall[producerRequest, core.Transaction]
}

func newPeerCalls(co *Coordinator) peerCalls {
	cfg, handlers := &co.cfg.Config, statelog.Handlers{}
	join := func(ctx context.Context, r joinRequest) (core.TxnNumber, error) { return co.join(ctx, time.Time{}, r) }
	return peerCalls{
		handlers:      handlers,
		join:          newCall(cfg, handlers, "transactions/join", join),
		unfinished:    newCall(cfg, handlers, "transactions/unfinished", co.unfinished),
		list:          newCall(cfg, handlers, "transactions/list", co.page),
		describe:      newCall(cfg, handlers, "transactions/describe", co.describe),
		abort:         newCall(cfg, handlers, "transactions/abort", co.abort),
		abortProducer: newCall(cfg, handlers, "transactions/abort-producer", co.abortProducer),
	}
}

// Calls returns the handlers of the calls between brokers.
func (co *Coordinator) Calls() statelog.Handlers { return co.calls.handlers }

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

// coordinatorCall is a statelog.Call that keeps the errors in rejections.
type coordinatorCall[Req, Resp any] struct {
	statelog.Call[Req, response[Resp]]
}

func newCall[Req, Resp any](cfg *statelog.Config, handlers statelog.Handlers, name string, run func(context.Context, Req) (Resp, error)) coordinatorCall[Req, Resp] {
	return coordinatorCall[Req, Resp]{statelog.NewCall(cfg, handlers, name, func(ctx context.Context, req Req) (response[Resp], error) {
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
