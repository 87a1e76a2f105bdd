package ownership

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// The methods in this file implement interbroker.GenListener. They fail as Handle does.

// OnRemoteSetAsProposed promises a ballot and seals the range (O1).
func (r *Runner) OnRemoteSetAsProposed(ctx context.Context, from topology.Ordinal, p topology.Propose) (topology.Promise, error) {
	return handleAs[topology.Promise](ctx, r, from, p)
}

// OnRemoteCopy fetches the log tails that this replica needs before it can accept (O2).
func (r *Runner) OnRemoteCopy(ctx context.Context, from topology.Ordinal, c topology.Copy) (topology.Copied, error) {
	return handleAs[topology.Copied](ctx, r, from, c)
}

// OnRemoteSetAsAccepted persists a decision (O2).
func (r *Runner) OnRemoteSetAsAccepted(ctx context.Context, from topology.Ordinal, a topology.Accept) (topology.Accepted, error) {
	return handleAs[topology.Accepted](ctx, r, from, a)
}

// OnRemoteSetAsCommitted learns a decision that a majority has accepted (O3).
func (r *Runner) OnRemoteSetAsCommitted(ctx context.Context, from topology.Ordinal, c topology.Commit) (topology.Committed, error) {
	return handleAs[topology.Committed](ctx, r, from, c)
}

// OnRemoteGetGenerations returns the decisions that follow the given generations (O13).
func (r *Runner) OnRemoteGetGenerations(ctx context.Context, from topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error) {
	return handleAs[topology.Decisions](ctx, r, from, f)
}

// OnRemoteDigest exchanges summaries of the known generations (O13).
func (r *Runner) OnRemoteDigest(ctx context.Context, from topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	return handleAs[topology.Digest](ctx, r, from, d)
}

// OnRemoteStepDown receives a leader's request to take over its generation (O8).
func (r *Runner) OnRemoteStepDown(ctx context.Context, from topology.Ordinal, s topology.StepDown) (topology.Acknowledged, error) {
	return handleAs[topology.Acknowledged](ctx, r, from, s)
}

// OnRemoteRangeSplitStart receives a new broker's request to split a range (O9).
func (r *Runner) OnRemoteRangeSplitStart(ctx context.Context, from topology.Ordinal, s topology.SplitStart) (topology.Acknowledged, error) {
	return handleAs[topology.Acknowledged](ctx, r, from, s)
}

// OnRemoteReadBrokerIsUp reports whether this broker considers another one up.
func (r *Runner) OnRemoteReadBrokerIsUp(ctx context.Context, from topology.Ordinal, a topology.AskUp) (topology.Up, error) {
	return handleAs[topology.Up](ctx, r, from, a)
}

// handleAs passes a request to the Machine, whose response must be a Resp.
func handleAs[Resp any](ctx context.Context, r *Runner, from topology.Ordinal, req any) (Resp, error) {
	var none Resp
	resp, err := r.Handle(ctx, from, req)
	if err != nil {
		return none, err
	}
	typed, ok := resp.(Resp)
	if !ok {
		return none, fmt.Errorf("unexpected response type %T for %T", resp, req)
	}
	return typed, nil
}
