package interbroker

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// genFunc is a GenListener that passes every request to one function. A response of another type than
// the method's becomes the zero value.
type genFunc func(ctx context.Context, from topology.Ordinal, req any) (any, error)

func responseAs[Resp any](resp any, err error) (Resp, error) {
	typed, _ := resp.(Resp)
	return typed, err
}

func (fn genFunc) OnRemoteSetAsProposed(ctx context.Context, from topology.Ordinal, p topology.Propose) (topology.Promise, error) {
	return responseAs[topology.Promise](fn(ctx, from, p))
}

func (fn genFunc) OnRemoteCopy(ctx context.Context, from topology.Ordinal, c topology.Copy) (topology.Copied, error) {
	return responseAs[topology.Copied](fn(ctx, from, c))
}

func (fn genFunc) OnRemoteSetAsAccepted(ctx context.Context, from topology.Ordinal, a topology.Accept) (topology.Accepted, error) {
	return responseAs[topology.Accepted](fn(ctx, from, a))
}

func (fn genFunc) OnRemoteSetAsCommitted(ctx context.Context, from topology.Ordinal, c topology.Commit) (topology.Committed, error) {
	return responseAs[topology.Committed](fn(ctx, from, c))
}

func (fn genFunc) OnRemoteGetGenerations(ctx context.Context, from topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error) {
	return responseAs[topology.Decisions](fn(ctx, from, f))
}

func (fn genFunc) OnRemoteDigest(ctx context.Context, from topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	return responseAs[topology.Digest](fn(ctx, from, d))
}

func (fn genFunc) OnRemoteStepDown(ctx context.Context, from topology.Ordinal, s topology.StepDown) (topology.Acknowledged, error) {
	return responseAs[topology.Acknowledged](fn(ctx, from, s))
}

func (fn genFunc) OnRemoteRangeSplitStart(ctx context.Context, from topology.Ordinal, s topology.SplitStart) (topology.Acknowledged, error) {
	return responseAs[topology.Acknowledged](fn(ctx, from, s))
}

func (fn genFunc) OnRemoteReadBrokerIsUp(ctx context.Context, from topology.Ordinal, a topology.AskUp) (topology.Up, error) {
	return responseAs[topology.Up](fn(ctx, from, a))
}
