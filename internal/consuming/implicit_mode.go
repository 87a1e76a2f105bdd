package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// Acknowledgements are explicit: only a request that names a poll id or offsets commits (D4). The
// files implicit_*.go hold the exception for PolarStreams' clients. On their port, a request without
// an ack acknowledges the previous response if the connection appears to have delivered it.
//
// A session opts out of that by registering with ackMode=explicit, or by polling there in a way
// that those clients never do (leaveImplicitMode). It never changes back, so brokers merge the mode
// with a logical OR and need no ordering between registrations:
//
//  1. A registration or a change of mode succeeds once a majority of brokers knows it.
//  2. A restarted broker fetches the member, with its mode, before serving it (fetchMember).
//  3. A broker that missed the change learns of it from the majority that it consults before an
//     implicit commit (settlePeers), or from the periodic member digest.
//
// Requests on the client port are explicit without changing the session.

// acksImplicitly reports whether the request in ctx is in implicit mode.
func (ses *session) acksImplicitly(ctx context.Context) bool {
	return core.CallerFrom(ctx).ImplicitAcks && !ses.explicit.Load()
}

// withImplicitAcks marks a peer's request as made for a client in implicit mode.
func withImplicitAcks(ctx context.Context) context.Context {
	c := core.CallerFrom(ctx)
	c.ImplicitAcks = true
	return core.WithCaller(ctx, c)
}

// needsExplicitMode reports whether a poll can leave an earlier response open, so that "the last
// response" would be ambiguous afterwards (D6).
func needsExplicitMode(r *core.PollRequest) bool {
	return r.Ack.Kind == core.AckID || len(r.Ack.Prefetched) > 0 || r.Local
}

// leaveImplicitMode switches ses to explicit mode at a majority of brokers, and then at this one.
func (rg *registrar) leaveImplicitMode(ctx context.Context, ses *session) error {
	if ses.conn == nil {
		info := ses.info(rg.cfg.Now())
		info.Explicit = true
		if err := rg.replicate(ctx, &info); err != nil {
			return err
		}
	}
	ses.requireExplicitAcks()
	return nil
}

// requireExplicitAcks switches ses to explicit mode. Responses that are already open can then be
// committed only by name. The caller does not hold group.mu.
func (ses *session) requireExplicitAcks() {
	if !ses.explicit.Swap(true) {
		ses.markStale()
	}
}
