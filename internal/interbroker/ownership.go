package interbroker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ask sends an ownership request and decodes the response. A request to this broker goes directly to the
// handler.
func ask[Resp any](ctx context.Context, g *gossiper, to topology.Ordinal, name string, req, message any) (Resp, error) {
	var resp Resp
	if to == g.me {
		answer, err := g.owner(ctx, to, req)
		if err != nil {
			return resp, err
		}
		resp, ok := answer.(Resp)
		if !ok {
			return resp, fmt.Errorf("%s: unexpected response type %T", name, answer)
		}
		return resp, nil
	}
	return send[Resp](ctx, g, to, name, pathOwnership+name, message, maxDecision)
}

func (e *env) owner(ctx context.Context, from topology.Ordinal, req any) (any, error) {
	if e.ownership == nil {
		return nil, fmt.Errorf("no generation handler is registered: %w", topology.ErrUnavailable)
	}
	return e.ownership(ctx, from, req)
}

func (g *gossiper) SetGenerationAsProposed(ctx context.Context, to topology.Ordinal, p topology.Propose) (topology.Promise, error) {
	m, err := proposeMessage(p)
	if err != nil {
		return topology.Promise{}, err
	}
	return ask[topology.Promise](ctx, g, to, "propose", p, m)
}

func (g *gossiper) SetGenerationAsAccepted(ctx context.Context, to topology.Ordinal, a topology.Accept) (topology.Accepted, error) {
	return ask[topology.Accepted](ctx, g, to, "propose", a, acceptMessage(a))
}

func (g *gossiper) Copy(ctx context.Context, to topology.Ordinal, c topology.Copy) (topology.Copied, error) {
	return ask[topology.Copied](ctx, g, to, "copy", c, c)
}

func (g *gossiper) SetAsCommitted(ctx context.Context, to topology.Ordinal, c topology.Commit) (topology.Committed, error) {
	return ask[topology.Committed](ctx, g, to, "commit", c, commitMessage(c, g.me))
}

func (g *gossiper) GetGenerations(ctx context.Context, to topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error) {
	return ask[topology.Decisions](ctx, g, to, "fetch-decisions", f, f)
}

func (g *gossiper) StepDown(ctx context.Context, to topology.Ordinal, s topology.StepDown) error {
	_, err := ask[topology.Acknowledged](ctx, g, to, "step-down", s, s)
	return err
}

func (g *gossiper) RangeSplitStart(ctx context.Context, to topology.Ordinal, s topology.SplitStart) error {
	_, err := ask[topology.Acknowledged](ctx, g, to, "split-start", s, s)
	return err
}

func (g *gossiper) Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	return ask[topology.Digest](ctx, g, to, "digest", d, d)
}

// step decodes a request that needs no conversion and passes it to the ownership handler.
func step[Req any](g *env) callFunc {
	return func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
		var req Req
		if err := decode(body, &req); err != nil {
			return nil, err
		}
		return g.owner(ctx, from.Ordinal, req)
	}
}

// decode decodes a JSON message. It rejects one made of empty values, which would need a hundred times its
// size in memory.
func decode(body []byte, v any) error {
	if n := bytes.Count(body, []byte{'{'}) + bytes.Count(body, []byte("null")); n > 4096 && n > len(body)/12 {
		return fmt.Errorf("%w: %d values in %d bytes", errMessage, n, len(body))
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("%w: %w", errMessage, err)
	}
	return nil
}

// servePropose handles both phases of a proposal, which share one route.
func (srv *server) servePropose(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
	req, err := decodePropose(body)
	if err != nil {
		return nil, err
	}
	return srv.owner(ctx, from.Ordinal, req)
}

// decodePropose returns a topology.Propose or a topology.Accept.
func decodePropose(body []byte) (any, error) {
	var m GenerationProposeMessage
	if err := decode(body, &m); err != nil {
		return nil, err
	}
	if m.Decision != nil {
		return m.accept()
	}
	return m.propose()
}

func (srv *server) serveCommit(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
	var m GenerationCommitMessage
	if err := decode(body, &m); err != nil {
		return nil, err
	}
	if m.Decision == nil {
		return nil, fmt.Errorf("%w: commit without a decision", errMessage)
	}
	return srv.owner(ctx, from.Ordinal, topology.Commit{Decision: *m.Decision})
}

// originMessage names the sender.
type originMessage struct {
	Origin topology.Ordinal `json:"origin"`
}

// send is a call with JSON in both directions.
func send[Resp any](ctx context.Context, g *gossiper, to topology.Ordinal, name, path string, req any, limit int) (Resp, error) {
	var resp Resp
	body, err := json.Marshal(req)
	if err != nil {
		return resp, fmt.Errorf("%s: %w", name, err)
	}
	ctx, cancel := g.withDeadline(ctx)
	defer cancel()
	answer, err := g.peers.post(ctx, to, name, path, body, limit)
	if err != nil {
		return resp, err
	}
	if err := json.Unmarshal(answer, &resp); err != nil {
		return resp, fmt.Errorf("%s: response from broker %d: %w: %w", name, to, errMessage, err)
	}
	return resp, nil
}
