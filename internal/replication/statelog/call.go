package statelog

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// callTimeout bounds a call, including its retries during an election.
const callTimeout = 8 * time.Second

// Handlers holds the handlers of calls between brokers, by name.
type Handlers map[string]func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Call is an idempotent operation that one broker runs for another. Bodies are JSON.
type Call[Req, Resp any] struct {
	cfg  *Config
	name string
	run  func(context.Context, Req) (Resp, error)
}

// NewCall returns a Call, and adds its handler to handlers.
func NewCall[Req, Resp any](cfg *Config, handlers Handlers, name string, run func(context.Context, Req) (Resp, error)) Call[Req, Resp] {
	handlers[name] = func(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
		var req Req
		if err := json.Unmarshal(body, &req); err != nil {
			return nil, fmt.Errorf("%w peer request: %w", topology.ErrInvalid, err)
		}
		resp, err := run(ctx, req)
		if err != nil {
			return nil, err
		}
		return json.Marshal(resp)
	}
	return Call[Req, Resp]{cfg, name, run}
}

// At runs the call on a broker, which may be this one.
func (c Call[Req, Resp]) At(ctx context.Context, broker topology.Ordinal, req Req) (resp Resp, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if broker == c.cfg.Self {
		return c.run(ctx, req)
	}
	body, err := json.Marshal(req)
	if err == nil {
		body, err = c.cfg.Cluster.Call(ctx, broker, c.name, body)
	}
	if err == nil {
		err = json.Unmarshal(body, &resp)
	}
	return resp, err
}

// AtLeader runs the call on the leader of a Shard, and waits for one to be elected.
func (c Call[Req, Resp]) AtLeader(ctx context.Context, kind call.Kind, shard call.Led, req Req) (resp Resp, _ error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := call.Retry(ctx, kind, callTimeout, func(bool) error {
		leader, err := shard.Leader()
		if err == nil {
			resp, err = c.At(ctx, leader, req)
		}
		return err
	})
	return resp, err
}
