package kafkagroups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/topology"
	"github.com/skeinmq/skein/internal/wait"
)

// callTimeout bounds a call, including its retries during an election.
const callTimeout = 8 * time.Second

// peerCall is an idempotent operation that one broker runs for another. Bodies are JSON.
type peerCall[Req, Resp any] struct {
	name string
	run  func(*Coordinator, context.Context, Req) (Resp, error)
}

var (
	callExists   = peerCall[string, bool]{"kafka-groups/exists", (*Coordinator).exists}
	callList     = peerCall[struct{}, []topology.GroupSummary]{"kafka-groups/list", (*Coordinator).summaries}
	callDescribe = peerCall[string, topology.GroupDetail]{"kafka-groups/describe", (*Coordinator).detail}
	callMove     = peerCall[moveRequest, struct{}]{"kafka-groups/move", (*Coordinator).move}
	callDelete   = peerCall[string, struct{}]{"kafka-groups/delete", (*Coordinator).remove}
)

// Handler serves a peer call.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Calls returns the handlers of the named calls between brokers.
func (co *Coordinator) Calls() map[string]Handler {
	return map[string]Handler{
		callExists.name:   callExists.handler(co),
		callList.name:     callList.handler(co),
		callDescribe.name: callDescribe.handler(co),
		callMove.name:     callMove.handler(co),
		callDelete.name:   callDelete.handler(co),
	}
}

func (c peerCall[Req, Resp]) handler(co *Coordinator) Handler {
	return func(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
		}
		resp, err := c.run(co, ctx, req)
		if err != nil {
			return nil, err
		}
		return json.Marshal(resp)
	}
}

// at runs the call on a broker, which may be this one.
func (c peerCall[Req, Resp]) at(ctx context.Context, co *Coordinator, broker topology.Ordinal, req Req) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if broker == co.cfg.Self {
		return c.run(co, ctx, req)
	}
	body, err := json.Marshal(req)
	if err == nil {
		body, err = co.cfg.Cluster.Call(ctx, broker, c.name, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &resp)
	}
	return resp, err
}

// atCoordinator runs the call on a group's coordinator, and waits for one to be elected.
func (c peerCall[Req, Resp]) atCoordinator(ctx context.Context, co *Coordinator, group string, req Req) (resp Resp, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for {
		leader, err := co.cfg.Cluster.Leader(co.shardOf(group).token)
		if err == nil {
			resp, err = c.at(ctx, co, leader, req)
		}
		transient := errors.Is(err, topology.ErrUnavailable) || errors.Is(err, topology.ErrNotLeader) || errors.Is(err, topology.ErrOutcomeUnknown)
		if !transient || !wait.Sleep(ctx, retryInterval) {
			return resp, err
		}
	}
}
