package interbroker

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// genMethod is a method expression of GenListener.
type genMethod[Req, Resp any] func(GenListener, context.Context, topology.Ordinal, Req) (Resp, error)

// ask sends message, the wire encoding of req, and decodes the response. A request to this broker goes
// directly to the listener.
func ask[Req, Resp any](ctx context.Context, g *gossiper, to topology.Ordinal, name string, method genMethod[Req, Resp], req Req, message any) (Resp, error) {
	if to == g.me {
		return callListener(ctx, g.env, g.me, method, req)
	}
	return send[Resp](ctx, g, to, name, pathOwnership+name, message, maxDecision)
}

// callListener passes a request to the registered GenListener.
func callListener[Req, Resp any](ctx context.Context, e *env, from topology.Ordinal, method genMethod[Req, Resp], req Req) (Resp, error) {
	if e.ownership == nil {
		var none Resp
		return none, fmt.Errorf("no generation handler is registered: %w", topology.ErrUnavailable)
	}
	return method(e.ownership, ctx, from, req)
}

func (g *gossiper) SetGenerationAsProposed(ctx context.Context, to topology.Ordinal, p topology.Propose) (topology.Promise, error) {
	m, err := proposeMessage(p)
	if err != nil {
		return topology.Promise{}, err
	}
	return ask(ctx, g, to, "propose", GenListener.OnRemoteSetAsProposed, p, m)
}

func (g *gossiper) SetGenerationAsAccepted(ctx context.Context, to topology.Ordinal, a topology.Accept) (topology.Accepted, error) {
	return ask(ctx, g, to, "propose", GenListener.OnRemoteSetAsAccepted, a, acceptMessage(a))
}

func (g *gossiper) Copy(ctx context.Context, to topology.Ordinal, c topology.Copy) (topology.Copied, error) {
	return ask(ctx, g, to, "copy", GenListener.OnRemoteCopy, c, c)
}

func (g *gossiper) SetAsCommitted(ctx context.Context, to topology.Ordinal, c topology.Commit) (topology.Committed, error) {
	return ask(ctx, g, to, "commit", GenListener.OnRemoteSetAsCommitted, c, commitMessage(c, g.me))
}

func (g *gossiper) GetGenerations(ctx context.Context, to topology.Ordinal, f topology.FetchDecisions) (topology.Decisions, error) {
	return ask(ctx, g, to, "fetch-decisions", GenListener.OnRemoteGetGenerations, f, f)
}

func (g *gossiper) StepDown(ctx context.Context, to topology.Ordinal, s topology.StepDown) error {
	_, err := ask(ctx, g, to, "step-down", GenListener.OnRemoteStepDown, s, s)
	return err
}

func (g *gossiper) RangeSplitStart(ctx context.Context, to topology.Ordinal, s topology.SplitStart) error {
	_, err := ask(ctx, g, to, "split-start", GenListener.OnRemoteRangeSplitStart, s, s)
	return err
}

func (g *gossiper) Digest(ctx context.Context, to topology.Ordinal, d topology.Digest) (topology.Digest, error) {
	return ask(ctx, g, to, "digest", GenListener.OnRemoteDigest, d, d)
}

// step decodes a request that needs no conversion and passes it to the listener.
func step[Req, Resp any](e *env, method genMethod[Req, Resp]) callFunc {
	return func(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
		var req Req
		if err := decode(body, &req); err != nil {
			return nil, err
		}
		return callListener(ctx, e, from.Ordinal, method, req)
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
	if accept, ok := req.(topology.Accept); ok {
		return callListener(ctx, srv.env, from.Ordinal, GenListener.OnRemoteSetAsAccepted, accept)
	}
	return callListener(ctx, srv.env, from.Ordinal, GenListener.OnRemoteSetAsProposed, req.(topology.Propose))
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
	return callListener(ctx, srv.env, from.Ordinal, GenListener.OnRemoteSetAsCommitted, topology.Commit{Decision: *m.Decision})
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
