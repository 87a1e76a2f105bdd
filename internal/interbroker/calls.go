package interbroker

import (
	"context"
	"fmt"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
)

// withDeadline limits a call whose caller has set no deadline.
func (g *gossiper) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, g.opt.CallTimeout)
}

// Call implements Gossiper. A call to this broker runs its handler directly.
func (g *gossiper) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	ctx, cancel := g.withDeadline(ctx)
	defer cancel()
	if to == g.me {
		h := g.calls[name]
		if h == nil {
			return nil, fmt.Errorf("unknown call %q", name)
		}
		return h(ctx, to, body)
	}
	if !callName(name) {
		return nil, fmt.Errorf("%w call name: %q", topology.ErrInvalid, name)
	}
	return g.peers.postCall(ctx, to, name, body)
}

// upMessage is the request and the response of ReadBrokerIsUp.
type upMessage struct {
	Ordinal topology.Ordinal `json:"ordinal"`
	Up      bool             `json:"up"`
}

// ReadBrokerIsUp asks a peer whether another broker is up.
func (g *gossiper) ReadBrokerIsUp(ctx context.Context, to, about topology.Ordinal) (bool, error) {
	if to == g.me {
		return g.IsHostUp(about), nil
	}
	a, err := send[upMessage](ctx, g, to, "up", pathUp, upMessage{Ordinal: about}, maxCall)
	return a.Up, err
}

func (srv *server) serveUp(ctx context.Context, from topology.BrokerInfo, body []byte) (any, error) {
	var q upMessage
	if err := decode(body, &q); err != nil {
		return nil, err
	}
	q.Up = srv.peers.isUp(q.Ordinal)
	if srv.ownership != nil { // ownership also knows of leaders that are up but stalled
		opinion, err := srv.ownership.OnRemoteReadBrokerIsUp(ctx, from.Ordinal, topology.AskUp{About: q.Ordinal})
		if err == nil {
			q.Up = opinion.Up
		}
	}
	return q, nil
}

// SendGoodbye implements Gossiper.
func (g *gossiper) SendGoodbye(ctx context.Context) {
	var all sync.WaitGroup
	for _, rp := range g.peers.allRemotes() {
		if rp.session() == nil {
			continue
		}
		all.Go(func() {
			if _, err := send[struct{}](ctx, g, rp.to, "goodbye", pathGoodbye, originMessage{g.me}, maxCall); err != nil {
				g.log.Debug().Err(err).Int("peer", int(rp.to)).Msg("goodbye")
			}
		})
	}
	all.Wait()
}

func (srv *server) serveGoodbye(_ context.Context, from topology.BrokerInfo, _ []byte) (any, error) {
	srv.log.Info().Int("peer", int(from.Ordinal)).Stringer("run", from.Run).Msg("peer is shutting down")
	for _, l := range srv.peers.stateListeners() {
		l.OnHostShuttingDown(from)
	}
	return struct{}{}, nil
}
