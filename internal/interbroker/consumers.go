package interbroker

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Names of the calls that carry group membership and commits.
const (
	callConsumerGroups     = "consumers/members"
	callConsumerRegister   = "consumers/register"
	callConsumerCommit     = "consumers/settle"
	callConsumerUnregister = "consumers/goodbye"
)

// ConsumerInfoListener receives the messages of a ConsumerGossiper and returns their responses.
type ConsumerInfoListener interface {
	OnConsumerInfoFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)
	OnRegisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)
	OnCommitFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)
	OnUnregisterFromPeer(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)
}

func (g *gossiper) RegisterConsumerInfoListener(l ConsumerInfoListener) {
	g.HandleCall(callConsumerGroups, l.OnConsumerInfoFromPeer)
	g.HandleCall(callConsumerRegister, l.OnRegisterFromPeer)
	g.HandleCall(callConsumerCommit, l.OnCommitFromPeer)
	g.HandleCall(callConsumerUnregister, l.OnUnregisterFromPeer)
}

func (g *gossiper) SendConsumerGroups(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callConsumerGroups, body)
}

func (g *gossiper) SendConsumerRegister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callConsumerRegister, body)
}

func (g *gossiper) SendConsumerCommit(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callConsumerCommit, body)
}

func (g *gossiper) SendConsumerUnregister(ctx context.Context, to topology.Ordinal, body []byte) ([]byte, error) {
	return g.Call(ctx, to, callConsumerUnregister, body)
}
